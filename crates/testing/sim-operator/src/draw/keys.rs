//! The dynamic keys of the configuration table, and the values that are tried for each.

use chronik_config::{BalanceConfig, Key, Kind, MirrorConfig, Scope, Support, UpdateMode, Valid, keys};

/// Returns each dynamic key at each level where it can be set. Keys for features that Chronik does not implement are
/// left out, since every value is rejected. Mirror keys are left out too, because they need a second cluster; the
/// scenario `mirror` covers them.
pub(crate) fn all() -> Vec<(&'static str, &'static Key)> {
    let mut all = Vec::new();
    for (level, scope) in [
        ("topic", Scope::Topic),
        ("group", Scope::Group),
        ("broker", Scope::Broker),
        ("cluster", Scope::Broker),
        ("subscription", Scope::ClientMetrics),
    ] {
        let is_served = |key: &&Key| matches!(key.support, Support::Acts | Support::NoMeaning(_));
        let is_allowed = |key: &&Key| match level {
            "cluster" => key.update == UpdateMode::ClusterWide,
            _ => key.is_dynamic() && key.valid != Valid::TopicRules && !BalanceConfig::owns(key.name),
        };
        let unmirrored = keys(scope).filter(|key| !MirrorConfig::owns(key.name));
        all.extend(unmirrored.filter(is_served).filter(is_allowed).map(|key| (level, key)));
    }
    all
}

/// Returns the name under which a key is set. The keys of TLS and SASL are changed for one listener.
pub(super) fn name(key: &Key) -> String {
    match key.name {
        "sasl.jaas.config" => format!("listener.name.$LISTENER.scram-sha-256.{}", key.name),
        name if name.starts_with("ssl.") || name.starts_with("sasl.") => {
            format!("listener.name.$LISTENER.{name}")
        }
        name => name.to_owned(),
    }
}

/// Returns the values at the edges of what a key's type and rule allow.
pub(super) fn extremes(key: &Key) -> Vec<String> {
    let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
    let whole = |least: i64, most: i64| {
        let (least, most) = match key.valid {
            Valid::Min(min) => (min, most),
            Valid::Range(min, max) => (min, max),
            _ => (least, most),
        };
        let values = [least, least.saturating_add(1), -1, 0, 1, 1000, most];
        values.iter().filter(|value| (least..=most).contains(value)).map(ToString::to_string).collect()
    };
    match (key.kind, key.valid) {
        // A lower limit would lock out the real nodes and their operator, who share one address.
        // docs/operate/running.md describes how to recover from that.
        _ if key.name == "max.connections.per.ip" => texts(&["0", "1000", "2147483647"]),
        // Only these values fit the load and the model, which hash keys as Java does.
        _ if key.name == "chronik.schedule.partitioner" => texts(&["auto", "murmur2"]),
        (Kind::Boolean, _) => texts(&["true", "false"]),
        (_, Valid::OneOf(all) | Valid::OneOfAnyCase(all)) => texts(all),
        (_, Valid::ListOf(all) | Valid::ListOfOrEmpty(all)) => texts(&[all, &[&all.join(","), ""]].concat()),
        (_, Valid::ClientRacks) => texts(&["127.0.0.1=a", "0.0.0.0/0=b,::/0=b", "127.0.0.0/8=x", ""]),
        (_, Valid::GzipLevel) => texts(&["-1", "1", "9"]),
        (_, Valid::ThrottledReplicas) => texts(&["*", "0:1,0:2,0:3", ""]),
        (_, Valid::ShareOffsetReset) => {
            texts(&["earliest", "latest", "by_duration:PT0S", "by_duration:P99999D"])
        }
        (_, Valid::TopicRules) => texts(&[
            "a:name=x",
            "b:partitions<=0",
            "c:replicas>=3",
            "d:retention.ms<=0",
            "e:cleanup.policy=delete",
        ]),
        (_, Valid::RangeF(least, most)) => vec![least.to_string(), most.to_string()],
        (Kind::Double, _) => texts(&["-1", "0", "1e-300", "1", "1e300"]),
        (Kind::Short, _) => whole(i16::MIN.into(), i16::MAX.into()),
        (Kind::Int, _) => whole(i32::MIN.into(), i32::MAX.into()),
        (Kind::Long, _) => whole(i64::MIN, i64::MAX),
        (Kind::String | Kind::List | Kind::Password | Kind::Class, _) => texts(&["", "x", "*"]),
    }
}

/// Returns a typical value for a key: its default, or a substitute if it has none or the default does not fit.
pub(super) fn usual(key: &Key) -> &'static str {
    match (key.name, key.default, key.kind) {
        ("listeners", ..) => "$LISTENERS",
        ("listener.security.protocol.map", ..) => "$PROTOCOLS",
        ("sasl.enabled.mechanisms", ..) => "PLAIN",
        ("replica.selector.class", ..) => "org.apache.kafka.common.replica.RackAwareReplicaSelector",
        ("streams.assignor.name", ..) => "sticky",
        (_, Some(default), _) => default,
        (_, None, Kind::Int | Kind::Long) => "3600000",
        _ => "x",
    }
}

/// Returns config file lines that each change a read-only key: a boolean is toggled, a number is halved or doubled.
pub(super) fn read_only() -> Vec<String> {
    let acting = keys(Scope::Broker).filter(|key| !key.is_dynamic() && key.support == Support::Acts);
    let lines = acting.flat_map(|key| {
        let default = key.default.unwrap_or_default();
        let values = match (default.parse::<bool>(), default.parse::<i64>()) {
            (Ok(is_on), _) => vec![(!is_on).to_string()],
            (_, Ok(number @ 2..)) => vec![(number / 2).to_string(), number.saturating_mul(2).to_string()],
            _ => Vec::new(),
        };
        values.into_iter().map(|value| format!("{}={value}", key.name))
    });
    lines.collect()
}
