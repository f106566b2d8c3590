//! The settings of the schema registry, and of the validation of a topic's records against it.

use std::net::Ipv6Addr;
use std::sync::Arc;

use super::listener::{self, parse_address};
use super::setting::{FileReader, key, settings};
use super::{ConfigError, Lookup, Secret};

const LISTENER: &str = "chronik.registry.listener";
const TOPIC: &str = "chronik.registry.topic";
const FORWARD_URLS: &str = "chronik.registry.forward.urls";

settings! { FileReader, Broker;
    /// The registry of a node that has `chronik.registry.listener`.
    #[derive(Clone, Debug, PartialEq)]
    pub struct RegistryConfig(read, address: (Arc<str>, u16)) {
        pub address: (Arc<str>, u16) = address,
        /// The broker listener whose TLS and logins apply.
        pub security_listener: Option<Arc<str>> = read
            .get::<Option<Arc<str>>>(key!("chronik.registry.security.listener"))?
            .map(|name| name.to_uppercase().into()),
        pub cors_origins: Vec<Arc<str>> = "chronik.registry.cors.origins",
        pub topic: Arc<str> = RegistryConfig::topic_in(read.0).unwrap_or_default().into(),
        pub level: Option<Arc<str>> = "chronik.registry.compatibility.level",
        pub validates_fields: bool = "chronik.registry.validate.fields",
        pub validates_new_schemas: bool = "chronik.registry.validate.new.schemas",
        pub has_mutable_modes: bool = "chronik.registry.mode.mutability",
        pub topic_bytes_max: u64 = "chronik.registry.max.bytes.per.topic",
        pub group: Arc<str> = "chronik.registry.group.id",
        /// The URLs of the other registry, normalized by [`RegistryConfig::base_url`].
        pub forward_urls: Vec<String> = read.each(key!(FORWARD_URLS), forward_url)?,
        pub forward_authorization: Option<Secret> =
            read.0.get(key!("chronik.registry.forward.authorization").name).map(Secret::new),
        pub forward_truststore: Option<Arc<str>> = "chronik.registry.forward.truststore.location",
        pub drops_unknown_members: bool =
            read.get::<String>(key!("chronik.registry.produce.unknown.members"))? == "drop",
    }
}

impl RegistryConfig {
    /// The default topic for schemas, in both Chronik's and Confluent's registry.
    pub const DEFAULT_TOPIC: &str = "_schemas";

    pub(super) fn resolve(file: &dyn Lookup) -> Result<Option<RegistryConfig>, ConfigError> {
        let read = FileReader(file);
        listener::address(&read, key!(LISTENER))?
            .map(|address| RegistryConfig::read(&read, address))
            .transpose()
    }

    /// Returns the registry's topic, if this configuration switches the registry on.
    pub fn topic_in(file: &dyn Lookup) -> Option<&str> {
        let set = |name| file.get(name).map(str::trim).filter(|value| !value.is_empty());
        set(LISTENER).map(|_| set(TOPIC).unwrap_or(Self::DEFAULT_TOPIC))
    }

    /// Returns the canonical form of another registry's URL, so that URLs can be compared.
    pub fn base_url(scheme: &str, host: &str, port: u16) -> String {
        let host = host
            .parse()
            .map_or_else(|_| host.to_ascii_lowercase(), |address: Ipv6Addr| format!("[{address}]"));
        format!("{scheme}://{host}:{port}")
    }
}

fn forward_url(text: &str) -> Result<String, ConfigError> {
    let parts = text.trim_end_matches('/').split_once("://");
    let url =
        parts.filter(|(scheme, _)| matches!(*scheme, "http" | "https")).and_then(|(scheme, address)| {
            let (host, port) = parse_address(address).filter(|(host, _)| !host.is_empty())?;
            Some(RegistryConfig::base_url(scheme, &host, port))
        });
    // The error omits the value, which may contain a password.
    url.ok_or_else(|| {
        ConfigError::Conflict(format!(
            "Each of {FORWARD_URLS} must be http://HOST:PORT or https://HOST:PORT, without a path or a login."
        ))
    })
}

/// What a broker checks of the keys or the values that are produced to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaCheck {
    /// Whether the payload must match the schema. Otherwise only the schema's id is checked.
    pub decodes: bool,
    pub subjects: SubjectStrategy,
}

/// In which subjects the schema of a record must be registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`, or a subject that is associated with the topic.
    TopicName,
    /// Any subject whose name begins with `TOPIC-`.
    TopicRecordName,
    /// Any subject.
    RecordName,
}

/// The schema validation of a topic's keys, values or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validation {
    pub key: Option<SchemaCheck>,
    pub value: Option<SchemaCheck>,
    /// `chronik.validation.action`: whether an invalid record is refused, and not only counted.
    pub rejects: bool,
}

/// For record keys and then for values: the names of the validation setting and of the subject name strategy setting,
/// each in order of precedence.
const VALIDATION_KEYS: [[[&str; 3]; 2]; 2] = [
    [
        ["chronik.key.validation", "confluent.key.schema.validation", "redpanda.key.schema.id.validation"],
        [
            "chronik.key.subject.name.strategy",
            "confluent.key.subject.name.strategy",
            "redpanda.key.subject.name.strategy",
        ],
    ],
    [
        [
            "chronik.value.validation",
            "confluent.value.schema.validation",
            "redpanda.value.schema.id.validation",
        ],
        [
            "chronik.value.subject.name.strategy",
            "confluent.value.subject.name.strategy",
            "redpanda.value.subject.name.strategy",
        ],
    ],
];

impl Validation {
    /// Returns the value of the key `name`, if it is set under any of its names.
    pub(super) fn by_alias(name: &str, overrides: &dyn Lookup) -> Option<crate::Value> {
        let names = VALIDATION_KEYS.as_flattened().iter().find(|names| names.contains(&name))?;
        let text = names.iter().find_map(|name| overrides.get(name))?.trim();
        let key = crate::find(crate::Scope::Topic, name)?;
        let translated = match &*text.to_ascii_lowercase() {
            "true" => "id",
            "false" => "off",
            "off" => "false",
            _ => "true",
        };
        key.parse(text).or_else(|_| key.parse(translated)).ok()
    }

    /// Reads a topic's overrides. Our keys take precedence over Confluent's and Redpanda's.
    pub(super) fn resolve(overrides: &dyn Lookup) -> Option<Validation> {
        let first = |names: &[&str]| names.iter().find_map(|name| overrides.get(name)).map(str::trim);
        let check = |depth: [&str; 3], strategy: [&str; 3]| {
            let decodes = match first(&depth)? {
                "payload" => true,
                depth if depth == "id" || depth.eq_ignore_ascii_case("true") => false,
                _ => return None,
            };
            // The aliases hold the name of a Java class.
            let subjects = match first(&strategy).and_then(|name| name.rsplit('.').next()) {
                Some("RecordNameStrategy") => SubjectStrategy::RecordName,
                Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecordName,
                _ => SubjectStrategy::TopicName,
            };
            Some(SchemaCheck { decodes, subjects })
        };
        let [key, value] = VALIDATION_KEYS.map(|[depth, strategy]| check(depth, strategy));
        let rejects = first(&["chronik.validation.action"]) != Some("count");
        key.or(value).map(|_| Validation { key, value, rejects })
    }
}
