//! Grants. For schedules, tables and dead-letter queues, the brokers copy records on behalf of the principal who
//! enabled the feature (the owner). A grant stores that principal.
//!
//! A grant is stored among the settings of its topic or group, in the same batch as the setting that it is for. Clients
//! can neither see nor set it.

use std::net::IpAddr;

use crate::stored::{Fields, Stored};

/// What a grant is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantKind {
    Schedule,
    Table,
    DeadLetters,
}

impl GrantKind {
    /// Returns the kind that is stored under a key.
    pub fn of_key(key: &str) -> Option<GrantKind> {
        [GrantKind::Schedule, GrantKind::Table, GrantKind::DeadLetters]
            .into_iter()
            .find(|kind| kind.key() == key)
    }

    /// Returns the key under which the grant is stored.
    pub fn key(self) -> &'static str {
        match self {
            GrantKind::Schedule => "chronik.grant.schedule",
            GrantKind::Table => "chronik.grant.table",
            GrantKind::DeadLetters => "chronik.grant.dead.letters",
        }
    }

    /// Returns the key that enables the feature. The principal who sets it becomes the owner.
    pub fn setting(self) -> &'static str {
        match self {
            GrantKind::Schedule => crate::Schedule::TARGET,
            GrantKind::Table => crate::TableMode::KEY,
            GrantKind::DeadLetters => crate::shares::DEAD_LETTER_TOPIC,
        }
    }
}

/// The owner of a schedule, of a table, or of a group's dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Such as `User:alice`.
    pub principal: String,
    /// The address from which the owner's request came, for ACLs that are restricted to a host.
    pub address: IpAddr,
    /// Whether the owner needs the Read permission on the topic. False if the owner had only Create, and gave the
    /// setting when creating the topic.
    pub needs_read: bool,
}

impl Grant {
    /// Whether a key holds a grant.
    pub fn is_key(key: &str) -> bool {
        key.starts_with(Self::KEY)
    }
}

impl Stored for Grant {
    /// The common prefix of the keys. [`GrantKind::key`] returns the full key.
    const KEY: &str = "chronik.grant.";
    const VERSION: u16 = 1;

    fn write(&self, fields: &mut Fields<'_>) {
        fields.add("principal", [&self.principal]);
        fields.add("address", [self.address]);
        fields.add("needs_read", [self.needs_read]);
    }

    fn read(fields: &Fields<'_>) -> Option<Self> {
        Some(Grant {
            principal: fields.one("principal")?,
            address: fields.one("address")?,
            needs_read: fields.one("needs_read")?,
        })
    }

    /// Reads the earlier encoding, `1;NEEDS_READ;ADDRESS;PRINCIPAL;`.
    fn read_earlier(value: &str) -> Option<Self> {
        let mut fields = value.strip_prefix("1;")?.strip_suffix(';')?.splitn(3, ';');
        let needs_read = fields.next()?.parse().ok()?;
        let address = fields.next()?.parse().ok()?;
        Some(Grant { principal: fields.next()?.to_owned(), address, needs_read })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(principal: &str) -> Grant {
        Grant { principal: principal.to_owned(), address: "::1".parse().unwrap(), needs_read: true }
    }

    #[test]
    fn a_grant_has_a_version() {
        let value = "version=1&principal=User%3Aa&address=%3A%3A1&needs_read=true";
        assert_eq!(grant("User:a").encode(), value);
        assert_eq!(Grant::decode(&value.replace("version=1", "version=2")), None);
    }

    #[test]
    fn both_forms_keep_any_principal() {
        for principal in ["User:CN=a; b ", &format!("User:a&{}&", grant("User:b").encode())] {
            for value in [grant(principal).encode(), format!("1;true;::1;{principal};")] {
                assert_eq!(Grant::decode(value.trim()), Some(grant(principal)), "{value}");
            }
        }
    }
}
