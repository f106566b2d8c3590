//! Lists the cluster's problems, each with its cause and a remedy. Partitions that share a cause are reported as one
//! problem.

use std::collections::BTreeMap;

use chronik_admin::admin::facts::{Facts, QuorumStatus};
use chronik_admin::text::named;
use chronik_admin::{Error, Partition};

use super::loads;
use crate::parts::{bytes, counted, ids};

/// A problem that needs attention.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub what: String,
    pub why: String,
    pub remedy: String,
}

/// The partitions that share a problem.
#[derive(Default)]
struct Affected {
    names: Vec<String>,
    /// How many of them belong to internal topics.
    internal: usize,
}

impl Affected {
    fn counted(&self) -> String {
        counted_apart(self.names.len() - self.internal, self.internal, "partition")
    }
}

/// Formats a count that keeps internal topics apart: `3 partitions and 50 internal partitions`.
fn counted_apart(own: usize, internal: usize, what: &str) -> String {
    let of_internal = counted(internal, &format!("internal {what}"));
    match (own, internal) {
        (_, 0) => counted(own, what),
        (0, _) => of_internal,
        _ => format!("{} and {of_internal}", counted(own, what)),
    }
}

/// A disk is nearly full when its free space is less than its size divided by this.
const NEARLY_FULL: u64 = 100;
/// How many problems of partitions are shown. With many nodes down, each combination of them is one.
const CAUSES_MAX: usize = 20;

/// Returns all problems: those of the quorum first, then of partitions, nodes and disks.
pub(crate) fn problems(cluster: &Facts) -> Vec<Problem> {
    let mut problems = Vec::new();
    if matches!(cluster.quorum, QuorumStatus::Unavailable) {
        problems.push(Problem {
            what: "The cluster has no active controller".to_owned(),
            why: "The voters that can reach each other are not a majority. Partitions that have a leader keep working, but topics, ACLs and leaders cannot \
                  change, and a leader that fails is not replaced."
                .to_owned(),
            remedy: "start the controllers that are down.".to_owned(),
        });
    }
    for (id, reason, names) in cluster.unserved() {
        let (why, remedy) = reason.split_once("; ").unwrap_or((reason, "see the broker's log"));
        problems.push(Problem {
            what: format!("Broker {id} cannot serve {}", counted(names.len(), "partition")),
            why: format!("{}: {why}.", named(names)),
            remedy: format!("{remedy}."),
        });
    }
    problems.extend(of_partitions(cluster));
    let loads = loads(&cluster.topics);
    for (id, broker) in cluster.brokers.iter().filter(|(_, broker)| broker.fenced) {
        let load = loads.get(id).copied().unwrap_or_default();
        problems.push(Problem {
            what: format!("Broker {id} is fenced"),
            why: format!(
                "The controller gets no heartbeats from it. It hosts {}. Its partitions have new leaders where the ISR has another replica.",
                counted_apart(load.replicas, load.internal_replicas, "replica")
            ),
            remedy: format!("start it again at {}, or check the end of its log.", broker.address),
        });
    }
    for (id, dirs) in &cluster.dirs {
        match dirs {
            Ok(dirs) => {
                for dir in dirs {
                    problems.extend(of_dir(*id, dir));
                }
            }
            Err(Error::Refused { .. }) => {}
            Err(error) => problems.push(Problem {
                what: format!("Broker {id} cannot be reached from here"),
                why: error.to_string(),
                remedy: "clients will not reach it at this address either: check the network and its advertised.listeners."
                    .to_owned(),
            }),
        }
    }
    problems
}

fn of_dir(id: chronik_types::NodeId, dir: &chronik_admin::LogDir) -> Option<Problem> {
    let path = &dir.path;
    if let Some(trouble) = dir.trouble() {
        return Some(Problem {
            what: format!("A log directory of broker {id} is not writable"),
            why: format!("{path} {trouble}."),
            remedy: "free disk space, or repair or replace the disk; after a failure, restart the broker."
                .to_owned(),
        });
    }
    let (all, free) = dir.bytes.filter(|(all, free)| free.saturating_mul(NEARLY_FULL) < *all)?;
    Some(Problem {
        what: format!("A disk of broker {id} is nearly full"),
        why: format!("{path} has {} left of {}.", bytes(free as i64), bytes(all as i64)),
        remedy:
            "shorten retention (retention.ms, retention.bytes), delete unused topics, or use a larger disk."
                .to_owned(),
    })
}

