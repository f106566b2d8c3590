//! Validation for IncrementalAlterConfigs, AlterConfigs and CreateTopics: the four operations on a single key, and the
//! check of a change to a resource's overrides before it is written to the metadata log.
//!
//! Follows Kafka's `ConfigurationControlManager`, `ControllerConfigurationValidator` and, for brokers,
//! `DynamicBrokerConfig.validateConfigs`, with two differences. An unknown broker key is rejected (Kafka keeps it for
//! plugins). So is a newly set value that needs a feature Chronik does not implement ([`check_supported`]).

use chronik_types::SortedMap;

use super::checks::violations;
use super::concern::{Concern, concern};
use super::policy::RULES;
use super::setting::Reader;
use super::shares::{DEAD_LETTER_TOPIC, DeadLetterConfig};
use super::synonyms::effective;
use super::tier::topic_rules;
use super::{
    ConfigError, Key, Kind, Layers, Lookup, NoOverrides, Resource, Scope, UpdateMode, Valid, find, nearest,
};

/// What IncrementalAlterConfigs does to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum AlterOp {
    /// Set to the given value.
    Set = 0,
    /// Remove the override, so that the next layer's value applies.
    Delete = 1,
    /// Add the elements to a list.
    Append = 2,
    /// Remove the elements from a list.
    Subtract = 3,
}

impl AlterOp {
    /// Returns the operation with this wire code.
    pub fn from_code(code: i8) -> Option<AlterOp> {
        [AlterOp::Set, AlterOp::Delete, AlterOp::Append, AlterOp::Subtract]
            .into_iter()
            .find(|operation| *operation as i8 == code)
    }
}

/// The effect of an operation on a key's override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Altered {
    /// The override is unchanged.
    Same,
    /// The override is set to this value.
    Set(String),
    /// The override is removed.
    Remove,
}

/// Computes the effect of one operation on one key, given its `current` override. Values are not validated here: run
/// [`check_change`] on the result of all operations.
///
/// # Errors
/// APPEND or SUBTRACT on a key that is unknown or not a list, or a missing operand.
pub fn alter(
    resource: Resource,
    name: &str,
    operation: AlterOp,
    operand: Option<&str>,
    current: Option<&str>,
) -> Result<Altered, ConfigError> {
    if operation == AlterOp::Delete {
        return Ok(if current.is_some() { Altered::Remove } else { Altered::Same });
    }
    let Some(operand) = operand else {
        return Err(ConfigError::Request(format!("{name} has no value; to remove the key, use DELETE")));
    };
    let value = match operation {
        AlterOp::Append | AlterOp::Subtract => {
            let key = find(resource.scope(), name).ok_or_else(|| unknown(resource, name))?;
            if key.kind != Kind::List {
                let word = if operation == AlterOp::Append { "APPEND" } else { "SUBTRACT" };
                return Err(ConfigError::Conflict(format!(
                    "{name} is no list, so {word} does not work on it; use SET"
                )));
            }
            combine(operation, current.or(key.default).unwrap_or_default(), operand)
        }
        AlterOp::Set | AlterOp::Delete => operand.to_owned(),
    };
    Ok(if current == Some(value.as_str()) { Altered::Same } else { Altered::Set(value) })
}

/// Returns `list` with the operand's elements appended or removed.
fn combine(operation: AlterOp, list: &str, operand: &str) -> String {
    let parts = |text| str::split(text, ',').map(str::trim).filter(|part: &&str| !part.is_empty());
    let mut kept: Vec<&str> = parts(list).collect();
    for part in parts(operand) {
        if operation == AlterOp::Subtract {
            kept.retain(|element| *element != part);
        } else if !kept.contains(&part) {
            kept.push(part);
        }
    }
    kept.join(",")
}

/// Validates the overrides of a resource that has none yet.
///
/// # Errors
/// As [`check_change`].
pub fn check_overrides<'a>(
    resource: Resource,
    overrides: impl IntoIterator<Item = (&'a str, &'a str)>,
    layers: &Layers<'_>,
) -> Result<(), ConfigError> {
    check_change(resource, &NoOverrides, overrides, layers)
}

