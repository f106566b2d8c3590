//! The typed settings of tiered storage (KIP-405).
//!
//! Chronik loads no Java plugin. It recognizes Aiven's plugin and Kafka's `LocalTieredStorage` by their class names,
//! and reads their keys, so that it finds the same objects in the same store. The keys are read under the prefixes
//! `rsm.config.` and `rlmm.config.`. If a file uses other prefixes, the code that loads it must rename the keys
//! ([`PLUGIN_PREFIXES`]).

mod store;
mod tiering;
pub(super) mod topic_rules;
mod url;

use std::sync::Arc;

use chronik_types::SortedMap;

use super::setting::{FileReader, missing};
use super::{ConfigError, Lookup, Value};

pub use store::{AwsCredentials, AwsSource, AzureConfig, GcsConfig, GcsCredentials, S3Config, StoreConfig};
pub use tiering::TieringConfig;
pub use url::kafka_lines;

/// The keys that choose the prefixes of the plugins' keys, each with the prefix under which Chronik reads them.
pub const PLUGIN_PREFIXES: [(&str, &str); 2] = [
    ("remote.log.storage.manager.impl.prefix", "rsm.config."),
    ("remote.log.metadata.manager.impl.prefix", "rlmm.config."),
];

const URL: &str = "chronik.tier.url";
const ENABLE: &str = "remote.log.storage.system.enable";
const MANAGER: &str = "remote.log.storage.manager.class.name";
const AIVEN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const LOCAL: &str = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
const PREFIX: &str = "rsm.config.key.prefix";
const KEY_PAIRS: &str = "rsm.config.encryption.key.pairs";

/// Where and how a broker keeps remote segments. It changes only with a restart.
#[derive(Clone, Debug, PartialEq)]
pub struct TierConfig {
    pub store: StoreConfig,
    /// `chronik.tier.truststore.location`.
    pub truststore: Option<Arc<str>>,
    pub layout: LayoutConfig,
    pub metadata_topic: MetadataTopicConfig,
}

/// The plugin whose objects are read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayoutKind {
    Aiven,
    LocalTieredStorage,
}

/// How segments become objects.
#[derive(Clone, Debug, PartialEq)]
pub struct LayoutConfig {
    pub kind: LayoutKind,
    /// The prefix of every object key. No slash is added after it.
    pub prefix: Arc<str>,
    /// `rsm.config.chunk.size`.
    pub chunk_bytes: u32,
    /// `rsm.config.compression.enabled`.
    pub compression: bool,
    /// `rsm.config.compression.heuristic.enabled`.
    pub compression_heuristic: bool,
    /// `None` unless `rsm.config.encryption.enabled` is true.
    pub encryption: Option<EncryptionConfig>,
    pub custom_fields: CustomFields,
    /// `remote.log.metadata.custom.metadata.max.bytes`.
    pub custom_bytes_max: usize,
}

/// The RSA keys that protect the data keys of segments.
#[derive(Clone, Debug, PartialEq)]
pub struct EncryptionConfig {
    /// The id of the pair for new segments. It is one of `pairs`.
    pub active: Arc<str>,
    pub pairs: Vec<KeyPair>,
}

/// An RSA key pair in two PEM files.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyPair {
    pub id: Arc<str>,
    pub public_file: Arc<str>,
    pub private_file: Arc<str>,
}

/// `rsm.config.custom.metadata.fields.include`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CustomFields {
    pub remote_size: bool,
    pub object_prefix: bool,
    pub object_key: bool,
}

/// `rlmm.config.remote.log.metadata.topic.*`: how `__remote_log_metadata` is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataTopicConfig {
    pub partitions: u32,
    pub replication_factor: u16,
    pub min_isr: u16,
    pub retention_ms: i64,
}

impl TierConfig {
    /// Reads the settings of a broker. Returns `None` if tiered storage is off.
    ///
    /// # Errors
    /// A key is missing or invalid, or asks for something that Chronik cannot do.
    pub fn resolve(file: &dyn Lookup) -> Result<Option<TierConfig>, ConfigError> {
        let lines = url::Expanded::of(file)?;
        let read = FileReader(&lines);
        if !read.flag(ENABLE)? {
            return Ok(None);
        }
        require_default(&read, "remote.log.metadata.manager.class.name", "another metadata manager")?;
        let mut layout = LayoutConfig {
            custom_bytes_max: read.size("remote.log.metadata.custom.metadata.max.bytes")? as usize,
            ..LayoutConfig::default()
        };
        let store = match read.some_text(MANAGER)?.as_deref() {
            Some(AIVEN) => {
                read_aiven_layout(&read, &mut layout)?;
                StoreConfig::resolve(&read)?
            }
            Some(LOCAL) => {
                (layout.kind, layout.prefix) =
                    (LayoutKind::LocalTieredStorage, "kafka-tiered-storage/".into());
                StoreConfig::Folder(required(&read, "rsm.config.dir")?.to_string().into())
            }
            Some(other) => {
                let reason = format!(
                    "Chronik loads no Java plugin, and knows only the objects of {AIVEN} and {LOCAL}"
                );
                return Err(invalid(MANAGER, other, reason));
            }
            None => return Err(ConfigError::Conflict(format!("{ENABLE}=true needs {URL} or {MANAGER}"))),
        };
        let retention = read.value("rlmm.config.remote.log.metadata.topic.retention.ms")?;
        let metadata_topic = MetadataTopicConfig {
            partitions: read.size("rlmm.config.remote.log.metadata.topic.num.partitions")? as u32,
            replication_factor: read.size("rlmm.config.remote.log.metadata.topic.replication.factor")? as u16,
            min_isr: read.size("rlmm.config.remote.log.metadata.topic.min.isr")? as u16,
            retention_ms: retention.as_ref().and_then(Value::as_integer).unwrap_or(-1),
        };
        let truststore = read.some_text("chronik.tier.truststore.location")?;
        Ok(Some(TierConfig { store, truststore, layout, metadata_topic }))
    }

