//! Chooses the broker listener through which the console serves its visitors. The console must never be an easier way
//! in than the client listeners:
//!
//! - It is open without a login only if no listener of the broker authenticates its clients.
//! - It cannot check client certificates, so it never uses a listener that requires one. If such a listener exists, the
//!   console needs a SASL listener. The inter-broker listener does not count, because it may be on a private network.
//! - With OpenID Connect, it prefers a listener that accepts the tokens of a provider.
//!
//! The choice is made for each request, since `ssl.client.auth` can change while the node runs.

use chronik_config::Endpoint;

use crate::node::LocalNode;
use crate::openid;

/// How the console's requests enter the node, and whether visitors must log in.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AccessMode {
    /// Through this listener, without a login.
    Open(Endpoint),
    /// Visitors log in with the credentials of a client of this listener.
    Login(Endpoint),
    /// The console is unavailable, for this reason.
    Closed(&'static str),
}

impl AccessMode {
    /// Chooses the access mode from the node's current configuration.
    pub(crate) fn of(node: &dyn LocalNode) -> AccessMode {
        let listeners = &node.options().listeners;
        let config = node.config();
        let advertised = |bound: &Endpoint| {
            let mut all = listeners.advertised_broker.iter();
            all.find(|advertised| advertised.listener == bound.listener).unwrap_or(bound).clone()
        };
        let mut all: Vec<_> = listeners.broker.iter().map(advertised).collect();
        if node.options().console_client_id.is_some() {
            let has_provider = |at: &Endpoint| {
                config.security.listener(&at.listener).is_some_and(|its| openid::issuer(its).is_some())
            };
            all.sort_by_key(|listener| !has_provider(listener));
        }
        AccessMode::choose(all, &listeners.inter_broker, |listener| {
            config.security.requires_certificate(listener)
        })
    }

    fn choose(
        mut listeners: Vec<Endpoint>,
        inter_broker: &str,
        needs_certificate: impl Fn(&Endpoint) -> bool,
    ) -> AccessMode {
        let is_inter_broker = |listener: &Endpoint| *listener.listener == *inter_broker;
        listeners.sort_by_key(is_inter_broker);
        let uses_certificates = listeners.iter().any(&needs_certificate);
        let takes_passwords = |listener: &&Endpoint| {
            listener.protocol.has_sasl()
                && !needs_certificate(listener)
                && !(uses_certificates && is_inter_broker(listener))
        };
        if let Some(listener) = listeners.iter().find(takes_passwords) {
            return AccessMode::Login(listener.clone());
        }
        match listeners.first() {
            None => AccessMode::Closed("This node is only a controller: use the console of a broker"),
            Some(_) if uses_certificates => AccessMode::Closed(
                "Clients of this node need certificates, which the console cannot check. It needs a SASL listener \
                 that does not require certificates and is not the inter-broker listener",
            ),
            Some(listener) => AccessMode::Open(listener.clone()),
        }
    }

    /// Returns the listener, or `None` if the console is closed.
    pub(crate) fn listener(&self) -> Option<&Endpoint> {
        match self {
            AccessMode::Open(listener) | AccessMode::Login(listener) => Some(listener),
            AccessMode::Closed(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_config::SecurityProtocol::{self, Plaintext, SaslPlaintext, SaslSsl, Ssl};

    use super::*;

    /// `BROKERS` is the inter-broker listener, and `MTLS` requires certificates.
    fn entrance(listeners: &[(&str, SecurityProtocol)]) -> String {
        let endpoint = |&(name, protocol): &(&str, _)| Endpoint {
            listener: name.into(),
            protocol,
            host: "h".into(),
            port: 1,
        };
        let listeners = listeners.iter().map(endpoint).collect();
        match AccessMode::choose(listeners, "BROKERS", |listener| &*listener.listener == "MTLS") {
            AccessMode::Open(at) => format!("open {}", at.listener),
            AccessMode::Login(at) => format!("login {}", at.listener),
            AccessMode::Closed(_) => "closed".to_owned(),
        }
    }

    #[test]
    fn the_console_is_no_easier_way_in_than_the_clients_listener() {
        assert_eq!(entrance(&[("BROKERS", Plaintext), ("CLIENTS", Ssl)]), "open CLIENTS");
        assert_eq!(entrance(&[("BROKERS", SaslSsl)]), "login BROKERS");
        assert_eq!(entrance(&[("BROKERS", SaslPlaintext), ("CLIENTS", SaslSsl)]), "login CLIENTS");
        assert_eq!(entrance(&[("BROKERS", Plaintext), ("MTLS", Ssl), ("USERS", SaslSsl)]), "login USERS");
        assert_eq!(entrance(&[("BROKERS", Plaintext), ("MTLS", Ssl)]), "closed");
        assert_eq!(entrance(&[("BROKERS", SaslPlaintext), ("MTLS", Ssl)]), "closed");
        assert_eq!(entrance(&[("BROKERS", Plaintext), ("LOCAL", Plaintext), ("MTLS", Ssl)]), "closed");
        assert_eq!(entrance(&[("BROKERS", Plaintext), ("MTLS", SaslSsl)]), "closed");
    }
}
