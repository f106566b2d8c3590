//! Formats settings and ACLs for the audit log, hiding any secrets.

use chronik_config::{AlterOp, MirrorConfig, Scope, find};
use chronik_metadata::cluster::{ClusterState, ConfigResource, ResourceKind};
use chronik_types::SortedMap;
use chronik_types::acl::{Operation, PatternType, Permission, ResourceType};

pub(super) const DEFAULT: &str = "(default)";
const HIDDEN: &str = "[hidden]";
const LEVELS: [&str; 7] = ["OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
/// The longest previous value that is shown beside a change. The limit is needed because a request can name one key any
/// number of times.
const FORMER_BYTES_MAX: usize = 100;
/// `PatternType.MATCH`, which only a filter can have.
const MATCH: i8 = 2;

/// Returns a setting's value as the audit log may show it. The value of an unknown key is hidden, since the key may be
/// the misspelt name of a password setting.
pub(super) fn shown(kind: ResourceKind, key: &str, value: Option<&str>) -> String {
    let Some(value) = value else { return DEFAULT.to_owned() };
    let scope = match kind {
        ResourceKind::Topic => Scope::Topic,
        ResourceKind::Group => Scope::Group,
        ResourceKind::ClientMetrics => Scope::ClientMetrics,
        ResourceKind::Broker | ResourceKind::Other(_) => Scope::Broker,
        ResourceKind::BrokerLogger => {
            let is_level = LEVELS.iter().any(|level| level.eq_ignore_ascii_case(value.trim()));
            return if is_level { value } else { HIDDEN }.to_owned();
        }
    };
    find(scope, key).and_then(|key| key.shown(value.trim())).unwrap_or_else(|| {
        if !MirrorConfig::owns(key) {
            return HIDDEN.to_owned();
        }
        // The value is hidden, but for a mirror's setting still show the files that it refers to, because the brokers
        // send their contents to the mirror's source.
        let files = value.split("${file:").skip(1).filter_map(|rest| rest.split_once('}'));
        files.fold(HIDDEN.to_owned(), |text, (file, _)| text + " ${file:" + file + "}")
    })
}

/// Describes one operation on a key, with the value that is stored now.
pub(super) fn of_operation(
    kind: ResourceKind,
    (key, operation, value): (&str, i8, Option<&str>),
    stored: Option<&str>,
) -> String {
    let (sign, value) = match AlterOp::from_code(operation) {
        Some(AlterOp::Set) => ("=", value),
        Some(AlterOp::Delete) => ("=", None),
        Some(AlterOp::Append) => ("+=", value),
        Some(AlterOp::Subtract) => ("-=", value),
        None => ("?=", value),
    };
    let before = stored.map(|stored| match stored.len() {
        ..=FORMER_BYTES_MAX => format!(" (was {})", shown(kind, key, Some(stored))),
        _ => " (was set)".to_owned(),
    });
    format!("{key}{sign}{}{}", shown(kind, key, value), before.unwrap_or_default())
}

fn of_settings(kind: ResourceKind, settings: &SortedMap<String, String>) -> Vec<String> {
    settings.iter().map(|(key, value)| format!("{key}={}", shown(kind, key, Some(value)))).collect()
}

pub(super) fn of_topic(settings: &SortedMap<String, String>) -> Vec<String> {
    of_settings(ResourceKind::Topic, settings)
}

/// Describes the settings with which a client tests the connection to a mirror's source. The stored address and client
/// settings are added unless given, so that the audit log always shows where the mirror's credentials were sent.
pub(super) fn of_mirror(
    state: &ClusterState,
    mirror: &str,
    given: &SortedMap<String, String>,
) -> Vec<String> {
    let mut settings = given.clone();
    let stored = state.config(&ConfigResource::all_brokers());
    for key in ["bootstrap.servers", "client"].map(|setting| MirrorConfig::key(mirror, setting)) {
        if let Some(value) = stored.and_then(|stored| stored.get(&*key)) {
            settings.entry(key).or_insert_with(|| value.to_string());
        }
    }
    of_settings(ResourceKind::Broker, &settings)
}

/// Describes an ACL or a filter, from the codes of its permission, operation, resource type and pattern type, and from
/// its principal, name and host.
pub(super) fn of_acl(
    [permission, operation, resource, pattern]: [i8; 4],
    texts: [Option<&str>; 3],
) -> String {
    let [principal, name, host] = texts;
    let words = [
        Permission::from_code(permission).map(Permission::word),
        principal,
        Operation::from_code(operation).map(Operation::word),
        ResourceType::from_code(resource).map(ResourceType::word),
        PatternType::from_code(pattern).map(PatternType::word).or((pattern == MATCH).then_some("MATCH")),
        name,
        Some("from"),
        host,
    ];
    words.map(|word| word.unwrap_or("ANY")).join(" ")
}

/// Describes a quota's entity. Its parts are sorted, so that the result does not depend on their order in the request.
pub(super) fn of_entity<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let mut parts: Vec<_> = parts.map(|(kind, name)| format!("{kind} {}", name.unwrap_or(DEFAULT))).collect();
    parts.sort();
    parts.join(", ")
}