    /// Returns the settings of a broker that sets `chronik.tier.url` and no other key of tiered storage.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn from_url(url: &str) -> Result<TierConfig, ConfigError> {
        TierConfig::resolve(&SortedMap::from([(URL, url)]))?.ok_or_else(|| missing(URL))
    }
}

impl Default for LayoutConfig {
    fn default() -> LayoutConfig {
        LayoutConfig {
            kind: LayoutKind::Aiven,
            prefix: "".into(),
            chunk_bytes: 4 << 20,
            compression: false,
            compression_heuristic: false,
            encryption: None,
            custom_fields: CustomFields::default(),
            custom_bytes_max: 128,
        }
    }
}

/// Whether the file switches tiered storage on. This is all that a controller needs to know about it.
pub(super) fn is_enabled(file: &dyn Lookup) -> bool {
    let read = FileReader(file);
    read.flag(ENABLE) == Ok(true) || matches!(read.some_text(URL), Ok(Some(_)))
}

/// Whether `name` is a setting for an RSA key file. Such names contain the pair's id, so they are not in the key table.
pub(super) fn is_key_file(name: &str) -> bool {
    name.starts_with(KEY_PAIRS) && (name.ends_with(".public.key.file") || name.ends_with(".private.key.file"))
}

fn read_aiven_layout(read: &FileReader<'_>, layout: &mut LayoutConfig) -> Result<(), ConfigError> {
    require_default(read, "rsm.config.segment.format", "a format other than Kafka's segments")?;
    layout.prefix = read.some_text(PREFIX)?.unwrap_or_default();
    // The part after the last slash is not a folder, because a topic's name is appended to it.
    let mut folders = layout.prefix.split('/').rev().skip(1);
    if folders.any(|part| matches!(part, "" | "." | "..")) || layout.prefix.contains(char::is_control) {
        let reason =
            "Chronik cannot address keys that begin with / or contain //, /./, /../ or control characters";
        return Err(invalid(PREFIX, &layout.prefix, reason));
    }
    layout.chunk_bytes = read.size("rsm.config.chunk.size")? as u32;
    layout.compression = read.flag("rsm.config.compression.enabled")?;
    layout.compression_heuristic = read.flag("rsm.config.compression.heuristic.enabled")?;
    if layout.compression_heuristic && !layout.compression {
        let fault = "rsm.config.compression.heuristic.enabled needs rsm.config.compression.enabled=true";
        return Err(ConfigError::Conflict(fault.to_owned()));
    }
    let fields = read.list("rsm.config.custom.metadata.fields.include")?;
    let has = |name: &str| fields.iter().any(|field| **field == *name);
    layout.custom_fields = CustomFields {
        remote_size: has("REMOTE_SIZE"),
        object_prefix: has("OBJECT_PREFIX"),
        object_key: has("OBJECT_KEY"),
    };
    layout.encryption = read.flag("rsm.config.encryption.enabled")?.then(|| encryption(read)).transpose()?;
    Ok(())
}

fn encryption(read: &FileReader<'_>) -> Result<EncryptionConfig, ConfigError> {
    const ACTIVE: &str = "rsm.config.encryption.key.pair.id";
    let active = required(read, ACTIVE)?;
    let ids = read.required_list(KEY_PAIRS)?;
    if !ids.contains(&active) {
        return Err(invalid(ACTIVE, &active, format!("it must be one of {KEY_PAIRS}")));
    }
    let pair = |id: Arc<str>| {
        let file = |half: &str| {
            let name = format!("{KEY_PAIRS}.{id}.{half}.key.file");
            read.0.get(&name).map(|path| Arc::from(path.trim())).ok_or_else(|| missing(&name))
        };
        Ok(KeyPair { public_file: file("public")?, private_file: file("private")?, id })
    };
    Ok(EncryptionConfig { active, pairs: ids.into_iter().map(pair).collect::<Result<_, ConfigError>>()? })
}

fn required(read: &FileReader<'_>, name: &'static str) -> Result<Arc<str>, ConfigError> {
    read.some_text(name)?.ok_or_else(|| missing(name))
}

/// Fails if the key has a non-default value. `what` describes the unsupported feature in the error.
fn require_default(read: &FileReader<'_>, name: &'static str, what: &'static str) -> Result<(), ConfigError> {
    match read.text(name)? {
        Some(value) if Some(&value) != FileReader(&super::NoOverrides).text(name)?.as_ref() => {
            Err(ConfigError::Unsupported { name: name.to_owned(), value, what })
        }
        _ => Ok(()),
    }
}

fn invalid(name: &str, value: &str, reason: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { name: name.to_owned(), value: value.to_owned(), reason: reason.into() }
}

#[cfg(test)]
mod tests;
