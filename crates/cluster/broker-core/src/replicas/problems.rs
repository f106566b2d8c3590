//! Collects the problems that only this broker can detect, such as stalled followers or a wrong clock. The CLI and the
//! console fetch them with DescribeStorage. Each problem also has a metric and an alert rule.

use chronik_calls::storage::{BrokerProblem, Problems, UnservedReplica};
use chronik_replica::lost::Loss;
use chronik_types::SortedSet;

use super::Replicas;
use super::replication::stalls;
use super::volumes::Volumes;

/// A problem that needs an operator, with its remedy.
pub struct Problem {
    pub text: String,
    pub remedy: &'static str,
}

impl Replicas {
    /// Returns the present problems.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |text: String, remedy| problems.push(Problem { text, remedy });
        if let Some(fault) = self.detected_fault() {
            add(fault.to_owned(), "see its log; it takes its partitions back when the fault is gone");
        }
        let leaders: SortedSet<_> = stalls::all(self).iter().map(|stall| stall.leader).collect();
        for leader in leaders {
            add(format!("replicas have stopped fetching from broker {leader}"), "its log has the reason");
        }
        for (Loss { partition, offsets, path }, later) in
            self.dirs.iter().filter_map(|dir| dir.data.losses.oldest())
        {
            let more =
                if later > 0 { format!(", and records of up to {later} more logs") } else { String::new() };
            let text = format!(
                "it has truncated the committed offsets {} to {} of {partition}, which the leader lacks{more}: see {}",
                offsets.start,
                offsets.end.plus(-1),
                path.display()
            );
            add(
                text,
                "`chronik salvage` reads the saved records; remove their file when you are done with it",
            );
        }
        for partition in self.coordinators.too_small(self.cluster.env.now()) {
            let text = format!("its coordinator refuses changes that are too large for {partition}");
            add(text, "raise max.message.bytes of that topic, and segment.bytes if that is lower");
        }
        if let Some(doubt) = self.cluster.clocks.doubt() {
            add(doubt.to_string(), doubt.remedy());
        }
        if self.cluster.quorum.waits_for_room() {
            add("its metadata log waits for room on a full disk".to_owned(), "free disk space");
        }
        if self.remote.as_ref().is_some_and(|remote| remote.metrics.catalogs_behind.get() > 0) {
            let text = "it cannot read __remote_log_metadata, so it misses remote segments";
            add(text.to_owned(), "see its log, and `chronik topic describe __remote_log_metadata`");
        }
        problems
    }

    /// Answers DescribeStorage.
    pub(super) fn describe_problems(&self) -> Problems {
        let unserved = self.unserved().into_iter().map(|(name, why)| UnservedReplica {
            topic: name.topic,
            partition_index: name.partition,
            reason: why.explanation().into(),
        });
        let others = self.problems().into_iter();
        let others = others.map(|one| BrokerProblem { text: one.text.into(), remedy: one.remedy.into() });
        let unstable =
            self.unstable.lock().iter().map(|name| (name.topic.to_string(), name.partition.0)).collect();
        let saturated = Volumes::measure(self).saturated();
        Problems { unserved: unserved.collect(), unstable, others: others.collect(), saturated }
    }

    /// Describes what the failure detector has found in this broker's disks or network.
    pub(super) fn detected_fault(&self) -> Option<&'static str> {
        let network = self.cluster.health.network.lock();
        if self.dirs.iter().any(|dir| dir.data.is_degraded()) {
            Some("the syncs of a log directory hang or are slow")
        } else if network.is_unreachable {
            Some("most other brokers cannot reach this one")
        } else {
            (!network.cut_off_from.is_empty()).then_some("this broker cannot reach a leader that others can")
        }
    }
}
