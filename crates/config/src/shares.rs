//! The typed configuration of share groups (KIP-932), their coordinator, and their dead-letter queues (KIP-1191).

use chronik_types::{Name, check_topic_name};

use super::Layers;
use super::broker::Reader;
use super::groups::Bounded;

/// The group key that names the dead-letter topic.
pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The broker's settings for share groups: the defaults, and the bounds on what a group may set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareConfig {
    /// `group.share.session.timeout.ms`.
    pub session_timeout_ms: Bounded,
    /// `group.share.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: Bounded,
    /// `group.share.assignment.interval.ms`.
    pub assignment_interval_ms: Bounded,
    /// `group.share.record.lock.duration.ms`.
    pub record_lock_duration_ms: Bounded,
    /// `group.share.delivery.count.limit`.
    pub delivery_count_limit: Bounded,
    /// `group.share.partition.max.record.locks`.
    pub record_locks_max: Bounded,
    /// `group.share.max.size`: the members of one group.
    pub max_size: usize,
    /// `group.share.max.share.sessions`: the share sessions of this broker.
    pub sessions_max: usize,
    /// `group.share.initialize.retry.interval.ms`.
    pub initialize_retry_interval_ms: i64,
    /// The settings of dead-letter queues.
    pub dead_letters: DeadLetterConfig,
    /// The settings of the share coordinator.
    pub state: ShareStateConfig,
}

/// The broker's settings for dead-letter queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterConfig {
    /// `errors.deadletterqueue.topic.name.prefix`.
    pub topic_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub auto_create: bool,
}

/// The settings of the share coordinator and of `__share_group_state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStateConfig {
    /// `share.coordinator.state.topic.num.partitions`.
    pub topic_partitions: u32,
    /// `share.coordinator.state.topic.replication.factor`.
    pub topic_replication_factor: u16,
    /// `share.coordinator.state.topic.min.isr`.
    pub topic_min_in_sync: u32,
    /// `share.coordinator.state.topic.segment.bytes`.
    pub topic_segment_bytes: u32,
    /// `share.coordinator.state.topic.compression.codec`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
    pub compression_codec: u8,
    /// `share.coordinator.load.buffer.size`.
    pub load_bytes: u32,
    /// `share.coordinator.write.timeout.ms`.
    pub write_timeout_ms: u64,
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: u32,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
    pub cold_snapshot_interval_ms: i64,
    /// `share.coordinator.state.topic.prune.interval.ms`.
    pub prune_interval_ms: i64,
}

/// The effective settings of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// `share.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `share.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `share.assignment.interval.ms`.
    pub assignment_interval_ms: i32,
    /// `share.record.lock.duration.ms`.
    pub record_lock_duration_ms: i32,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`.
    pub record_locks_max: u32,
    /// `share.auto.offset.reset`.
    pub offset_reset: OffsetReset,
    /// `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `share.renew.acknowledge.enable`.
    pub renew_enabled: bool,
    /// `errors.deadletterqueue.topic.name`, unless it is empty.
    pub dead_letter_topic: Option<Name>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub dead_letter_copies: bool,
}

/// Where a share group starts in a partition for which it has no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this old.
    ByDuration {
        ms: i64,
    },
}

