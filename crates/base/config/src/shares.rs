//! The typed configuration of share groups (KIP-932), their coordinator, and their dead-letter queues (KIP-1191).

use std::time::Duration;

use chronik_types::{Name, check_topic_name};

use super::Layers;
use super::group_overrides::{Bounded, GroupReader, bounded};
use super::setting::{Reader, key, settings};

/// The group setting that holds the name of the dead-letter topic.
pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

settings! { Reader, Broker;
    /// The broker's settings for share groups: the defaults, and the bounds on what a group may set.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ShareConfig(read) {
        pub session_timeout_ms: Bounded = bounded!(read, "share", "session.timeout.ms"),
        pub heartbeat_interval_ms: Bounded = bounded!(read, "share", "heartbeat.interval.ms"),
        pub assignment_interval_ms: Bounded = bounded!(read, "share", "assignment.interval.ms"),
        pub record_lock_duration_ms: Bounded = bounded!(read, "share", "record.lock.duration.ms"),
        pub delivery_count_limit: Bounded = bounded!(read, "share", "delivery.count.limit"),
        pub record_locks_max: Bounded = bounded!(read, "share", "partition.max.record.locks"),
        /// The maximum number of members in a group.
        pub max_size: usize = "group.share.max.size",
        /// The maximum number of share sessions on this broker.
        pub sessions_max: usize = "group.share.max.share.sessions",
        pub initialize_retry_interval_ms: i64 = "group.share.initialize.retry.interval.ms",
        pub dead_letters: DeadLetterConfig = DeadLetterConfig::read(read),
        pub state: ShareStateConfig = ShareStateConfig::read(read),
    }

    /// The broker's settings for dead-letter queues.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeadLetterConfig(read) {
        pub topic_prefix: String = "errors.deadletterqueue.topic.name.prefix",
        pub auto_create: bool = "errors.deadletterqueue.auto.create.topics.enable",
    }

    /// The settings of the share coordinator and of `__share_group_state`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ShareStateConfig(read) {
        pub topic_partitions: u32 = "share.coordinator.state.topic.num.partitions",
        pub topic_replication_factor: u16 = "share.coordinator.state.topic.replication.factor",
        pub topic_min_in_sync: u32 = "share.coordinator.state.topic.min.isr",
        pub topic_segment_bytes: u32 = "share.coordinator.state.topic.segment.bytes",
        /// The codec of `__share_group_state`: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
        pub compression_codec: u8 = "share.coordinator.state.topic.compression.codec",
        pub load_bytes: u32 = "share.coordinator.load.buffer.size",
        pub write_timeout_ms: u64 = "share.coordinator.write.timeout.ms",
        pub updates_per_snapshot: u32 = "share.coordinator.snapshot.update.records.per.snapshot",
        pub cold_snapshot_interval_ms: i64 = "share.coordinator.cold.partition.snapshot.interval.ms",
        pub prune_interval_ms: i64 = "share.coordinator.state.topic.prune.interval.ms",
    }
}

settings! { GroupReader, Group;
    /// The effective settings of one share group.
    #[derive(Clone, Debug, PartialEq)]
    pub struct ShareGroupConfig(own, broker: &ShareConfig) {
        pub session_timeout_ms: i32 = own.within(key!(Group, "share.session.timeout.ms"), broker.session_timeout_ms),
        pub heartbeat_interval_ms: i32 =
            own.within(key!(Group, "share.heartbeat.interval.ms"), broker.heartbeat_interval_ms),
        pub assignment_interval_ms: i32 =
            own.within(key!(Group, "share.assignment.interval.ms"), broker.assignment_interval_ms),
        pub record_lock_duration_ms: i32 =
            own.within(key!(Group, "share.record.lock.duration.ms"), broker.record_lock_duration_ms),
        pub delivery_count_limit: i16 =
            own.within(key!(Group, "share.delivery.count.limit"), broker.delivery_count_limit) as i16,
        pub record_locks_max: u32 =
            own.within(key!(Group, "share.partition.max.record.locks"), broker.record_locks_max) as u32,
        pub offset_reset: OffsetReset = own.text(key!(Group, "share.auto.offset.reset"))
            .and_then(|text| OffsetReset::parse(&text))
            .unwrap_or(OffsetReset::Latest),
        pub read_committed: bool = own.is(key!(Group, "share.isolation.level"), "read_committed"),
        pub renew_enabled: bool = !own.is(key!(Group, "share.renew.acknowledge.enable"), "false"),
        pub dead_letter_topic: Option<Name> = own.text(key!(Group, DEAD_LETTER_TOPIC))
            .map(|text| if text.trim().len() == text.len() { text } else { text.trim().into() })
            .filter(|name| !name.is_empty()),
        pub dead_letter_copies: bool = own.is(key!(Group, "errors.deadletterqueue.copy.record.enable"), "true"),
        pub backoff: Option<RetryBackoff> = RetryBackoff::read(own),
        pub is_ordered_by_key: bool = own.is(key!(Group, "chronik.share.order"), "key"),
        pub lookahead_records_max: u32 = own.number(key!(Group, "chronik.share.partition.max.lookahead.records")) as u32,
    }
}

