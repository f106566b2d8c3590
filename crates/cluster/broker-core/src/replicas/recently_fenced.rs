//! Keeps a broker that was fenced while leading partitions in Metadata responses for [`LISTED_FOR`]. After a controlled
//! shutdown it leads nothing, and is dropped at once.
//!
//! Kafka also lists a dead broker until its session expires. librdkafka stops a broker's thread when a response omits
//! that broker. If the same response moves a partition away from it, the two can race, and the partition then waits for
//! the next response.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::suspects::Address;
use chronik_metadata::cluster::Broker;
use chronik_metadata::image::Published;
use chronik_types::lock::Mutex;
use chronik_types::{NodeId, SortedMap};

/// How long a fenced broker stays in Metadata responses.
const LISTED_FOR: Duration = Duration::from_secs(3);

/// The brokers that are fenced or about to be, each with the time at which that was noticed.
#[derive(Default)]
pub struct RecentlyFenced(Mutex<SortedMap<NodeId, Duration>>);

/// Whether `broker` is active and has an endpoint at this address.
pub fn serves_at(broker: &Broker, (host, port): &Address) -> bool {
    broker.is_active() && broker.endpoints.iter().any(|at| at.port == *port && at.host == *host)
}

impl RecentlyFenced {
    /// Records the partition leaders that a new image fences. A broker with many partitions loses them over several
    /// images before the one that fences it, so it is also recorded as soon as it leads no partition.
    pub fn follow(&self, published: &Published, now: Duration) {
        let before = &published.before.state;
        let after = &published.image.state;
        for id in before.brokers().filter(|it| it.is_active() && before.leads(it.id)).map(|it| it.id) {
            let is_deposed = !after.leads(id) && after.load_of(id).replicas > 0;
            let has_vanished =
                |broker: &Arc<Broker>| (broker.fenced || is_deposed) && !broker.in_controlled_shutdown;
            if after.broker(id).is_some_and(has_vanished) {
                self.0.lock().insert(id, now);
            }
        }
    }

    /// Whether this broker is listed to clients.
    pub fn is_listed(&self, broker: &Broker, now: Duration) -> bool {
        let has_just_left = || {
            let fenced_at = self.0.lock().get(&broker.id).copied();
            fenced_at.is_some_and(|at| now.saturating_sub(at) < LISTED_FOR)
        };
        !broker.fenced || has_just_left()
    }
}

#[cfg(test)]
mod tests {
    use chronik_metadata::cluster::ClusterState;
    use chronik_metadata::image::ImageBuilder;
    use chronik_metadata::records::{
        BrokerRegistrationChangeRecord, Change, EndpointRecord, PartitionChangeRecord, PartitionRecord,
        RegisterBrokerRecord, TopicRecord,
    };
    use chronik_types::{LeaderEpoch, Offset, TopicId};

    use super::*;

    const DEAD: NodeId = NodeId(2);
    const NOW: Duration = Duration::from_secs(100);

    fn apply(builder: &mut ImageBuilder, change: Change) -> Published {
        builder.apply(builder.end(), LeaderEpoch(1), &change);
        builder.publish().expect("no transaction is open")
    }

    /// Returns an image builder with one registered, unfenced broker of epoch 0, and that broker.
    fn registered() -> (ImageBuilder, Arc<Broker>) {
        let mut builder = ImageBuilder::new(ClusterState::default(), Offset(0), LeaderEpoch(0));
        let endpoint = EndpointRecord { host: "dead".into(), port: 9092, ..Default::default() };
        let record = RegisterBrokerRecord {
            broker_id: DEAD,
            fenced: false,
            end_points: vec![endpoint],
            ..Default::default()
        };
        let published = apply(&mut builder, Change::new(record));
        let broker = published.image.state.broker(DEAD).cloned().expect("it was registered");
        (builder, broker)
    }

    /// Makes the broker the leader of a new partition.
    fn lead(builder: &mut ImageBuilder) {
        let topic_id = TopicId(uuid::Uuid::from_u128(7));
        apply(builder, Change::new(TopicRecord { name: "t".into(), topic_id, ..Default::default() }));
        let replicas = vec![DEAD];
        let partition =
            PartitionRecord { topic_id, isr: replicas.clone(), replicas, leader: DEAD, ..Default::default() };
        apply(builder, Change::new(partition));
    }

    #[test]
    fn a_broker_that_has_handed_everything_over_is_not_listed() {
        let (mut builder, _) = registered();
        let fenced = RecentlyFenced::default();
        let record = BrokerRegistrationChangeRecord { broker_id: DEAD, fenced: 1, ..Default::default() };
        let published = apply(&mut builder, Change::new(record));
        fenced.follow(&published, NOW);
        assert!(!fenced.is_listed(published.image.state.broker(DEAD).expect("it is registered"), NOW));
    }

    #[test]
    fn a_leader_that_is_fenced_in_steps_is_listed_too() {
        let (mut builder, _) = registered();
        lead(&mut builder);
        let fenced = RecentlyFenced::default();
        let topic_id = TopicId(uuid::Uuid::from_u128(7));
        let record = PartitionChangeRecord { topic_id, leader: NodeId::NONE, ..Default::default() };
        fenced.follow(&apply(&mut builder, Change::new(record)), NOW);
        let record = BrokerRegistrationChangeRecord { broker_id: DEAD, fenced: 1, ..Default::default() };
        let published = apply(&mut builder, Change::new(record));
        fenced.follow(&published, NOW);
        assert!(fenced.is_listed(published.image.state.broker(DEAD).expect("it is registered"), NOW));
    }

    #[test]
    fn a_leader_that_was_fenced_is_listed_a_little_longer() {
        let (mut builder, broker) = registered();
        lead(&mut builder);
        assert!(serves_at(&broker, &("dead".into(), 9092)) && !serves_at(&broker, &("dead".into(), 9093)));
        let fenced = RecentlyFenced::default();
        let record = BrokerRegistrationChangeRecord { broker_id: DEAD, fenced: 1, ..Default::default() };
        let published = apply(&mut builder, Change::new(record));
        let now = published.image.state.broker(DEAD).expect("it is still registered");
        assert!(fenced.is_listed(&broker, NOW) && !fenced.is_listed(now, NOW));
        fenced.follow(&published, NOW);
        assert!(fenced.is_listed(now, NOW));
        assert!(!fenced.is_listed(now, NOW + LISTED_FOR));
    }
}
