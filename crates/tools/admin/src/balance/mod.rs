//! Gathers the input of the balancing planner, which the commands and the console run locally
//! (docs/design/balancing.md).
//!
//! Kafka's own requests give the layout, the cordons, the disks and the sizes. A Chronik controller adds the load and
//! its settings. Without one, the load is unknown.

mod figures;
mod layout;

use chronik_types::SortedSet;

pub use chronik_calls::balance::Status;
use chronik_calls::{Call, DescribeBalancer, DescribeDiskHealth, DescribeLoad};
use chronik_config::{BalanceMode, matches_pattern};
use chronik_metadata::cluster::{META_TOPIC, add_disk_health, add_load};
use chronik_metadata::planner::{self, BrokerState, Cluster, Disk, Goal, Plan};
use chronik_types::{Millis, Name, NodeId};
pub use figures::{FIGURES, Figure};
pub use layout::{Reassignment, Reassignments, is_cordoned, layout, live_brokers};

use crate::facts::Facts;
use crate::text::{joined, time};
use crate::{Client, Error, LogDir, Wanted, sizes};

/// The planner's input: the layout and load of the cluster, and the balancer's status.
pub struct Survey {
    pub cluster: Cluster,
    /// The balancer's status; `None` if the controller, or the broker that was asked, runs Kafka.
    pub status: Option<Status>,
    measured_ms: u64,
    /// The brokers that have a failed log directory.
    damaged: Vec<NodeId>,
}

/// The plan that `chronik.balance=auto` would make now, with its input.
pub struct Advice {
    pub survey: Survey,
    /// The plan. If balancing is off, its only goal is to evacuate brokers.
    pub plan: Plan,
}

impl Survey {
    /// Fetches the planner's input. Partition sizes come from the leaders, because the controller's figures are older.
    ///
    /// # Errors
    /// The cluster does not answer, or the user may not describe it.
    pub fn ask(client: &mut Client) -> Result<Survey, Error> {
        let (mut cluster, topics) = layout::with_topics(client)?;
        for broker in cluster.brokers.iter_mut().filter(|broker| broker.state == BrokerState::Open) {
            let dirs = client.log_dirs_with(broker.id, &Wanted::new()).unwrap_or_default();
            add_dirs(broker, &dirs);
        }
        let mut survey = client.retry(|client| Survey::of(client, cluster.clone()))?;
        let sizes = sizes::of_partitions(client, &topics);
        for topic in &mut survey.cluster.topics {
            let Some(sizes) = sizes.get(&*topic.name) else { continue };
            for partition in &mut topic.partitions {
                partition.bytes = sizes.get(&partition.index.0).copied().or(partition.bytes);
            }
        }
        Ok(survey)
    }

    fn of(client: &mut Client, mut cluster: Cluster) -> Result<Survey, Error> {
        let Some(status) = ask_controller(client, &DescribeBalancer {})? else {
            return Ok(Survey { cluster, status: None, measured_ms: 0, damaged: Vec::new() });
        };
        let load = ask_controller(client, &DescribeLoad {})?.unwrap_or_default();
        add_load(&mut cluster, &load);
        let disks = ask_controller(client, &DescribeDiskHealth {})?.unwrap_or_default();
        for broker in &mut cluster.brokers {
            // A new controller knows the brokers' disk usage before it has measured any rate. Their load is then still
            // unknown.
            broker.is_measured &= load.measured_ms > 0;
            if let Some(health) = disks.get(&broker.id) {
                add_disk_health(broker, health);
            }
        }
        cluster.rate_min = status.rate_min;
        for topic in &mut cluster.topics {
            topic.is_excluded =
                status.excluded_topics.iter().any(|pattern| matches_pattern(pattern, &topic.name));
            topic.leader_rack = status.leader_racks.get(&topic.id).map(|rack| Name::from(rack.as_str()));
        }
        let damaged = disks.iter().filter(|(_, it)| it.volumes.has_failed_dir).map(|(id, _)| *id).collect();
        Ok(Survey { cluster, status: Some(status), measured_ms: load.measured_ms, damaged })
    }

