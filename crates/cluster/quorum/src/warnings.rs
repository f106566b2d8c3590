//! Warnings about committed changes that need an operator's attention. Only the active controller logs and
//! counts them.
//!
//! An unclean election may lose acknowledged records, and so may a disk that comes back empty. A config key that has no
//! effect in Chronik is accepted, as Kafka's tools expect, but logged so that the user can find out.

use chronik_config::{Concern, Scope, concern, find};
use chronik_metadata::cluster::{ClusterState, ResourceKind};
use chronik_metadata::records::{Change, ConfigRecord, PartitionChangeRecord, Record};
use chronik_runtime::metrics::Counter;

/// The most partitions that get a warning of their own when many change together.
const NAMED_MAX: usize = 100;

/// The warnings about changes that are applied together.
#[derive(Default)]
pub(super) struct Warnings {
    partitions: usize,
}

impl Warnings {
    /// Logs any warning for `change`. Call this before applying it to `state`.
    pub(super) fn note(&mut self, state: &ClusterState, change: &Change) {
        match &change.record {
            Record::PartitionChange(record) => self.note_partition(state, record),
            Record::Config(record) => warn_of_config(record),
            _ => {}
        }
    }

    /// Counts the partitions that may have lost records, and logs how many of them got no warning of their own.
    pub(super) fn finish(self, unclean_elections: &Counter) {
        unclean_elections.inc_by(self.partitions as u64);
        if self.partitions > NAMED_MAX {
            tracing::warn!(
                partitions = self.partitions - NAMED_MAX,
                "records may be lost in more partitions than were logged: check each with `chronik cluster why`"
            );
        }
    }

    fn note_partition(&mut self, state: &ClusterState, record: &PartitionChangeRecord) {
        let Some(topic) = state.topic(record.topic_id) else { return };
        let Some(before) = topic.partition(record.partition_id) else { return };
        // The last leader may have lost records in its crash, so warn about electing it unless it is the only replica.
        let is_unproven =
            record.leader_recovery_state == 1 && record.leader.0 >= 0 && before.replicas.len() > 1;
        let leader = if is_unproven { Some(record.leader) } else { before.unclean_leader(record) };
        let broker = before.last_copy_moved(record);
        self.partitions += usize::from(leader.or(broker).is_some());
        if self.partitions > NAMED_MAX {
            return;
        }
        if let Some(leader) = leader {
            tracing::warn!(
                partition = %format_args!("{}-{}", topic.name, record.partition_id), %leader,
                "unclean: records may be lost, since a replica that was not in sync leads now"
            );
        }
        if let Some(broker) = broker {
            tracing::warn!(
                partition = %format_args!("{}-{}", topic.name, record.partition_id), %broker,
                "the last replica that had all records is in another log directory now: unless the directory was \
                 moved with its content, they are lost"
            );
        }
    }
}

fn warn_of_config(record: &ConfigRecord) {
    let scope = match ResourceKind::from_code(record.resource_type) {
        ResourceKind::Topic => Scope::Topic,
        ResourceKind::Broker => Scope::Broker,
        ResourceKind::Group => Scope::Group,
        ResourceKind::ClientMetrics => Scope::ClientMetrics,
        ResourceKind::BrokerLogger | ResourceKind::Other(_) => return,
    };
    if let Some(warning) = record.value.as_ref().and_then(|value| ignored(scope, &record.name, value)) {
        tracing::warn!(scope = scope.word(), name = %record.resource_name, "{warning}");
    }
}

/// Returns a message if the setting has no effect. Values that may be passwords are hidden.
fn ignored(scope: Scope, name: &str, value: &str) -> Option<String> {
    // Skip the controller's own state keys: they are not settings, and the search for a similar key is expensive.
    if chronik_config::stored::is_key(name) {
        return None;
    }
    let Ok(Some(Concern::Ignored(why))) = concern(scope, name, value) else { return None };
    let value = find(scope, name).and_then(|key| key.shown(value)).unwrap_or_else(|| "[hidden]".to_owned());
    Some(format!("{name}={value} is ignored: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_without_effect_are_told_and_passwords_are_not() {
        let warning = |name, value| ignored(Scope::Broker, name, value).unwrap();
        let threads = warning("background.threads", "9");
        assert!(threads.starts_with("background.threads=9 is ignored: "), "{threads}");
        let login = warning("sasl.jaas.config", "x required password=\"secret\";");
        assert!(login.starts_with("sasl.jaas.config=[hidden] is ignored: "), "{login}");
    }
}