/// Reports leaderless partitions, grouped by their ISR, and under-replicated ones, grouped by the replicas that are out
/// of sync.
fn of_partitions(cluster: &Facts) -> Vec<Problem> {
    let is_down = |id: &i32| cluster.brokers.iter().any(|(known, broker)| known.0 == *id && broker.fenced);
    let mut leaderless: BTreeMap<Vec<i32>, Affected> = BTreeMap::new();
    let mut lacking: BTreeMap<Vec<i32>, Affected> = BTreeMap::new();
    // Internal topics come last, so that the names in a message are those of the user's topics.
    let (internal, own): (Vec<_>, Vec<_>) = cluster.topics.iter().partition(|topic| topic.is_internal);
    for topic in own.into_iter().chain(internal) {
        for partition in &topic.partitions {
            let affected = if partition.leader.is_none() {
                leaderless.entry(partition.isr.clone()).or_default()
            } else if partition.isr.len() < partition.replicas.len() {
                lacking.entry(missing(partition)).or_default()
            } else {
                continue;
            };
            affected.names.push(format!("{}-{}", topic.name, partition.index));
            affected.internal += usize::from(topic.is_internal);
        }
    }
    let more = (leaderless.len() + lacking.len()).saturating_sub(CAUSES_MAX);
    let leaderless = leaderless.into_iter().map(|(isr, affected)| {
        let (reason, remedy) = if isr.is_empty() {
            ("the ISR is empty".to_owned(), "start the brokers that are down.".to_owned())
        } else {
            (
                format!("no broker of the ISR ({}) is available", ids(&isr)),
                format!("start broker {} again.", ids(&isr)),
            )
        };
        Problem {
            what: format!("{} offline", affected.counted()),
            why: format!("{}: no leader, so no reads or writes, because {reason}.", named(&affected.names)),
            remedy,
        }
    });
    let lacking = lacking.into_iter().map(|(nodes, affected)| {
        let (reason, remedy) = if nodes.iter().all(is_down) {
            ("fenced", "start it again; its replicas will catch up.")
        } else {
            ("lagging", "wait if it has just started; otherwise check its disk, its network and its log.")
        };
        Problem {
            what: format!("{} under-replicated", affected.counted()),
            why: format!(
                "{}: the ISR lacks broker {}, which is {reason}.",
                named(&affected.names),
                ids(&nodes)
            ),
            remedy: remedy.to_owned(),
        }
    });
    let rest = (more > 0).then(|| Problem {
        what: format!("{} of partitions", counted(more, "more problem")),
        why: "Further partitions are offline or under-replicated, on other combinations of brokers."
            .to_owned(),
        remedy:
            "start the brokers that are down; `chronik cluster status --partitions` lists all partitions."
                .to_owned(),
    });
    leaderless.chain(lacking).take(CAUSES_MAX).chain(rest).collect()
}

fn missing(partition: &Partition) -> Vec<i32> {
    let mut missing: Vec<i32> =
        partition.replicas.iter().copied().filter(|replica| !partition.isr.contains(replica)).collect();
    missing.sort_unstable();
    missing
}

#[cfg(test)]
mod tests {
    use chronik_types::{ErrorCode, NodeId, TopicId};

    use super::*;
    use chronik_admin::admin::facts::Broker;
    use chronik_admin::{Address, LogDir, Topic};

    fn partition(index: i32, leader: Option<i32>, isr: &[i32]) -> Partition {
        Partition {
            index,
            error: ErrorCode::None,
            leader: leader.map(NodeId),
            leader_epoch: 0,
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            offline: Vec::new(),
        }
    }

    fn cluster(partitions: Vec<Partition>) -> Facts {
        let address = Address { host: "h".into(), port: 1 };
        let broker = |fenced| Broker { address: address.clone(), rack: None, fenced };
        let topic = Topic {
            name: "t".into(),
            id: TopicId::ZERO,
            is_internal: false,
            error: ErrorCode::None,
            partitions,
        };
        let dir = LogDir { path: "/d".into(), bytes: Some((1 << 40, 1 << 30)), ..LogDir::default() };
        Facts {
            cluster: "c".into(),
            brokers: [(NodeId(1), broker(false)), (NodeId(2), broker(true))].into(),
            quorum: QuorumStatus::Hidden,
            topics: vec![topic],
            dirs: [(NodeId(1), Ok(vec![dir]))].into(),
            unserved: BTreeMap::new(),
            is_all_allowed: true,
        }
    }

    #[test]
    fn one_cause_is_reported_once() {
        let partitions = vec![
            partition(0, Some(1), &[1]),
            partition(1, Some(1), &[1]),
            partition(2, None, &[2]),
            partition(3, Some(1), &[1, 2]),
        ];
        let problems = problems(&cluster(partitions));
        let titles: Vec<&str> = problems.iter().map(|trouble| &*trouble.what).collect();
        assert_eq!(
            titles,
            [
                "1 partition offline",
                "2 partitions under-replicated",
                "Broker 2 is fenced",
                "A disk of broker 1 is nearly full"
            ]
        );
        assert_eq!(problems[0].remedy, "start broker 2 again.");
        assert_eq!(problems[1].why, "t-0, t-1: the ISR lacks broker 2, which is fenced.");
    }
}
