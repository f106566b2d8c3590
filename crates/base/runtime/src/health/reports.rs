//! The controller's table of what brokers report about their disks and about each other. It is kept in memory only.

use std::time::Duration;

use chronik_types::{NodeId, SortedMap, SortedSet};

/// The health data that a broker sends with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The longest recent probe sync in the broker's log directories, not counting the faulty ones. It is zero if the
    /// directories are idle.
    pub sync_latency: Duration,
    /// The brokers that answer neither the reporting broker's fetches nor its pings.
    pub unreachable: SortedSet<NodeId>,
}

/// The controller's assessment of one broker, sent in the heartbeat response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// The median sync latency of the other brokers whose disks are not idle (the higher of two middle values), or
    /// `None` if there are none.
    pub peer_sync_latency: Option<Duration>,
    /// Other live brokers that some broker cannot reach, but that the controller has not judged unreachable. The
    /// receiving broker should probe them too.
    pub suspects: SortedSet<NodeId>,
    /// Most other brokers cannot reach this one.
    pub is_unreachable: bool,
}

/// The latest report of each active broker, and until when it counts (elapsed time).
#[derive(Debug, Default)]
pub struct Reports(SortedMap<NodeId, (Report, Duration)>);

impl Reports {
    /// Stores a broker's report, which is valid until `expires`.
    pub fn insert(&mut self, broker: NodeId, report: Report, expires: Duration) {
        self.0.insert(broker, (report, expires));
    }

    /// Drops the reports that have expired, and those of brokers that are not active.
    pub fn expire(&mut self, now: Duration, is_active: impl Fn(NodeId) -> bool) {
        self.0.retain(|id, (_, expires)| *expires > now && is_active(*id));
    }

    /// Assesses `broker` against the reports of all brokers.
    pub fn assess(&self, broker: NodeId) -> Assessment {
        let others = self.0.iter().filter(|(id, _)| **id != broker);
        let mut latencies: Vec<Duration> = others.map(|(_, (report, _))| report.sync_latency).collect();
        // Leave out idle disks: they say nothing about the storage that they may share with the busy ones.
        latencies.retain(|latency| !latency.is_zero());
        latencies.sort_unstable();
        let mut accusers: SortedMap<NodeId, Vec<NodeId>> = SortedMap::new();
        for (&accuser, (report, _)) in &self.0 {
            for &accused in report.unreachable.iter().filter(|id| self.0.contains_key(id)) {
                accusers.entry(accused).or_default().push(accuser);
            }
        }
        let count = |id: &NodeId| accusers.get(id).map_or(0, Vec::len);
        // A broker is unreachable if at least half of all brokers accuse it, and one of its accusers is accused by
        // fewer brokers. The second condition ensures that nobody is blamed when the network splits evenly.
        let is_unreachable = |id: &NodeId| {
            count(id) * 2 >= self.0.len()
                && accusers.get(id).is_some_and(|all| all.iter().any(|accuser| count(accuser) < all.len()))
        };
        Assessment {
            peer_sync_latency: latencies.get(latencies.len() / 2).copied(),
            suspects: accusers.keys().filter(|id| **id != broker && !is_unreachable(id)).copied().collect(),
            is_unreachable: is_unreachable(&broker),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Builds reports in which broker n cannot reach the brokers in the n-th list.
    fn reports(unreachable: &[&[i32]]) -> Reports {
        let mut reports = Reports::default();
        for (id, unreachable) in (1..).zip(unreachable) {
            let report = Report {
                sync_latency: SECOND * id,
                unreachable: unreachable.iter().map(|id| NodeId(*id)).collect(),
            };
            reports.insert(NodeId(id.cast_signed()), report, SECOND);
        }
        reports
    }

    fn judged_unreachable(unreachable: &[&[i32]]) -> Vec<i32> {
        let reports = reports(unreachable);
        (1..=5).filter(|id| reports.assess(NodeId(*id)).is_unreachable).collect()
    }

    #[test]
    fn a_broker_is_unreachable_if_most_others_say_so() {
        assert_eq!(judged_unreachable(&[&[3], &[3], &[]]), [3]);
        assert_eq!(judged_unreachable(&[&[3], &[3], &[1, 2]]), [3], "it is isolated");
        assert_eq!(judged_unreachable(&[&[2], &[]]), [2]);
        assert_eq!(judged_unreachable(&[&[], &[], &[1, 2]]), [0; 0], "the accuser is at fault");
        assert_eq!(judged_unreachable(&[&[3, 4], &[3, 4], &[1, 2], &[1, 2]]), [0; 0], "an even split");
    }

    #[test]
    fn one_accusation_makes_a_suspect_while_the_accused_lives() {
        let mut reports = reports(&[&[3], &[], &[]]);
        assert_eq!(reports.assess(NodeId(2)).suspects, [NodeId(3)].into());
        reports.expire(Duration::ZERO, |id| id != NodeId(3));
        assert!(reports.assess(NodeId(2)).suspects.is_empty());
    }

    #[test]
    fn a_disk_is_compared_with_those_of_the_others() {
        let mut reports = reports(&[&[], &[], &[]]);
        assert_eq!(reports.assess(NodeId(3)).peer_sync_latency, Some(SECOND * 2));
        reports.expire(SECOND, |_| true);
        assert_eq!(reports.assess(NodeId(3)).peer_sync_latency, None);
    }
}