/// Validates the change of a resource's overrides from `before` to `after`: the names and values that it sets, and the
/// combinations that it creates. Unchanged overrides are not checked, because a release with other keys and limits may
/// have written them. `layers` supplies the values of keys that are not overridden.
///
/// # Errors
/// The first problem found; [`ConfigError::code`] gives the error code for the response.
pub fn check_change<'a>(
    resource: Resource,
    before: &dyn Lookup,
    after: impl IntoIterator<Item = (&'a str, &'a str)>,
    layers: &Layers<'_>,
) -> Result<(), ConfigError> {
    let after: Overrides<'_> = after.into_iter().collect();
    let mut set = after.clone();
    set.retain(|name, value| before.get(name) != Some(*value));
    let check_combinations = || {
        let mut found = conflicts(resource, &after, layers);
        if !found.is_empty() {
            let known = conflicts(resource, before, layers);
            found.retain(|conflict| !known.contains(conflict));
        }
        found.into_iter().next().map_or(Ok(()), Err)
    };
    match resource {
        Resource::Broker | Resource::AllBrokers => {
            let checked = check_broker(resource, &set).and_then(|()| check_combinations());
            checked.map_err(|error| ConfigError::Request(error.to_string()))
        }
        Resource::Topic => {
            check_each(resource, &set)?;
            topic_rules::check_switch_off(before, &after, layers)?;
            check_combinations()
        }
        Resource::Group => {
            check_each(resource, &set)?;
            GROUP_BOUNDS.iter().try_for_each(|bounds| check_group_bounds(*bounds, &set, layers))?;
            check_dead_letter_topic(&set, layers)?;
            super::streams::check_streams_group(&set)?;
            check_combinations()
        }
        Resource::ClientMetrics => {
            check_each(resource, &set).map_err(|error| match error {
                // Among the errors of single keys, only a value that is not a number gets INVALID_CONFIG. The others
                // get INVALID_REQUEST.
                ConfigError::Invalid { ref value, .. } if value.trim().parse::<i32>().is_err() => error,
                other => ConfigError::Request(other.to_string()),
            })?;
            super::Subscription::resolve(&set).map(drop)
        }
    }
}

/// Returns the contradictions between the values of a resource that has these overrides.
fn conflicts(resource: Resource, overrides: &dyn Lookup, layers: &Layers<'_>) -> Vec<ConfigError> {
    match resource {
        Resource::AllBrokers => violations(&Layers { cluster: overrides, ..*layers }).collect(),
        Resource::Broker => violations(&Layers { broker: overrides, ..*layers }).collect(),
        Resource::Topic => {
            let lags = check_compaction_lags(overrides, layers).err();
            lags.into_iter().chain(topic_rules::violations(overrides, layers)).collect()
        }
        Resource::Group => ["consumer", "share", "streams"]
            .into_iter()
            .filter_map(|kind| check_heartbeat(kind, overrides, layers).err())
            .collect(),
        Resource::ClientMetrics => Vec::new(),
    }
}

type Overrides<'a> = SortedMap<&'a str, &'a str>;

fn check_each(resource: Resource, overrides: &Overrides<'_>) -> Result<(), ConfigError> {
    overrides.iter().try_for_each(|(name, value)| {
        let key = find(resource.scope(), name).ok_or_else(|| unknown(resource, name))?;
        key.parse(value).map(drop)
    })
}

/// Rejects values that need a feature Chronik does not implement. Run it on the keys that a request sets, after
/// [`check_change`].
///
/// # Errors
/// [`ConfigError::Unsupported`].
pub fn check_supported<'a>(
    resource: Resource,
    set: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<(), ConfigError> {
    set.into_iter().try_for_each(|(name, value)| match concern(resource.scope(), name, value)? {
        Some(Concern::Refused(what) | Concern::NotYet(what)) => {
            let key = find(resource.scope(), name).ok_or_else(|| unknown(resource, name))?;
            Err(key.unsupported(name, value, what))
        }
        Some(Concern::Ignored(_)) | None => Ok(()),
    })
}

/// TLS keys that can be updated dynamically only with a listener prefix (`SslConfigs.RECONFIGURABLE_CONFIGS`).
const PER_LISTENER: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

