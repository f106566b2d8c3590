//! Keeps a topic's other settings from defeating a rule that bounds its retention.
//!
//! A setting that delays deletion is limited to the rule's bound or its own default, whichever is higher. So a topic
//! with default settings is always accepted. The exception is a schedule, because its default delay is too long.

use super::{Condition, TopicChange, TopicPolicy, in_force};
use crate::synonyms::effective;
use crate::{Layers, Lookup, NoOverrides, Scope, TableConfig, TopicConfig, Value, Writer};

/// Each retention setting that a rule may bound, with the settings (in the same unit) that can delay deletion beyond
/// it.
const DELAYS: &[(&str, &[&str])] = &[
    ("retention.ms", &["segment.ms", FUTURE_TIME, FILE_DELAY, TABLE_INTERVAL, SCHEDULE_DELAY]),
    ("local.retention.ms", &["segment.ms", FILE_DELAY]),
    ("retention.bytes", &["segment.bytes"]),
    ("local.retention.bytes", &["segment.bytes"]),
    ("delete.retention.ms", &[TABLE_INTERVAL]),
    ("max.compaction.lag.ms", &[FUTURE_TIME, FILE_DELAY, TABLE_INTERVAL]),
    ("chronik.table.retention.ms", &["chronik.table.snapshot.retention.ms", FUTURE_TIME, TABLE_INTERVAL]),
];
const FUTURE_TIME: &str = "message.timestamp.after.max.ms";
const FILE_DELAY: &str = "file.delete.delay.ms";
const TABLE_INTERVAL: &str = "chronik.table.interval.ms";
/// This key's default is more than a year. Unlike other defaults, it is therefore not allowed to exceed a rule's bound.
const SCHEDULE_DELAY: &str = "chronik.schedule.max.delay.ms";
/// The longest delay of a file deletion or a table commit that a rule on retention size allows.
const DELAY_MS_MAX: u64 = 3_600_000;

/// The age and the size beyond which retention deletes records even if they are not in the topic's table yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionBounds {
    pub ms: Option<u64>,
    pub bytes: Option<u64>,
    /// A grace period of two commit intervals of the table. It is included in `ms`.
    pub grace_ms: u64,
}

impl TopicPolicy {
    /// Returns the override of `key` (`retention.ms` or `retention.bytes`) that keeps the most of a topic's records
    /// without breaking a rule, and no fewer than its `own` overrides do. A topic does not record its creator, so a
    /// rule for specific users counts if it names the topic.
    pub fn longest_retention(
        &self,
        name: &str,
        key: &'static str,
        own: &dyn Lookup,
        layers: &Layers<'_>,
    ) -> Option<String> {
        let rules = || {
            let selecting = self.rules.iter().filter(|rule| rule.selects(name));
            selecting.filter(|rule| rule.only.principals.is_empty() || !rule.only.topics.is_empty())
        };
        let bounds = rules().flat_map(|rule| &rule.conditions).filter_map(Condition::upper_bound);
        let most = bounds.filter(|(bounded, _)| *bounded == key).map(|(_, most)| most).min();
        // The topic's share of a total is what its own setting gave it.
        let is_counted = key == "retention.bytes" && rules().any(|rule| rule.total_bytes().is_some());
        let limit = effective(Scope::Topic, key, own, layers).and_then(|value| value.as_integer());
        let limit = limit.and_then(|limit| u64::try_from(limit).ok());
        match most {
            None if !is_counted => Some("-1".to_owned()),
            Some(most) if !is_counted && limit.is_some_and(|limit| limit < most) => Some(most.to_string()),
            _ => own.get(key).map(str::to_owned),
        }
    }

    /// Returns how much the rules allow a topic with a table to retain. The bound on age is extended by the time for
    /// two table commits. Rules for specific users are ignored, because a topic does not record its creator.
    pub fn retention_bounds(&self, name: &str, topic: &TopicConfig, table: &TableConfig) -> RetentionBounds {
        let rules = || self.rules.iter().filter(|rule| rule.only.principals.is_empty() && rule.selects(name));
        let least = |key: &str| {
            let bounds = rules().flat_map(|rule| &rule.conditions).filter_map(Condition::upper_bound);
            bounds.filter(|(bounded, _)| *bounded == key).map(|(_, most)| most).min()
        };
        let ms = least("retention.ms");
        let default_ms = TableConfig::resolve(&NoOverrides).interval_ms;
        let interval_ms = table.interval_ms.min(ms.map_or(DELAY_MS_MAX, |ms| ms.max(default_ms)));
        let grace_ms = interval_ms.saturating_add(interval_ms);
        let limits_total_bytes = rules().any(|rule| rule.total_bytes().is_some());
        let counted = if limits_total_bytes { topic.retention_bytes } else { None };
        RetentionBounds {
            ms: ms.map(|ms| ms.saturating_add(grace_ms)),
            grace_ms,
            bytes: least("retention.bytes").into_iter().chain(counted).min(),
        }
    }
}

/// Checks whether `change` would keep data beyond `bound`, a rule's limit on the setting `bounded`. If so, returns the
/// part of the error message that says how.
pub(super) fn evasion(
    (bounded, bound): (&str, u64),
    change: TopicChange<'_>,
    layers: &Layers<'_>,
) -> Option<String> {
    let (_, delays) = DELAYS.iter().find(|(key, _)| *key == bounded)?;
    let (before, after): (Option<&dyn Lookup>, _) = match change {
        TopicChange::Create { overrides, .. } => (None, overrides),
        TopicChange::Settings { before, after } => (Some(before), after),
        TopicChange::Partitions(_) | TopicChange::Replicas(_) => return None,
    };
    let default = |name| effective(Scope::Topic, name, &NoOverrides, layers);
    let changed = |name| {
        let old = before.map_or_else(
            || if name == SCHEDULE_DELAY { None } else { default(name) },
            |before| in_force(name, before, layers),
        );
        in_force(name, after, layers).filter(|new| Some(new) != old.as_ref())
    };
    let amount = |value: Value| u64::try_from(value.as_integer()?).ok();
    let by_time = [FILE_DELAY, TABLE_INTERVAL].map(|name| (name, DELAY_MS_MAX));
    let by_time = if bounded.ends_with("bytes") { by_time.to_vec() } else { Vec::new() };
    for (name, bound) in delays.iter().map(|name| (*name, bound)).chain(by_time) {
        let by_default = if name == SCHEDULE_DELAY { None } else { default(name) };
        let most = by_default.and_then(amount).unwrap_or(0).max(bound);
        if let Some(value) = changed(name).and_then(amount).filter(|value| *value > most) {
            return Some(format!("with {name}={value}: set that to {most} or less"));
        }
    }
    let is_restored = |overrides| TopicConfig::resolve(overrides, layers).writer == Writer::Restore;
    if bounded == "chronik.table.retention.ms" {
        (changed("chronik.table.maintenance") == Some(Value::Boolean(false)))
            .then(|| "with chronik.table.maintenance=false, under which no row expires".to_owned())
    } else if changed("cleanup.policy").is_some_and(|policy| policy.elements().is_empty()) {
        Some("with an empty cleanup.policy, which keeps everything".to_owned())
    } else {
        (before.is_some_and(|before| !is_restored(before)) && is_restored(after)).then(|| {
            "with max.message.bytes=0, which stops the retention of a tiered topic: use 1".to_owned()
        })
    }
}
