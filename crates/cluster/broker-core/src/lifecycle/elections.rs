//! The broker's input to the controller's leader elections: planned handovers, and the log ends of partitions without a
//! leader. Both travel in heartbeats.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::ClaimReplicas;
use chronik_client::peers::Purpose;
use chronik_metadata::cluster::Located;
use chronik_metadata::image::MetadataImage;
use chronik_replica::partition::Partition;
use chronik_types::{ErrorCode, LeaderEpoch, Offset};
use chronik_wire::messages::broker_heartbeat_request::{HandedOver, ReplicaLogEnd};
use chronik_wire::messages::broker_heartbeat_response::Handover;

use super::{BACKOFF, Lifecycle};

/// The most log ends in one heartbeat.
const LOG_ENDS_MAX: usize = 16_384;

impl Lifecycle {
    /// Begins the announced handovers, and waits at most `limit` for the followers. Returns the handovers that are
    /// ready.
    pub(super) async fn hand_over(&self, announced: &[Handover], limit: Duration) -> Vec<HandedOver> {
        // Skip a partition that this broker does not lead yet. The controller will announce it again.
        let led = announced.iter().filter_map(|&Handover { topic_id, partition: index }| {
            let partition = self.replicas.partitions.get(topic_id, index)?;
            let leader_epoch = partition.leader_epoch();
            partition.check_leads(leader_epoch).ok()?;
            Some((partition, HandedOver { topic_id, partition: index, leader_epoch }))
        });
        let (partitions, reports): (Vec<Arc<Partition>>, Vec<HandedOver>) = led.unzip();
        self.cluster.hand_over(&partitions, limit).await;
        let now = self.cluster.env.elapsed();
        let is_ready =
            |it: &Partition| it.is_ready_for_handover(now) || chronik_types::planted!(SkipHandover);
        reports.into_iter().zip(partitions).filter(|(_, it)| is_ready(it)).map(|(report, _)| report).collect()
    }

    /// After a quorum recovery, this broker may have logs of partitions whose recovered metadata does not list it. If
    /// such a partition awaits an election, asks the controller to add this broker as a replica.
    pub(super) async fn claim_unlisted_logs(&self) {
        while self.cluster.image().state.recovery().is_some() {
            let loaded = self.cluster.images.next();
            let reconcile = Arc::clone(&self.replicas.reconcile);
            let unlisted = self.cluster.run_maintenance(move || reconcile.lock().unlisted_logs()).await;
            if unlisted.is_empty() {
                return;
            }
            let call = ClaimReplicas {
                broker: self.cluster.node_id(),
                broker_epoch: self.cluster.broker_epoch().0,
                partitions: unlisted.iter().take(LOG_ENDS_MAX).map(|(id, index)| (*id, index.0)).collect(),
            };
            let reply = self
                .cluster
                .ask_controller(Purpose::Forwarding, self.cluster.controller_timeout(), call)
                .await;
            // Kafka's controller does not support this call. The logs will be set aside as stray logs.
            if reply.is_err_and(|code| code == ErrorCode::UnsupportedVersion) {
                return;
            }
            self.cluster.wait_for(&loaded, BACKOFF).await;
        }
    }

    /// Returns this broker's partitions that have no leader.
    pub(super) fn leaderless<'a>(&self, image: &'a MetadataImage) -> impl Iterator<Item = Located<'a>> {
        let id = self.cluster.node_id();
        image.state.leaderless().filter(move |(.., it)| it.replicas.contains(&id))
    }

    /// Returns the log ends of this broker's leaderless partitions. If there are too many for one heartbeat, the next
    /// call continues after the last one returned.
    pub(super) fn log_ends(&self, image: &MetadataImage) -> Vec<ReplicaLogEnd> {
        let mut last = self.last_reported.lock();
        let is_later = |(topic, index, _): &Located<'_>| Some((topic.id, *index)) > *last;
        let later = self.leaderless(image).skip_while(|it| !is_later(it));
        let earlier = self.leaderless(image).take_while(|it| !is_later(it));
        // After a quorum recovery, do not report a log that may still be opened, or may still get records from the
        // object store. The election then waits for it.
        let is_awaited = |(topic, index, it): &Located<'_>| {
            let key = (topic.id, *index);
            it.rare.awaits_recovery
                && (self.replicas.unserved.has_closed_log(key) || self.replicas.awaits_bucket(key))
        };
        let report = |(topic, index, registered): Located<'_>| {
            let partition = self.replicas.partitions.get(topic.id, index).filter(|it| !it.dir().is_offline());
            let end = partition.as_ref().and_then(|partition| partition.log_end());
            let damaged_end = self.replicas.unserved.damaged_end((topic.id, index));
            ReplicaLogEnd {
                topic_id: topic.id,
                partition: index,
                leader_epoch: registered.leader_epoch,
                last_epoch: end.map_or(LeaderEpoch::NONE, |end| end.epoch),
                end_offset: end.map(|end| end.offset).or(damaged_end).unwrap_or(Offset::NONE),
                start_offset: end.map_or(Offset::ZERO, |end| end.start),
                was_in_isr: partition.is_some_and(|partition| partition.was_in_isr()),
                is_damaged: damaged_end.is_some(),
            }
        };
        let ends: Vec<_> =
            later.chain(earlier).filter(|it| !is_awaited(it)).take(LOG_ENDS_MAX).map(report).collect();
        *last = ends.get(LOG_ENDS_MAX - 1).map(|end| (end.topic_id, end.partition));
        ends
    }
}