fn check_broker(resource: Resource, overrides: &Overrides<'_>) -> Result<(), ConfigError> {
    let names = |matches: &dyn Fn(&str, &Key) -> bool| -> Option<String> {
        let found: Vec<&str> = overrides
            .keys()
            .filter(|name| find(Scope::Broker, name).is_some_and(|key| matches(name, key)))
            .copied()
            .collect();
        (!found.is_empty()).then(|| found.join(", "))
    };
    if let Some(names) = names(&|_, key| !key.is_dynamic()) {
        return Err(ConfigError::Conflict(format!(
            "{names} cannot be changed while the node runs: edit its configuration file and restart it"
        )));
    }
    if let Some(names) = names(&|name, _| PER_LISTENER.contains(&name)) {
        return Err(ConfigError::Conflict(format!(
            "while the node runs, {names} can be changed only per listener: add the prefix listener.name.NAME."
        )));
    }
    if resource == Resource::AllBrokers
        && let Some(names) = names(&|_, key| key.update == UpdateMode::PerBroker)
    {
        return Err(ConfigError::Conflict(format!(
            "each broker has its own {names}: set it on one broker, not as a cluster-wide default"
        )));
    }
    if resource == Resource::Broker && overrides.contains_key(RULES) {
        return Err(ConfigError::Conflict(format!(
            "{RULES} applies to the whole cluster: set it without a broker id"
        )));
    }
    if resource == Resource::Broker
        && let Some(names) =
            names(&|name, _| crate::MirrorConfig::owns(name) || crate::BalanceConfig::owns(name))
    {
        return Err(ConfigError::Conflict(format!(
            "{names} applies to the whole cluster: set it without a broker id"
        )));
    }
    check_each(resource, overrides)?;
    overrides.iter().try_for_each(|(key, value)| crate::MirrorConfig::check(key, value))
}

fn check_compaction_lags(overrides: &dyn Lookup, layers: &Layers<'_>) -> Result<(), ConfigError> {
    let of = |name| effective(Scope::Topic, name, overrides, layers).and_then(|value| value.as_integer());
    match (of("min.compaction.lag.ms"), of("max.compaction.lag.ms")) {
        (Some(min), Some(max)) if min > max => Err(ConfigError::Conflict(format!(
            "min.compaction.lag.ms ({min}) is above max.compaction.lag.ms ({max})"
        ))),
        _ => Ok(()),
    }
}

fn check_heartbeat(kind: &str, overrides: &dyn Lookup, layers: &Layers<'_>) -> Result<(), ConfigError> {
    let of = |name| effective(Scope::Group, name, overrides, layers).and_then(|value| value.as_integer());
    let session = format!("{kind}.session.timeout.ms");
    let heartbeat = format!("{kind}.heartbeat.interval.ms");
    if of(&session) <= of(&heartbeat) {
        return Err(ConfigError::Conflict(format!("{session} must be greater than {heartbeat}")));
    }
    Ok(())
}

/// Refuses a dead-letter topic that no broker would write to. Kafka checks only for the prefix `__` here.
fn check_dead_letter_topic(set: &Overrides<'_>, layers: &Layers<'_>) -> Result<(), ConfigError> {
    let name = set.get(DEAD_LETTER_TOPIC).map(|name| name.trim()).filter(|name| !name.is_empty());
    let checked =
        name.map_or(Ok(()), |name| DeadLetterConfig::read(&Reader::of_broker(layers)).check_name(name));
    checked.map_err(|why| ConfigError::Conflict(format!("{DEAD_LETTER_TOPIC}: {why}")))
}

