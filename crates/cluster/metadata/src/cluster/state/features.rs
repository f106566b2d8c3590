//! Features, and the behavior that depends on their levels (KIP-584, KIP-778, `MetadataVersion`, `Feature`).

use crate::records::{Change, FeatureRangeRecord, Record};

/// Which records may be written, and at which version.
pub const METADATA_VERSION: &str = "metadata.version";
/// The version of the Raft protocol. Stored in control records, not in metadata records.
pub const KRAFT_VERSION: &str = "kraft.version";
/// Transactions (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// Consumer groups (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// Eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";
/// Share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";
/// Streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// A feature and the range of levels that Chronik supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// The lowest level.
    pub min: i16,
    /// The highest level, which a new cluster gets.
    pub max: i16,
}

/// The supported feature levels, which are those of Kafka 4.4.
pub const SUPPORTED_FEATURES: &[Feature] = &[
    Feature { name: ELIGIBLE_LEADER_REPLICAS_VERSION, min: 0, max: 1 },
    Feature { name: GROUP_VERSION, min: 0, max: 1 },
    Feature { name: KRAFT_VERSION, min: 0, max: 1 },
    Feature { name: METADATA_VERSION, min: MetadataVersion::MIN.0, max: MetadataVersion::LATEST.0 },
    Feature { name: SHARE_VERSION, min: 0, max: 2 },
    Feature { name: STREAMS_VERSION, min: 0, max: 1 },
    Feature { name: TRANSACTION_VERSION, min: 0, max: 2 },
];

/// The feature that every Chronik node adds to its registration. `max` rises with each release that can read a new
/// format of the data that nodes share (docs/design/calls.md#versions). The feature is never finalized, because Kafka
/// would stop at a record of an unknown feature. `min` is 0 so that a controller accepts the registration without a
/// finalized level.
pub const CHRONIK_FEATURE: Feature = Feature { name: "chronik.version", min: 0, max: 2 };

/// Returns the highest level of [`CHRONIK_FEATURE`] in a registration's features; 0 for Kafka.
pub fn chronik_version(features: &[FeatureRangeRecord]) -> i16 {
    let found = features.iter().find(|feature| &*feature.name == CHRONIK_FEATURE.name);
    found.map_or(0, |feature| feature.max_supported_version)
}

/// The feature that a Chronik controller, and a Chronik broker that has an object store, adds to its registration. Its
/// only level is 0, so it never appears in a feature record. Kafka would stop at a record of an unknown feature.
pub const TIER_FEATURE: Feature = Feature { name: "chronik.tier.version", min: 0, max: 0 };

/// Whether a registration's features include [`TIER_FEATURE`].
pub fn has_tier_feature(features: &[FeatureRangeRecord]) -> bool {
    features.iter().any(|feature| &*feature.name == TIER_FEATURE.name)
}

/// The feature levels that a new cluster gets, each with the first metadata version for which it is the default
/// (`FeatureVersion.bootstrapMetadataVersion`).
const DEFAULT_LEVELS: &[(&str, i16, MetadataVersion)] = &[
    (ELIGIBLE_LEADER_REPLICAS_VERSION, 1, MetadataVersion(26)),
    (GROUP_VERSION, 1, MetadataVersion(22)),
    (KRAFT_VERSION, 1, MetadataVersion(21)),
    (SHARE_VERSION, 1, MetadataVersion(28)),
    (SHARE_VERSION, 2, MetadataVersion(31)),
    (STREAMS_VERSION, 1, MetadataVersion(29)),
    (TRANSACTION_VERSION, 2, MetadataVersion(24)),
];

/// Returns an error message with advice if Chronik does not support this level of the feature.
pub fn unsupported_level(name: &str, level: i16) -> Option<String> {
    let known = SUPPORTED_FEATURES.iter().find(|feature| feature.name == name);
    let (min, max) = known.map_or((0, 0), |feature| (feature.min, feature.max));
    if (min..=max).contains(&level) {
        return None;
    }
    let release = MetadataVersion::LATEST.release();
    let advice = if level < min {
        "raise the level with kafka-features.sh while Kafka still runs".to_owned()
    } else {
        format!(
            "run a newer Chronik or the Kafka that set this level, or format a new cluster with --release-version {release}"
        )
    };
    Some(format!(
        "{name} is at level {level}; Chronik supports {min} to {max}, as Kafka {release} does: {advice}"
    ))
}