impl ShareConfig {
    /// Resolves the effective settings from `layers`.
    pub(super) fn resolve(layers: &Layers<'_>) -> ShareConfig {
        let read = Reader(layers);
        let bounded = |what: &str| Bounded {
            default: read.size(&format!("group.share.{what}")) as i32,
            min: read.size(&format!("group.share.min.{what}")) as i32,
            max: read.size(&format!("group.share.max.{what}")) as i32,
        };
        let of_state = |what: &str| read.size(&format!("share.coordinator.{what}"));
        ShareConfig {
            session_timeout_ms: bounded("session.timeout.ms"),
            heartbeat_interval_ms: bounded("heartbeat.interval.ms"),
            assignment_interval_ms: bounded("assignment.interval.ms"),
            record_lock_duration_ms: bounded("record.lock.duration.ms"),
            delivery_count_limit: bounded("delivery.count.limit"),
            record_locks_max: bounded("partition.max.record.locks"),
            max_size: read.size("group.share.max.size") as usize,
            sessions_max: read.size("group.share.max.share.sessions") as usize,
            initialize_retry_interval_ms: read.size("group.share.initialize.retry.interval.ms") as i64,
            dead_letters: DeadLetterConfig::resolve(layers),
            state: ShareStateConfig {
                topic_partitions: of_state("state.topic.num.partitions") as u32,
                topic_replication_factor: of_state("state.topic.replication.factor") as u16,
                topic_min_in_sync: of_state("state.topic.min.isr") as u32,
                topic_segment_bytes: of_state("state.topic.segment.bytes") as u32,
                compression_codec: of_state("state.topic.compression.codec") as u8,
                load_bytes: of_state("load.buffer.size") as u32,
                write_timeout_ms: of_state("write.timeout.ms"),
                updates_per_snapshot: of_state("snapshot.update.records.per.snapshot") as u32,
                cold_snapshot_interval_ms: of_state("cold.partition.snapshot.interval.ms") as i64,
                prune_interval_ms: of_state("state.topic.prune.interval.ms") as i64,
            },
        }
    }

    /// Returns the effective settings of a group. `get` returns the group's own value of a key. A number outside of
    /// the broker's bounds counts as the nearest bound, and an invalid value as unset.
    pub fn of_group(&self, get: impl Fn(&str) -> Option<Name>) -> ShareGroupConfig {
        let number = |key, bounded: Bounded| bounded.choose(get(key).as_deref());
        let is = |key, word| get(key).is_some_and(|text| text.trim().eq_ignore_ascii_case(word));
        let trimmed = |text: Name| if text.trim().len() == text.len() { text } else { text.trim().into() };
        ShareGroupConfig {
            session_timeout_ms: number("share.session.timeout.ms", self.session_timeout_ms),
            heartbeat_interval_ms: number("share.heartbeat.interval.ms", self.heartbeat_interval_ms),
            assignment_interval_ms: number("share.assignment.interval.ms", self.assignment_interval_ms),
            record_lock_duration_ms: number("share.record.lock.duration.ms", self.record_lock_duration_ms),
            delivery_count_limit: number("share.delivery.count.limit", self.delivery_count_limit) as i16,
            record_locks_max: number("share.partition.max.record.locks", self.record_locks_max) as u32,
            offset_reset: get("share.auto.offset.reset")
                .and_then(|text| OffsetReset::parse(&text))
                .unwrap_or(OffsetReset::Latest),
            read_committed: is("share.isolation.level", "read_committed"),
            renew_enabled: !is("share.renew.acknowledge.enable", "false"),
            dead_letter_topic: get(DEAD_LETTER_TOPIC).map(trimmed).filter(|name| !name.is_empty()),
            dead_letter_copies: is("errors.deadletterqueue.copy.record.enable", "true"),
        }
    }
}

impl Default for ShareConfig {
    fn default() -> Self {
        ShareConfig::resolve(&Layers::none())
    }
}

impl DeadLetterConfig {
    pub(super) fn resolve(layers: &Layers<'_>) -> DeadLetterConfig {
        let read = Reader(layers);
        DeadLetterConfig {
            topic_prefix: read.text("errors.deadletterqueue.topic.name.prefix"),
            auto_create: read.flag("errors.deadletterqueue.auto.create.topics.enable"),
        }
    }

    /// Checks that a topic of this name can be a dead-letter queue.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_name(&self, name: &str) -> Result<(), String> {
        if name.starts_with("__") {
            return Err("names that begin with '__' are for internal topics, not for dead letters".to_owned());
        }
        check_topic_name(name)?;
        let prefix = &self.topic_prefix;
        if !name.starts_with(prefix) {
            return Err(format!(
                "DLQ topic name '{name}' must start with '{prefix}'; choose such a name, or change \
                 errors.deadletterqueue.topic.name.prefix for the whole cluster"
            ));
        }
        Ok(())
    }
}

