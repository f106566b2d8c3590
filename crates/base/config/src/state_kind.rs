//! The kinds of state that a cluster holds for its users.
//!
//! Two features carry a cluster's state elsewhere: saving it for a restore, and comparing a mirror with its source.
//! Both match on [`StateKind`] without a wildcard, so neither compiles until it handles a new kind.

use std::fmt;
use std::str::FromStr;

use crate::matches_pattern;

/// A kind of state. Each item of a kind has a name, and may have named parts, such as the keys of a topic's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    Topic,
    Records,
    TopicSetting,
    /// The offsets of a group of any type.
    Group,
    GroupSetting,
    Schema,
    /// The Iceberg table of a topic.
    Table,
    TransactionalId,
    /// ACLs, including the declared members of the user groups that they refer to.
    Acl,
    /// SCRAM credentials.
    User,
    /// Delegation tokens.
    Token,
    Quota,
    ClientMetrics,
    /// Dynamic settings of brokers.
    BrokerSetting,
}

/// The error for a string that is not the name of a [`StateKind`].
#[derive(Debug, thiserror::Error)]
#[error("{0} is not one of {kinds}", kinds = StateKind::ALL.map(|(_, word)| word).join(", "))]
pub struct UnknownKind(String);

impl StateKind {
    /// Every kind, with its name.
    pub const ALL: [(StateKind, &str); 14] = [
        (StateKind::Topic, "topic"),
        (StateKind::Records, "records"),
        (StateKind::TopicSetting, "topic-setting"),
        (StateKind::Group, "group"),
        (StateKind::GroupSetting, "group-setting"),
        (StateKind::Schema, "schema"),
        (StateKind::Table, "table"),
        (StateKind::TransactionalId, "transactional-id"),
        (StateKind::Acl, "acl"),
        (StateKind::User, "user"),
        (StateKind::Token, "token"),
        (StateKind::Quota, "quota"),
        (StateKind::ClientMetrics, "client-metrics"),
        (StateKind::BrokerSetting, "broker-setting"),
    ];

    /// Whether this kind of state belongs with a mirror's topics, so that a cut-over must not silently leave it at the
    /// source.
    pub fn moves_with_topics(self) -> bool {
        match self {
            StateKind::Topic
            | StateKind::Records
            | StateKind::TopicSetting
            | StateKind::Group
            | StateKind::GroupSetting
            | StateKind::Table
            | StateKind::Acl => true,
            // Schemas are in a topic, and the cut-over itself imports transactional ids.
            StateKind::Schema
            | StateKind::TransactionalId
            | StateKind::User
            | StateKind::Token
            | StateKind::Quota
            | StateKind::ClientMetrics
            | StateKind::BrokerSetting => false,
        }
    }

    /// Returns the kind that owns this kind of state, such as `Topic` for `Records`.
    fn owner(self) -> StateKind {
        match self {
            StateKind::Records | StateKind::TopicSetting | StateKind::Schema | StateKind::Table => {
                StateKind::Topic
            }
            StateKind::GroupSetting => StateKind::Group,
            other => other,
        }
    }
}

impl fmt::Display for StateKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(StateKind::ALL[*self as usize].1)
    }
}

impl FromStr for StateKind {
    type Err = UnknownKind;

    fn from_str(text: &str) -> Result<StateKind, UnknownKind> {
        let found = StateKind::ALL.into_iter().find(|(_, word)| *word == text);
        found.map(|(kind, _)| kind).ok_or_else(|| UnknownKind(text.to_owned()))
    }
}

/// State that an operator has chosen to do without, written as `[KIND:]PATTERN`. The default kind is `topic`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    /// `None` is every kind, written as `*`.
    kind: Option<StateKind>,
    pattern: String,
}

impl Exclusion {
    /// Whether this exclusion covers an item, or a part of it. A pattern that matches `name` covers all parts, and for
    /// a topic or a group also the state that belongs to it. The pattern is matched against `name/part` only if it
    /// contains a `/` and the exclusion is for exactly this `kind`.
    pub fn covers(&self, kind: StateKind, name: &str, part: &str) -> bool {
        let matches_part = || !part.is_empty() && matches_pattern(&self.pattern, &format!("{name}/{part}"));
        self.applies_to(kind) && matches_pattern(&self.pattern, name)
            || self.kind == Some(kind) && self.pattern.contains('/') && matches_part()
    }

    /// Whether this exclusion covers every item of a kind.
    pub fn covers_all(&self, kind: StateKind) -> bool {
        self.applies_to(kind) && self.pattern == "*"
    }

    fn applies_to(&self, kind: StateKind) -> bool {
        self.kind.is_none_or(|own| own == kind || own == kind.owner())
    }
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Some(kind) => write!(f, "{kind}:{}", self.pattern),
            None => write!(f, "*:{}", self.pattern),
        }
    }
}

impl FromStr for Exclusion {
    type Err = UnknownKind;

    fn from_str(text: &str) -> Result<Exclusion, UnknownKind> {
        let (kind, pattern) = text.split_once(':').unwrap_or(("topic", text));
        let kind = if kind == "*" { None } else { Some(kind.parse()?) };
        Ok(Exclusion { kind, pattern: pattern.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::StateKind::{Acl, Group, Records, Topic, TopicSetting};
    use super::*;

    #[test]
    fn an_exclusion_covers_only_what_it_names() {
        for (text, kind, name, part, covers) in [
            ("logs-*", Records, "logs-1", "0", true),
            ("logs-*", Group, "logs-1", "", false),
            ("records:logs", Topic, "logs", "", false),
            ("records:*1", Records, "logs", "1", false),
            ("topic-setting:*/flush.ms", TopicSetting, "logs", "flush.ms", true),
            ("topic-setting:*/flush.ms", TopicSetting, "logs", "retention.ms", false),
            ("acl:User:ann", Acl, "User:ann", "logs", true),
            ("*:*", Group, "billing", "", true),
        ] {
            assert_eq!(text.parse::<Exclusion>().unwrap().covers(kind, name, part), covers, "{text}");
        }
        assert!("User:ann".parse::<Exclusion>().is_err());
        assert!(StateKind::ALL.iter().all(|(kind, word)| kind.to_string() == *word));
    }
}