/// Returns the reason if this level of the feature needs a newer metadata version
/// (`FeatureVersion.dependencies`).
pub fn missing_dependency(name: &str, level: i16, metadata: MetadataVersion) -> Option<String> {
    let needed = MetadataVersion::ELR.0;
    (name == ELIGIBLE_LEADER_REPLICAS_VERSION && level > 0 && !metadata.has_elr())
        .then(|| format!("{name} {level} needs {METADATA_VERSION} {needed} or newer"))
}

/// The level of `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub i16);

/// The name of each level, oldest first, and whether that level changed the record formats.
const LEVELS: &[(&str, bool)] = &[
    ("3.3-IV3", true),
    ("3.4-IV0", true),
    ("3.5-IV0", false),
    ("3.5-IV1", false),
    ("3.5-IV2", true),
    ("3.6-IV0", false),
    ("3.6-IV1", true),
    ("3.6-IV2", true),
    ("3.7-IV0", true),
    ("3.7-IV1", false),
    ("3.7-IV2", true),
    ("3.7-IV3", false),
    ("3.7-IV4", false),
    ("3.8-IV0", false),
    ("3.9-IV0", false),
    ("4.0-IV0", false),
    ("4.0-IV1", true),
    ("4.0-IV2", false),
    ("4.0-IV3", false),
    ("4.1-IV0", false),
    ("4.1-IV1", false),
    ("4.2-IV0", false),
    ("4.2-IV1", false),
    ("4.3-IV0", true),
    ("4.4-IV0", false),
    ("4.4-IV1", true),
    ("4.4-IV2", true),
];

impl MetadataVersion {
    /// 3.3-IV3, the oldest version that Kafka 4 supports.
    pub const MIN: MetadataVersion = MetadataVersion(7);
    /// 4.4-IV2, which a new cluster gets.
    pub const LATEST: MetadataVersion = MetadataVersion(33);
    /// 4.0-IV1, the first version with eligible leader replicas.
    const ELR: MetadataVersion = MetadataVersion(23);

    /// Returns the version of a level. Levels below [`MetadataVersion::MIN`] map to it.
    pub fn from_level(level: i16) -> MetadataVersion {
        MetadataVersion(level).max(MetadataVersion::MIN)
    }