impl OffsetReset {
    /// Parses a value of `share.auto.offset.reset`, ignoring case.
    pub(super) fn parse(text: &str) -> Option<OffsetReset> {
        match text.trim().to_ascii_lowercase().as_str() {
            "latest" => Some(OffsetReset::Latest),
            "earliest" => Some(OffsetReset::Earliest),
            text => Some(OffsetReset::ByDuration { ms: duration_ms(text.strip_prefix("by_duration:")?)? }),
        }
    }
}

/// Parses an ISO 8601 duration of the form `PnDTnHnMn.nS`, in lower case.
fn duration_ms(text: &str) -> Option<i64> {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let whole = |text: &str| text.parse::<i64>().ok().filter(|_| is_digits(text));
    let text = text.strip_prefix('p').filter(|text| !text.is_empty() && !text.ends_with('t'))?;
    let (date, mut time) = text.split_once('t').unwrap_or((text, ""));
    let mut ms = if date.is_empty() { 0 } else { whole(date.strip_suffix('d')?)?.checked_mul(86_400_000)? };
    for (unit, unit_ms) in [('h', 3_600_000), ('m', 60_000)] {
        if let Some((count, rest)) = time.split_once(unit) {
            (ms, time) = (ms.checked_add(whole(count)?.checked_mul(unit_ms)?)?, rest);
        }
    }
    if time.is_empty() {
        return Some(ms);
    }
    let time = time.strip_suffix('s')?;
    let (seconds, fraction) = time.split_once(['.', ',']).unwrap_or((time, ""));
    if fraction.len() > 9 || !is_digits(fraction) {
        return None;
    }
    ms.checked_add(whole(seconds)?.checked_mul(1000)?)?.checked_add(whole(&format!("{fraction:0<3}")[..3])?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_group(own: &[(&str, &str)]) -> ShareGroupConfig {
        let get = |key: &str| own.iter().find(|(name, _)| *name == key).map(|(_, value)| Name::from(*value));
        ShareConfig::default().of_group(get)
    }

    #[test]
    fn a_group_without_settings_has_kafkas_defaults() {
        let expected = ShareGroupConfig {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            record_lock_duration_ms: 30_000,
            delivery_count_limit: 5,
            record_locks_max: 2_000,
            offset_reset: OffsetReset::Latest,
            read_committed: false,
            renew_enabled: true,
            dead_letter_topic: None,
            dead_letter_copies: false,
        };
        assert_eq!(of_group(&[]), expected);
        assert_eq!(of_group(&[(DEAD_LETTER_TOPIC, " "), ("share.delivery.count.limit", "many")]), expected);
    }

    #[test]
    fn a_groups_settings_stay_within_the_brokers_bounds() {
        let group = of_group(&[
            ("share.record.lock.duration.ms", "1000"),
            ("share.delivery.count.limit", "100000"),
            ("share.partition.max.record.locks", " 300 "),
            ("share.isolation.level", "read_committed"),
            ("share.renew.acknowledge.enable", "FALSE"),
            (DEAD_LETTER_TOPIC, " dlq.a"),
        ]);
        assert_eq!((group.record_lock_duration_ms, group.delivery_count_limit), (15_000, 10));
        assert_eq!((group.record_locks_max, group.read_committed, group.renew_enabled), (300, true, false));
        assert_eq!(group.dead_letter_topic.as_deref(), Some("dlq.a"));
    }

    #[test]
    fn durations_are_read_as_iso_8601() {
        let parse = |text: &str| OffsetReset::parse(&format!("by_duration:{text}"));
        for (text, ms) in
            [("P1D", 86_400_000), ("PT1H30M", 5_400_000), ("pt0.5s", 500), ("P1DT1.2345S", 86_401_234)]
        {
            assert_eq!(parse(text), Some(OffsetReset::ByDuration { ms }), "{text}");
        }
        for wrong in ["", "P", "PT", "P1DT", "P1H", "PT1M1H", "PT-1S", "PT.5S", "PT1.éS", "P999999999999999D"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
