//! The options of Java's `Krb5LoginModule` in a JAAS entry: the process's principal, and where its keys or tickets are.

use chronik_config::{SaslConfig, Secret};

use super::Krb5Conf;
use crate::sasl::{JaasEntry, Mechanism};

/// The Kerberos options of a JAAS entry. It has at least one of a keytab, a ticket cache and a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Krb5Entry {
    /// The option `principal`. It may be missing only if a ticket cache is used.
    pub principal: Option<String>,
    /// The path in `keyTab`, if `useKeyTab` is set.
    pub keytab: Option<String>,
    /// `useTicketCache`.
    pub uses_cache: bool,
    /// `ticketCache`.
    pub cache: Option<String>,
    /// The option [`Krb5Entry::PASSWORD`].
    pub password: Option<Secret>,
    /// `serviceName` or `sasl.kerberos.service.name`: the first component of the principals of nodes.
    pub service: Option<String>,
}

impl Krb5Entry {
    /// The option in which the console passes the password of a user who logs in. Java has no such option, and prompts
    /// instead.
    pub const PASSWORD: &str = "kerberosPassword";

    /// Reads the entry of the mechanism GSSAPI.
    ///
    /// # Errors
    /// The entry is missing or malformed, lacks credentials or their principal, or has a `serviceName` that differs
    /// from `sasl.kerberos.service.name`.
    pub fn of(sasl: &SaslConfig, krb5: &Krb5Conf) -> Result<Krb5Entry, String> {
        let text =
            sasl.jaas.get(Mechanism::Gssapi.name()).ok_or("there is no sasl.jaas.config for GSSAPI")?;
        let entry = JaasEntry::parse(text.reveal()).map_err(|error| error.to_string())?;
        let is_set = |name| entry.option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let keytab = is_set("useKeyTab").then(|| {
            let place = entry.option("keyTab").or_else(|| krb5.setting("default_keytab_name"));
            let place = place.ok_or("the JAAS entry for GSSAPI has useKeyTab=true, but no keyTab")?;
            let path =
                ["file://", "file:", "FILE:", "WRFILE:"].iter().find_map(|kind| place.strip_prefix(kind));
            Ok::<_, &str>(path.unwrap_or(place).to_owned())
        });
        let service = match (entry.option("serviceName"), sasl.kerberos.service_name.as_deref()) {
            (Some(option), Some(key)) if option != key => {
                return Err(format!(
                    "serviceName={option} in the JAAS entry and sasl.kerberos.service.name={key} differ"
                ));
            }
            (option, key) => option.or(key).map(str::to_owned),
        };
        let own = Krb5Entry {
            principal: entry.option("principal").map(str::to_owned),
            keytab: keytab.transpose()?,
            uses_cache: is_set("useTicketCache"),
            cache: entry.option("ticketCache").map(str::to_owned),
            password: entry.option(Krb5Entry::PASSWORD).map(Secret::new),
            service,
        };
        let has_key = own.keytab.is_some() || own.password.is_some();
        match (has_key, &own.principal) {
            (false, _) if !own.uses_cache => {
                Err("the JAAS entry for GSSAPI has neither useKeyTab=true nor useTicketCache=true".to_owned())
            }
            (true, None) => Err("the JAAS entry for GSSAPI has no principal".to_owned()),
            _ => Ok(own),
        }
    }

    /// Returns the principal and the path of the keytab with which a listener accepts tickets.
    ///
    /// # Errors
    /// The entry names no keytab.
    pub fn of_service(&self) -> Result<(&str, &str), String> {
        let both = self.principal.as_deref().zip(self.keytab.as_deref());
        both.ok_or_else(|| "the JAAS entry for GSSAPI has no useKeyTab=true".to_owned())
    }
}