/// A group config key, followed by the broker keys that hold its minimum and maximum.
type Bounds = (&'static str, &'static str, &'static str);

const GROUP_BOUNDS: &[Bounds] = &[
    (
        "consumer.assignment.interval.ms",
        "group.consumer.min.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
    ),
    (
        "consumer.heartbeat.interval.ms",
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
    ),
    (
        "consumer.session.timeout.ms",
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
    ),
    (
        "share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
    ),
    (
        "share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ),
    (
        "share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ),
    (
        "share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ),
    (
        "share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ),
    ("share.session.timeout.ms", "group.share.min.session.timeout.ms", "group.share.max.session.timeout.ms"),
    (
        "streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
    ),
    (
        "streams.heartbeat.interval.ms",
        "group.streams.min.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
    ),
    (
        "streams.session.timeout.ms",
        "group.streams.min.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
    ),
    ("streams.num.standby.replicas", "", "group.streams.max.standby.replicas"),
    ("streams.num.warmup.replicas", "", "group.streams.max.warmup.replicas"),
    ("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms", ""),
];

fn check_group_bounds(
    (name, low, high): Bounds,
    overrides: &Overrides<'_>,
    layers: &Layers<'_>,
) -> Result<(), ConfigError> {
    let Some(value) = overrides.get(name).and_then(|text| text.trim().parse::<i64>().ok()) else {
        return Ok(());
    };
    let bound =
        |name| effective(Scope::Broker, name, &NoOverrides, layers).and_then(|value| value.as_integer());
    let (side, key, limit, change) = match (bound(low), bound(high)) {
        (Some(min), _) if value < min => ("below", low, min, "lower"),
        (_, Some(max)) if value > max => ("above", high, max, "raise"),
        _ => return Ok(()),
    };
    let row = find(Scope::Broker, key).expect("a bound that has a value is a key");
    let how = |value: i64| {
        if row.is_dynamic() {
            format!("with `chronik config set {key}={value}`, which needs no restart")
        } else {
            "in the file of each node, and restart them".to_owned()
        }
    };
    let remedy = match row.valid {
        Valid::Range(min, max) if !(min..=max).contains(&value) => {
            format!("that key takes {min} to {max}: {change} it {}", how(value.clamp(min, max)))
        }
        _ => format!("{change} that key {}", how(value)),
    };
    Err(ConfigError::Conflict(format!("{name}={value} is {side} {key}={limit}; {remedy}")))
}

pub(super) fn unknown(resource: Resource, name: &str) -> ConfigError {
    ConfigError::Unknown {
        name: name.to_owned(),
        scope: resource.scope().word(),
        nearest: nearest(resource.scope(), name),
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::ErrorCode;

    use super::*;

    fn refused(resource: Resource, overrides: &[(&'static str, &'static str)]) -> (ErrorCode, String) {
        let checked = check_overrides(resource, overrides.iter().copied(), &Layers::none());
        let error = checked.and_then(|()| check_supported(resource, overrides.iter().copied())).unwrap_err();
        (error.code(), error.to_string())
    }

    #[test]
    fn lists_grow_and_shrink_from_their_default() {
        let alter = |operation, operand, current| {
            super::alter(Resource::Topic, "cleanup.policy", operation, Some(operand), current).unwrap()
        };
        assert_eq!(alter(AlterOp::Append, "compact", None), Altered::Set("delete,compact".to_owned()));
        assert_eq!(
            alter(AlterOp::Subtract, "compact", Some("compact,delete")),
            Altered::Set("delete".to_owned())
        );
        assert_eq!(alter(AlterOp::Append, "delete", Some("delete")), Altered::Same);
        assert_eq!(alter(AlterOp::Subtract, "delete", Some("delete")), Altered::Set(String::new()));
        assert_eq!(alter(AlterOp::Delete, "", Some("delete")), Altered::Remove);
        assert_eq!(alter(AlterOp::Delete, "", None), Altered::Same);
    }

    #[test]
    fn only_lists_take_list_operations_and_null_is_no_value() {
        let error = alter(Resource::Topic, "retention.ms", AlterOp::Append, Some("1"), None).unwrap_err();
        assert_eq!(error.to_string(), "retention.ms is no list, so APPEND does not work on it; use SET");
        assert_eq!(error.code(), ErrorCode::InvalidConfig);
        let error = alter(Resource::Topic, "retention.ms", AlterOp::Set, None, None).unwrap_err();
        assert_eq!(
            (error.code(), error.to_string().as_str()),
            (ErrorCode::InvalidRequest, "retention.ms has no value; to remove the key, use DELETE")
        );
    }

    #[test]
    fn topics_are_checked_as_kafka_checks_them() {
        let (code, text) = refused(Resource::Topic, &[("foo", "1")]);
        assert_eq!((code, text.as_str()), (ErrorCode::InvalidConfig, "Unknown topic config name: foo"));
        let (_, text) = refused(Resource::Topic, &[("retention.msec", "1")]);
        assert_eq!(text, "Unknown topic config name: retention.msec (did you mean retention.ms?)");
        let (_, text) =
            refused(Resource::Topic, &[("min.compaction.lag.ms", "100"), ("max.compaction.lag.ms", "10")]);
        assert_eq!(text, "min.compaction.lag.ms (100) is above max.compaction.lag.ms (10)");
        let (_, text) = refused(Resource::Topic, &[("remote.storage.enable", "true")]);
        assert!(text.starts_with("the cluster has no object store"), "{text}");
        let fine =
            [("internal.segment.bytes", "100"), ("cleanup.policy", ""), ("local.retention.bytes", "99")];
        check_overrides(Resource::Topic, fine, &Layers::none()).unwrap();
    }

    #[test]
    fn brokers_are_checked_as_kafka_checks_them() {
        let (code, text) = refused(Resource::Broker, &[("num.partitions", "3")]);
        assert_eq!(
            (code, text.as_str()),
            (
                ErrorCode::InvalidRequest,
                "num.partitions cannot be changed while the node runs: edit its configuration file and restart it"
            )
        );
        let (_, text) = refused(Resource::AllBrokers, &[("ssl.keystore.password", "abc")]);
        assert_eq!(
            text,
            "while the node runs, ssl.keystore.password can be changed only per listener: add the prefix \
             listener.name.NAME."
        );
        let (_, text) = refused(Resource::AllBrokers, &[("principal.builder.class", "x")]);
        assert_eq!(
            text,
            "each broker has its own principal.builder.class: set it on one broker, not as a cluster-wide default"
        );
        check_overrides(Resource::Broker, [("listeners", "PLAINTEXT://:1")], &Layers::none()).unwrap();
        let (code, text) = refused(Resource::Broker, &[("log.retention.ms", "x")]);
        assert_eq!(
            (code, text.as_str()),
            (ErrorCode::InvalidRequest, "log.retention.ms=x is invalid: it is no LONG number")
        );
        check_overrides(Resource::Broker, [("log.retention.ms", "5555")], &Layers::none()).unwrap();
    }

    #[test]
    fn what_secure_listeners_have_in_common_changes_while_the_node_runs() {
        for set in [
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.outside.plain.sasl.jaas.config", "x"),
            ("listener.name.outside.ssl.keystore.location", "/new"),
            ("ssl.cipher.suites", "TLS_AES_128_GCM_SHA256"),
            ("ssl.client.auth", "required"),
            ("ssl.provider", "x"),
        ] {
            check_overrides(Resource::Broker, [set], &Layers::none()).unwrap();
            check_supported(Resource::Broker, [set]).unwrap();
        }
    }

    #[test]
    fn a_limit_of_no_connections_is_refused() {
        for key in ["max.connections", "max.connection.creation.rate"] {
            let (_, text) = refused(Resource::AllBrokers, &[(key, "0")]);
            assert_eq!(text, format!("{key}=0 would lock every client out; use 1 or more"));
        }
    }

    #[test]
    fn a_change_that_leads_to_contradicting_values_is_refused() {
        for resource in [Resource::Broker, Resource::AllBrokers] {
            let (code, text) = refused(resource, &[("log.cleaner.dedupe.buffer.size", "10")]);
            assert_eq!(code, ErrorCode::InvalidRequest);
            assert_eq!(
                text,
                "log.cleaner.dedupe.buffer.size needs over 1 MiB for each of log.cleaner.threads"
            );
        }
        let cluster: SortedMap<&str, &str> = [("log.cleaner.dedupe.buffer.size", "2097153")].into();
        let layers = Layers { cluster: &cluster, ..Layers::none() };
        check_overrides(Resource::Broker, [("log.cleaner.threads", "1")], &layers).unwrap();
        check_overrides(Resource::Broker, [("log.cleaner.threads", "3")], &layers).unwrap_err();
    }

    #[test]
    fn what_an_older_release_stored_does_not_block_a_change() {
        let change = |resource, stored: &[(&'static str, &'static str)], set| {
            let stored: Overrides<'_> = stored.iter().copied().collect();
            let after = stored.clone().into_iter().chain([set]);
            check_change(resource, &stored, after, &Layers::none()).map_err(|error| error.to_string())
        };
        let topic = [
            ("message.format.version", "2.8"),
            ("segment.bytes", "10000"),
            ("min.compaction.lag.ms", "100"),
            ("max.compaction.lag.ms", "10"),
        ];
        change(Resource::Topic, &topic, ("retention.ms", "1")).unwrap();
        change(Resource::Topic, &topic, ("segment.bytes", "20000")).unwrap_err();
        change(Resource::Topic, &topic, ("message.format.version", "3.0")).unwrap_err();
        change(Resource::Topic, &topic, ("max.compaction.lag.ms", "20")).unwrap_err();
        let broker = [
            ("log.message.downconversion.enable", "false"),
            ("log.segment.bytes", "10000"),
            ("log.cleaner.threads", "0"),
            ("num.partitions", "3"),
        ];
        for resource in [Resource::Broker, Resource::AllBrokers] {
            change(resource, &broker, ("log.retention.bytes", "1")).unwrap();
            let text = change(resource, &broker, ("max.connections", "0")).unwrap_err();
            assert_eq!(text, "max.connections=0 would lock every client out; use 1 or more");
        }
        let group = [("consumer.session.timeout.ms", "1")];
        change(Resource::Group, &group, ("consumer.heartbeat.interval.ms", "5000")).unwrap();
    }

    #[test]
    fn keys_for_missing_features_are_refused_and_ignored_keys_are_accepted() {
        let name = "listener.name.plaintext.max.connections.per.ip";
        let (code, text) = refused(Resource::Broker, &[(name, "5")]);
        assert_eq!(code, ErrorCode::InvalidConfig);
        assert!(text.starts_with(&format!("{name}=5 is refused: ")), "{text}");
        assert!(text.ends_with("is not supported by this version of Chronik"), "{text}");
        check_supported(Resource::Topic, [("preallocate", "true"), ("local.retention.ms", "-2")]).unwrap();
        check_supported(Resource::Broker, [("num.io.threads", "16"), ("cordoned.log.dirs", "*")]).unwrap();
    }

    #[test]
    fn a_dead_letter_topic_that_cannot_work_is_refused() {
        for (name, why) in
            [("__dlq", "are for internal topics"), ("dlq.a b", "use only a-z"), ("dead", "start with 'dlq.'")]
        {
            let (code, text) = refused(Resource::Group, &[(DEAD_LETTER_TOPIC, name)]);
            assert!(code == ErrorCode::InvalidConfig && text.contains(why), "{text}");
        }
        for name in ["dlq.orders", ""] {
            check_overrides(Resource::Group, [(DEAD_LETTER_TOPIC, name)], &Layers::none()).unwrap();
        }
        let cluster: Overrides<'_> = [("errors.deadletterqueue.topic.name.prefix", "")].into();
        let layers = Layers { cluster: &cluster, ..Layers::none() };
        check_overrides(Resource::Group, [(DEAD_LETTER_TOPIC, "dead")], &layers).unwrap();
    }

    #[test]
    fn a_groups_session_outlasts_its_heartbeat_interval() {
        let file: Overrides<'_> = [("group.share.min.session.timeout.ms", "1")].into();
        let layers = Layers { file: &file, ..Layers::none() };
        let error =
            check_overrides(Resource::Group, [("share.session.timeout.ms", "5000")], &layers).unwrap_err();
        assert_eq!(
            error.to_string(),
            "share.session.timeout.ms must be greater than share.heartbeat.interval.ms"
        );
    }

    #[test]
    fn groups_and_subscriptions_stay_within_their_bounds() {
        let (code, text) = refused(Resource::Group, &[("consumer.session.timeout.ms", "1")]);
        assert_eq!(
            (code, text.as_str()),
            (
                ErrorCode::InvalidConfig,
                "consumer.session.timeout.ms=1 is below group.consumer.min.session.timeout.ms=45000; lower that key \
                 in the file of each node, and restart them"
            )
        );
        assert_eq!(
            refused(Resource::Group, &[("share.delivery.count.limit", "30")]).1,
            "share.delivery.count.limit=30 is above group.share.max.delivery.count.limit=10; that key takes 5 to \
             25: raise it with `chronik config set group.share.max.delivery.count.limit=25`, which needs no restart"
        );
        let (code, text) = refused(Resource::ClientMetrics, &[("match", "bad")]);
        assert_eq!(
            (code, text.as_str()),
            (ErrorCode::InvalidConfig, "match has an entry that cannot be used: bad")
        );
        assert_eq!(refused(Resource::ClientMetrics, &[("interval.ms", "1")]).0, ErrorCode::InvalidRequest);
        assert_eq!(refused(Resource::ClientMetrics, &[("interval.ms", "bbb")]).0, ErrorCode::InvalidConfig);
        check_overrides(Resource::ClientMetrics, [("match", "client_id=a.*")], &Layers::none()).unwrap();
    }
}
