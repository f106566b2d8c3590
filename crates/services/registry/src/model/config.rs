//! The settings of a subject or a context: its config and its mode.

use chronik_schema::Policy;

use super::fields::{Fields, Object};
use super::{Metadata, RuleSet};
use crate::error::{Code, Error};

/// Which earlier versions a new schema is compared with, and in which direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    None,
    /// The new schema reads data of the latest version.
    #[default]
    Backward,
    BackwardTransitive,
    /// The latest version reads data of the new schema.
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    pub const ALL: [Level; 7] = [
        Level::None,
        Level::Backward,
        Level::BackwardTransitive,
        Level::Forward,
        Level::ForwardTransitive,
        Level::Full,
        Level::FullTransitive,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Level::None => "NONE",
            Level::Backward => "BACKWARD",
            Level::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Level::Forward => "FORWARD",
            Level::ForwardTransitive => "FORWARD_TRANSITIVE",
            Level::Full => "FULL",
            Level::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// Parses a level in any case.
    ///
    /// # Errors
    /// `InvalidLevel` for an unknown name.
    pub fn parse(name: &str) -> Result<Level, Error> {
        Level::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
            let all = Level::ALL.map(Level::name).join(", ");
            Code::InvalidLevel.with(format!("Invalid compatibility level '{name}': use one of {all}."))
        })
    }

    pub(crate) fn is_backward(self) -> bool {
        matches!(self, Level::Backward | Level::BackwardTransitive | Level::Full | Level::FullTransitive)
    }

    pub(crate) fn is_forward(self) -> bool {
        matches!(self, Level::Forward | Level::ForwardTransitive | Level::Full | Level::FullTransitive)
    }

    pub(crate) fn is_transitive(self) -> bool {
        matches!(self, Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive)
    }
}

/// Which writes a subject accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    ReadOnlyOverride,
    /// Schemas are registered with their ids, and without a compatibility check.
    Import,
    Forward,
}

impl Mode {
    const ALL: [Mode; 5] =
        [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import, Mode::Forward];

    pub fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
            Mode::Forward => "FORWARD",
        }
    }

    /// Parses a mode in any case.
    pub(crate) fn parse(name: &str) -> Result<Mode, Error> {
        Mode::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name)).ok_or_else(|| {
            let all = Mode::ALL.map(Mode::name).join(", ");
            Code::InvalidMode.with(format!("Invalid mode '{name}': use one of {all}."))
        })
    }
}

/// The config of one scope. The nearest scope that has a config applies as a whole, without merging with outer scopes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The subject for which this subject is an alias.
    pub alias: Option<String>,
    pub normalize: Option<bool>,
    pub validate_fields: Option<bool>,
    pub validate_new_schemas: Option<bool>,
    pub validate_rules: Option<bool>,
    pub level: Option<Level>,
    pub policy: Option<Policy>,
    /// A metadata property. A schema is compared only with versions that have the same value of it.
    pub group: Option<String>,
    pub default_metadata: Option<Metadata>,
    pub override_metadata: Option<Metadata>,
    pub default_rule_set: Option<RuleSet>,
    pub override_rule_set: Option<RuleSet>,
    /// Whether changes that are compatible but alter values are refused. Other registries ignore it.
    pub strict: Option<bool>,
}

impl Config {
    /// The member that holds the level in records, and in the responses to GET and DELETE.
    pub(crate) const STORED_LEVEL: &str = "compatibilityLevel";
    /// The member that holds the level in a PUT and its response.
    pub(crate) const REQUESTED_LEVEL: &str = "compatibility";

    /// Sets the keys that `fields` mentions. A null removes a key.
    pub(crate) fn update(&mut self, fields: Fields<'_>, level_member: &str) -> Result<(), Error> {
        for name in fields.0.keys().map(String::as_str) {
            match name {
                "alias" => self.alias = fields.text(name)?,
                "normalize" => self.normalize = fields.flag(name)?,
                "validateFields" => self.validate_fields = fields.flag(name)?,
                "validateNewSchemas" => self.validate_new_schemas = fields.flag(name)?,
                "validateRules" => self.validate_rules = fields.flag(name)?,
                "compatibilityPolicy" => self.policy = fields.text(name)?.as_deref().and_then(parse_policy),
                "compatibilityGroup" => self.group = fields.text(name)?,
                "defaultMetadata" => self.default_metadata = fields.object(name, Metadata::read)?,
                "overrideMetadata" => self.override_metadata = fields.object(name, Metadata::read)?,
                "defaultRuleSet" => self.default_rule_set = fields.object(name, RuleSet::read)?,
                "overrideRuleSet" => self.override_rule_set = fields.object(name, RuleSet::read)?,
                "chronikStrict" => self.strict = fields.flag(name)?,
                _ => {}
            }
        }
        if fields.mentions(level_member) {
            self.level = fields.text(level_member)?.as_deref().map(Level::parse).transpose()?;
        }
        Ok(())
    }

    /// Adds the keys to `object`, in the order of the topic's records.
    pub(crate) fn write(&self, object: Object, level_member: &str) -> Object {
        object
            .with("alias", self.alias.as_deref())
            .with("normalize", self.normalize)
            .with("validateFields", self.validate_fields)
            .with("validateNewSchemas", self.validate_new_schemas)
            .with("validateRules", self.validate_rules)
            .with(level_member, self.level.map(Level::name))
            .with("compatibilityPolicy", self.policy.map(policy_name))
            .with("compatibilityGroup", self.group.as_deref())
            .with("defaultMetadata", self.default_metadata.as_ref().map(Metadata::to_json))
            .with("overrideMetadata", self.override_metadata.as_ref().map(Metadata::to_json))
            .with("defaultRuleSet", self.default_rule_set.as_ref().map(RuleSet::to_json))
            .with("overrideRuleSet", self.override_rule_set.as_ref().map(RuleSet::to_json))
            .with("chronikStrict", self.strict)
    }
}

fn policy_name(policy: Policy) -> &'static str {
    match policy {
        Policy::Strict => "STRICT",
        Policy::Lenient => "LENIENT",
    }
}

/// Parses a policy. As in Confluent's API, an unknown name is not an error, but unsets the policy.
fn parse_policy(name: &str) -> Option<Policy> {
    [Policy::Strict, Policy::Lenient]
        .into_iter()
        .find(|policy| policy_name(*policy).eq_ignore_ascii_case(name))
}
