//! Authorizer configuration: whether ACLs are enforced, and which users bypass them.

use std::sync::Arc;

use super::setting::FileReader;
use super::{ConfigError, ListenerConfig, Lookup, RegistryConfig};

/// The only supported value of `authorizer.class.name`.
pub(super) const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The settings of the authorizer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerConfig {
    /// `super.users`: principals such as `User:alice` that bypass ACLs. Separated by semicolons, because names may
    /// contain commas.
    pub super_users: Vec<Arc<str>>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_if_no_acl: bool,
    /// `early.start.listeners`: controller listeners that accept connections before the ACLs are loaded. Empty means
    /// all.
    pub early_listeners: Vec<Arc<str>>,
    /// `chronik.registry.topic`, if the node has a registry.
    pub schemas_topic: Option<Arc<str>>,
    /// Whether `chronik.registry.forward.urls` points to another schema registry, which may still be writing
    /// `schemas_topic`.
    pub has_other_registry: bool,
}

impl AuthorizerConfig {
    /// Reads the settings from the static configuration. Returns `None` if `authorizer.class.name` is not set.
    pub(super) fn resolve(file: &dyn Lookup) -> Result<Option<AuthorizerConfig>, ConfigError> {
        const SUPER_USERS: &str = "super.users";
        const EARLY: &str = "early.start.listeners";
        let read = FileReader(file);
        let Some(class) = read.some_text("authorizer.class.name")? else { return Ok(None) };
        if &*class != STANDARD_AUTHORIZER {
            return Err(ConfigError::Invalid {
                name: "authorizer.class.name".to_owned(),
                value: class.to_string(),
                reason: format!(
                    "Java classes are not loaded; the one authorizer here is {STANDARD_AUTHORIZER}"
                ),
            });
        }
        let text = read.some_text(SUPER_USERS)?.unwrap_or_default();
        let users = text.split(';').map(str::trim).filter(|user| !user.is_empty());
        let super_users: Vec<Arc<str>> = users.map(Arc::from).collect();
        if let Some(user) = super_users.iter().find(|user| !user.contains(':')) {
            return Err(ConfigError::Invalid {
                name: SUPER_USERS.to_owned(),
                value: text.to_string(),
                reason: format!("{user} names no principal: it is written type:name, as User:alice"),
            });
        }
        let allow_if_no_acl = read.flag("allow.everyone.if.no.acl.found")?;
        let early_listeners = read.list(EARLY)?;
        for name in &early_listeners {
            let known = ListenerConfig::of_file(file)?;
            let mut names =
                known.broker.iter().map(|endpoint| &endpoint.listener).chain(&known.controller_names);
            if !names.any(|known| known.eq_ignore_ascii_case(name)) {
                let reason = format!("there is no listener {name} in listeners or controller.listener.names");
                return Err(ConfigError::Invalid {
                    name: EARLY.to_owned(),
                    value: early_listeners.join(","),
                    reason,
                });
            }
        }
        Ok(Some(AuthorizerConfig {
            super_users,
            allow_if_no_acl,
            early_listeners,
            schemas_topic: RegistryConfig::topic_in(file).map(Arc::from),
            has_other_registry: RegistryConfig::resolve(file)?
                .is_some_and(|registry| !registry.forward_urls.is_empty()),
        }))
    }

    /// Whether this controller listener accepts connections before the ACLs are loaded.
    pub fn starts_early(&self, listener: &str) -> bool {
        self.early_listeners.is_empty()
            || self.early_listeners.iter().any(|name| name.eq_ignore_ascii_case(listener))
    }
}

#[cfg(test)]
mod tests {

    use chronik_types::SortedMap;

    use super::*;

    fn resolve(file: &[(&str, &str)]) -> Result<Option<AuthorizerConfig>, ConfigError> {
        AuthorizerConfig::resolve(&file.iter().copied().collect::<SortedMap<&str, &str>>())
    }

    #[test]
    fn super_users_are_separated_by_semicolons() {
        let class = ("authorizer.class.name", STANDARD_AUTHORIZER);
        let config = resolve(&[class, ("super.users", "User:CN=a,O=b; User:bob;")]).unwrap().unwrap();
        assert_eq!(config.super_users, ["User:CN=a,O=b".into(), "User:bob".into()]);
        assert!(!config.allow_if_no_acl);
        let open = resolve(&[class, ("allow.everyone.if.no.acl.found", "true")]).unwrap().unwrap();
        assert!(open.allow_if_no_acl);
        assert!(
            resolve(&[class, ("super.users", "bob")])
                .unwrap_err()
                .to_string()
                .contains("bob names no principal")
        );
    }

    #[test]
    fn without_an_authorizer_nothing_is_checked_and_another_is_refused() {
        assert_eq!(resolve(&[("super.users", "User:a")]), Ok(None));
        let fault = resolve(&[("authorizer.class.name", "com.acme.Mine")]).unwrap_err().to_string();
        assert!(fault.contains("StandardAuthorizer"), "{fault}");
    }
}