/// The backoff between the delivery attempts of a record: `chronik.share.retry.backoff.*`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RetryBackoff {
    pub first: Duration,
    pub multiplier: f64,
    /// The longest pause before jitter. It is at least `first`.
    pub max: Duration,
    pub jitter: f64,
}

impl ShareGroupConfig {
    /// Whether a group key is specific to Chronik.
    pub fn is_own_key(key: &str) -> bool {
        key.starts_with("chronik.share.")
    }
}

impl RetryBackoff {
    fn read(own: &GroupReader<'_>) -> Option<RetryBackoff> {
        let duration = |key| Duration::from_millis(own.number(key) as u64);
        let first = duration(key!(Group, "chronik.share.retry.backoff.ms"));
        (!first.is_zero()).then(|| RetryBackoff {
            first,
            multiplier: own.number(key!(Group, "chronik.share.retry.backoff.multiplier")),
            max: duration(key!(Group, "chronik.share.retry.backoff.max.ms")).max(first),
            jitter: own.number(key!(Group, "chronik.share.retry.backoff.jitter")),
        })
    }

    /// Returns the pause after this many failed attempts. `chance`, from 0 to 1, chooses the jitter.
    pub fn pause(&self, attempts: i16, chance: f64) -> Duration {
        let grown = self.first.as_secs_f64() * self.multiplier.powi(i32::from(attempts.max(1)) - 1);
        Duration::from_secs_f64(grown.min(self.max.as_secs_f64()) * (1.0 + self.jitter * chance))
    }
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
    /// The upper bounds on group settings that Chronik can change dynamically. In Kafka they need a restart.
    pub const DYNAMIC_LIMITS: [&str; 3] = [
        "group.share.max.delivery.count.limit",
        "group.share.max.partition.max.record.locks",
        "group.share.max.record.lock.duration.ms",
    ];

    /// Returns the effective settings of a group. `get` returns the group's own value of a key. Numbers are clamped to
    /// the broker's bounds, and invalid values are ignored.
    pub fn of_group(&self, get: impl Fn(&str) -> Option<Name>) -> ShareGroupConfig {
        ShareGroupConfig::read(&GroupReader(&get), self)
    }
}

impl Default for ShareConfig {
    fn default() -> Self {
        ShareConfig::read(&Reader::of_broker(&Layers::none()))
    }
}

impl DeadLetterConfig {
    /// Checks that a topic of this name can be a dead-letter queue.
    ///
    /// # Errors
    /// The name is invalid, is reserved for internal topics, or lacks the configured prefix.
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
    pub fn parse(text: &str) -> Option<OffsetReset> {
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
    let whole = |text: &str| if is_digits(text) { text.parse::<i64>().ok() } else { None };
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
            backoff: None,
            is_ordered_by_key: false,
            lookahead_records_max: 10_000,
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
    fn pauses_grow_up_to_their_maximum_and_jitter_only_lengthens_them() {
        let own =
            [("chronik.share.retry.backoff.ms", "1000"), ("chronik.share.retry.backoff.max.ms", "5000")];
        let backoff = of_group(&own).backoff.unwrap();
        assert_eq!(
            [1, 2, 3, 4, i16::MAX].map(|attempts| backoff.pause(attempts, 0.0).as_secs()),
            [1, 2, 4, 5, 5]
        );
        assert_eq!(backoff.pause(4, 1.0), Duration::from_secs(6));
        let stored = [("chronik.share.retry.backoff.jitter", "NaN"), own[0], own[1]];
        assert_eq!(of_group(&stored).backoff, Some(backoff));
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