    /// Treats the brokers with a failed log directory as cordoned, and returns their ids. Otherwise a plan could give a
    /// broker a second copy of a partition in its failed directory. After the directory is repaired, the duplicate
    /// would keep the broker from starting.
    pub fn close_damaged_brokers(&mut self) -> &[NodeId] {
        for broker in &mut self.cluster.brokers {
            if broker.state == BrokerState::Open && self.damaged.contains(&broker.id) {
                broker.state = BrokerState::Cordoned;
            }
        }
        &self.damaged
    }

    pub fn is_in(&self, mode: BalanceMode) -> bool {
        self.status.as_ref().is_some_and(|status| status.mode == mode.name())
    }

    /// Describes the load measurements on which a plan is based, or why there are none.
    pub fn basis(&self) -> String {
        let live = self
            .cluster
            .brokers
            .iter()
            .filter(|broker| matches!(broker.state, BrokerState::Open | BrokerState::Cordoned));
        let unknown = joined(live.filter(|broker| !broker.is_measured).map(|broker| broker.id), ", ");
        if self.cluster.brokers.iter().any(|broker| broker.is_measured) {
            let measured =
                format!("load measured over {}", time::age(Millis(0), Millis(self.measured_ms as i64)));
            return if unknown.is_empty() {
                measured
            } else {
                format!("{measured}, but not known for broker {unknown}")
            };
        }
        let why = match self.status {
            None => "Kafka does not report it",
            Some(_) if self.is_in(BalanceMode::Off) => "chronik.balance is off",
            Some(_) => "the controller has only just begun to measure it",
        };
        format!("the load is unknown ({why}), so replica and leader counts are used instead")
    }
}

impl Advice {
    /// Plans as the controller does.
    ///
    /// # Errors
    /// The controller does not answer, or the user may not describe the cluster.
    pub fn ask(client: &mut Client, facts: &Facts) -> Result<Advice, Error> {
        let mut cluster = layout::cluster(&facts.brokers, &facts.topics, &Reassignments::ask(client)?);
        for broker in &mut cluster.brokers {
            if let Some(Ok(dirs)) = facts.dirs.get(&broker.id) {
                add_dirs(broker, dirs);
            }
        }
        let mut survey = Survey::of(client, cluster)?;
        survey.close_damaged_brokers();
        for &id in survey.status.iter().flat_map(|status| &status.given_up) {
            match survey.cluster.brokers.iter_mut().find(|broker| broker.id == id) {
                Some(broker) => broker.state = BrokerState::GivenUp,
                None => survey.cluster.brokers.push(planner::Broker::new(id, None, BrokerState::GivenUp)),
            }
        }
        // The controller does not balance the change feed (`META_TOPIC`), so exclude it here too.
        for topic in &mut survey.cluster.topics {
            topic.is_excluded |= &*topic.name == META_TOPIC;
        }
        let goal = if survey.is_in(BalanceMode::Off) { Goal::Evacuate } else { Goal::Maintain };
        Ok(Advice { plan: planner::plan(&survey.cluster, goal), survey })
    }
}

/// Sends a call to the controller. Returns `None` if the controller or the forwarding broker runs Kafka, or if the call
/// is refused with a non-retriable error.
fn ask_controller<C: Call>(client: &mut Client, call: &C) -> Result<Option<C::Answer>, Error> {
    match client.ask_if_served(None, "the balance", call) {
        Err(error @ Error::Refused { .. }) if !error.is_retriable() => Ok(None),
        answer => answer,
    }
}

fn add_dirs(broker: &mut planner::Broker, dirs: &[LogDir]) {
    if is_cordoned(dirs) {
        broker.state = BrokerState::Cordoned;
    }
    let usable = dirs.iter().filter(|dir| !dir.is_offline && (!dir.is_cordoned || is_cordoned(dirs)));
    // Directories that report the same free and total space may share a volume, so count them once.
    let volumes: SortedSet<(u64, u64)> =
        usable.filter_map(|dir| dir.space).map(|space| (space.free, space.total)).collect();
    broker.disk = volumes.first().map(|(least, _)| Disk {
        total_bytes: volumes.iter().map(|(_, total)| *total).fold(0, u64::saturating_add),
        free_bytes: volumes.iter().map(|(free, _)| *free).fold(0, u64::saturating_add),
        room_bytes: *least,
    });
}