    /// Kafka's name, such as `4.3-IV0`; `None` for a level that this code does not know.
    pub fn name(self) -> Option<&'static str> {
        LEVELS.get(usize::try_from(self.0 - Self::MIN.0).ok()?).map(|(name, _)| *name)
    }

    /// The Kafka release that introduced this version, such as `4.3`; empty for a level that this code does not know.
    pub fn release(self) -> &'static str {
        self.name().and_then(|name| name.split('-').next()).unwrap_or_default()
    }

    /// The level of a feature that a cluster gets if it is formatted with this version.
    pub fn default_level(self, feature: &str) -> i16 {
        if feature == METADATA_VERSION {
            return self.0;
        }
        let reached = DEFAULT_LEVELS.iter().rfind(|(name, _, from)| *name == feature && self >= *from);
        reached.map_or(0, |(_, level, _)| *level)
    }

    /// Parses a version name: `4.2-IV0`, or `4.2` or `4.2.1` for the last version of that release.
    pub fn from_name(name: &str) -> Option<MetadataVersion> {
        let name = name.match_indices('.').nth(1).map_or(name, |(at, _)| &name[..at]);
        let is_it =
            |known: &str| known == name || known.split_once('-').is_some_and(|(release, _)| release == name);
        let at = LEVELS.iter().rposition(|(known, _)| is_it(known))?;
        Some(MetadataVersion(Self::MIN.0 + at as i16))
    }

    /// Whether the record formats changed after `lower`, so that a downgrade to it would lose metadata.
    pub fn changed_since(self, lower: MetadataVersion) -> bool {
        let changed = |level: i16| {
            usize::try_from(level - Self::MIN.0)
                .ok()
                .and_then(|at| LEVELS.get(at))
                .is_none_or(|(_, changed)| *changed)
        };
        (lower.0 + 1..=self.0).any(changed)
    }

    /// Whether every node that supports this version can read the record.
    pub fn allows(self, change: &Change) -> bool {
        match change.record {
            Record::RegisterBroker(_) => change.version <= self.register_broker_record(),
            Record::Partition(_) => change.version <= self.partition_record(),
            Record::PartitionChange(_) => change.version <= self.partition_change_record(),
            Record::BrokerRegistrationChange(_) => match change.version {
                ..=1 => true,
                2 => self.has_directories(),
                3.. => self.has_cordoned_directories(),
            },
            Record::UserScramCredential(_) | Record::RemoveUserScramCredential(_) => self.has_scram(),
            Record::BeginTransaction(_) | Record::EndTransaction(_) | Record::AbortTransaction(_) => {
                self.has_transactions()
            }
            Record::DelegationToken(_) | Record::RemoveDelegationToken(_) => self.has_delegation_tokens(),
            Record::RegisterController(_) => self.has_controller_registration(),
            Record::ClearElr(_) => self.has_elr(),
            Record::UnregisterController(_) => self.has_controller_unregistration(),
            _ => true,
        }
    }

    /// SCRAM credentials (3.5-IV2).
    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    /// Metadata transactions (3.6-IV1).
    pub fn has_transactions(self) -> bool {
        self.0 >= 13
    }

    /// Delegation tokens (3.6-IV2).
    pub fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Controllers register (3.7-IV0).
    pub fn has_controller_registration(self) -> bool {
        self.0 >= 15
    }

    /// Replicas are assigned to log directories (3.7-IV2).
    pub fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// Eligible leader replicas may be recorded (4.0-IV1).
    pub fn has_elr(self) -> bool {
        self >= Self::ELR
    }

    /// Log directories can be cordoned (4.3-IV0).
    pub fn has_cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// The host of an ACL can be a network in CIDR notation (4.4-IV1).
    pub fn has_acl_networks(self) -> bool {
        self.0 >= 32
    }

    /// Controllers can be unregistered (4.4-IV2).
    pub fn has_controller_unregistration(self) -> bool {
        self.0 >= 33
    }

    /// Whether a shrinking ISR raises the leader epoch (before 3.6-IV0).
    pub fn raises_epoch_on_isr_shrink(self) -> bool {
        self.0 < 12
    }

    /// The version of `RegisterBrokerRecord`.
    pub fn register_broker_record(self) -> i16 {
        match self.0 {
            ..8 => 1,
            8..17 => 2,
            17..30 => 3,
            30.. => 4,
        }
    }

    /// The version of `PartitionRecord`.
    pub fn partition_record(self) -> i16 {
        match self.0 {
            ..17 => 0,
            17..23 => 1,
            23.. => 2,
        }
    }

    /// The version of `PartitionChangeRecord`.
    pub fn partition_change_record(self) -> i16 {
        self.partition_record()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_kafkas_names() {
        assert_eq!(MetadataVersion::LATEST.name(), Some("4.4-IV2"));
        assert_eq!(MetadataVersion::from_name("4.4"), Some(MetadataVersion::LATEST));
        assert_eq!(MetadataVersion::from_name("4.3.1"), Some(MetadataVersion(30)));
        assert_eq!(MetadataVersion::from_name("4.0"), Some(MetadataVersion(25)));
        assert_eq!(MetadataVersion::from_name("3.3-IV3"), Some(MetadataVersion::MIN));
        assert_eq!(MetadataVersion::from_name("2.8"), None);
        assert!(MetadataVersion(30).changed_since(MetadataVersion(29)));
        assert!(!MetadataVersion(29).changed_since(MetadataVersion(23)));
    }

    #[test]
    fn the_newest_version_begins_with_every_feature_at_its_highest_level() {
        for feature in SUPPORTED_FEATURES {
            assert_eq!(MetadataVersion::LATEST.default_level(feature.name), feature.max, "{}", feature.name);
        }
    }
}
