//! The name of a Kerberos principal, such as `kafka/broker1.example.com@EXAMPLE.COM`.

use std::fmt::{self, Write};

/// The first component of the name of a ticket-granting service.
const KRBTGT: &str = "krbtgt";

/// A principal's components and realm. The name type is only a hint (RFC 4120, 6.2), and is not kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub components: Vec<String>,
    pub realm: String,
}

impl Name {
    /// Parses a name, in which a backslash escapes the next character.
    ///
    /// # Errors
    /// The name has no realm, and there is no default.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<Name, String> {
        let mut components = Vec::new();
        let mut part = String::new();
        let mut letters = text.chars();
        let mut realm = default_realm;
        while let Some(letter) = letters.next() {
            match letter {
                '\\' => part.extend(letters.next()),
                '/' => components.push(std::mem::take(&mut part)),
                '@' => {
                    realm = Some(letters.as_str());
                    break;
                }
                _ => part.push(letter),
            }
        }
        components.push(part);
        let realm =
            realm.ok_or_else(|| format!("{text} has no realm, and krb5.conf has no default_realm"))?;
        Ok(Name { components, realm: realm.to_owned() })
    }

    /// The name of the service in realm `issuer` whose tickets the KDCs of `realm` accept.
    pub(super) fn ticket_granting(realm: &str, issuer: &str) -> Name {
        Name { components: vec![KRBTGT.to_owned(), realm.to_owned()], realm: issuer.to_owned() }
    }

    /// If this is a ticket-granting service, returns the realm whose KDCs accept its tickets.
    pub(super) fn granted_realm(&self) -> Option<&str> {
        match &self.components[..] {
            [first, realm] if first == KRBTGT => Some(realm),
            _ => None,
        }
    }

    /// Compares without regard to case, as Active Directory does.
    pub(super) fn is_like(&self, other: &Name) -> bool {
        self.to_string().to_lowercase() == other.to_string().to_lowercase()
    }

    /// The first component: the user or the service.
    pub fn primary(&self) -> &str {
        self.components.first().map_or("", String::as_str)
    }
}

/// Escapes separators and control characters, since names from the network end up in logs.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separators = (0..self.components.len()).map(|at| if at == 0 { "" } else { "/" });
        for (separator, part) in separators.zip(&self.components).chain([("@", &self.realm)]) {
            f.write_str(separator)?;
            for letter in part.chars() {
                match letter {
                    '/' | '@' | '\\' => write!(f, "\\{letter}")?,
                    _ if letter.is_control() => write!(f, "{}", letter.escape_default())?,
                    _ => f.write_char(letter)?,
                }
            }
        }
        Ok(())
    }
}
