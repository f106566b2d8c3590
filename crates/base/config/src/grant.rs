//! Grants: in whose name the brokers copy records because a setting says so.
//!
//! A grant is stored among the settings of its topic or group, in the same batch as the setting that it is for. Clients
//! can neither see nor set it.

use std::fmt;
use std::net::IpAddr;

const VERSION: &str = "1";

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

    /// Returns the key whose setter becomes the owner.
    pub fn setting(self) -> &'static str {
        match self {
            GrantKind::Schedule => crate::Schedule::TARGET,
            GrantKind::Table => crate::TableMode::KEY,
            GrantKind::DeadLetters => crate::shares::DEAD_LETTER_TOPIC,
        }
    }
}

/// The owner of a schedule, of a table, or of a group's dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant<'a> {
    /// Such as `User:alice`.
    pub principal: &'a str,
    /// Where the owner's request came from, for ACLs that name hosts.
    pub address: IpAddr,
    /// False if the owner created the topic with the setting and without Read, which Create allows.
    pub needs_read: bool,
}

impl<'a> Grant<'a> {
    /// Whether a key holds a grant.
    pub fn is_key(key: &str) -> bool {
        key.starts_with("chronik.grant.")
    }

    /// Parses what `Display` writes. Returns `None` for another version.
    pub fn parse(text: &'a str) -> Option<Grant<'a>> {
        let mut fields = text.strip_suffix(';')?.splitn(4, ';');
        fields.next().filter(|version| *version == VERSION)?;
        let needs_read = fields.next()?.parse().ok()?;
        let address = fields.next()?.parse().ok()?;
        Some(Grant { principal: fields.next()?, address, needs_read })
    }
}

impl fmt::Display for Grant<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION};{};{};{};", self.needs_read, self.address, self.principal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_keeps_any_principal_and_has_a_version() {
        let grant = Grant { principal: "User:CN=a; b ", address: "::1".parse().unwrap(), needs_read: true };
        assert_eq!(Grant::parse(grant.to_string().trim()), Some(grant));
        assert_eq!(Grant::parse("2;true;::1;User:a;"), None);
    }
}
