//! Admits connections to a listener. Performs the TLS handshake, if any, and determines how the client is identified:
//! by its certificate, by a subsequent SASL login, or as anonymous.

use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use chronik_broker::{Identification, LOGIN_MAX};
use chronik_config::{Endpoint, ListenerSecurity, SecurityConfig, SecurityProtocol};
use chronik_net::material::Material;
use chronik_net::stores::Stores;
use chronik_net::transport::Tls;
use chronik_security::Principal;
use chronik_security::tls::{Certificate, MappingRules, Reason, Refusal};
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::net::TcpStream;

/// A connection that was admitted, with the way its client is identified.
pub(crate) enum Admitted {
    /// A plaintext connection.
    Plain(TcpStream, Identification),
    /// A TLS connection whose handshake is complete.
    Tls(Box<Tls>, Identification),
}

/// A listener's security protocol, TLS keys and principal mapping rules.
pub(crate) struct Guard {
    protocol: SecurityProtocol,
    material: Material<ServerConfig>,
    /// The most recently used `ssl.principal.mapping.rules`, as text and parsed.
    rules: Mutex<Option<(Arc<str>, Arc<MappingRules>)>>,
}

impl Guard {
    /// Creates the guard and loads the listener's keys, if it has TLS.
    ///
    /// # Errors
    /// The key or trust store is unusable.
    pub(crate) fn new(endpoint: &Endpoint, security: &SecurityConfig) -> Result<Guard> {
        let material = Material::new(&endpoint.listener, security.is_between_nodes(&endpoint.listener));
        if let Some(own) = security.listener(&endpoint.listener).filter(|own| own.protocol.has_tls()) {
            material.current(&own.tls)?;
        }
        Ok(Guard { protocol: endpoint.protocol, material, rules: Mutex::default() })
    }

    /// Returns the stores that a new connection would use, if the listener has TLS.
    pub(crate) fn stores(&self, security: &ListenerSecurity) -> Option<Arc<Stores>> {
        // Refresh the stores first. They are reloaded lazily, and no client may have connected since the last change.
        drop(self.protocol.has_tls().then(|| self.material.current(&security.tls)));
        self.material.stores()
    }

    /// Admits a new connection. `security` is the listener's current configuration.
    ///
    /// # Errors
    /// The TLS handshake failed, no mapping rule applies to the certificate, or the listener was removed.
    pub(crate) async fn admit(
        &self,
        stream: TcpStream,
        security: Option<&Arc<ListenerSecurity>>,
    ) -> Result<Admitted> {
        let security = security.filter(|security| security.protocol == self.protocol);
        let security = security.context("the listener was removed")?;
        let has_sasl = self.protocol.has_sasl();
        let identify = |principal| {
            if has_sasl { Identification::Sasl } else { Identification::Known(Arc::new(principal)) }
        };
        if !self.protocol.has_tls() {
            return Ok(Admitted::Plain(stream, identify(Principal::anonymous())));
        }
        let config = self.material.current(&security.tls)?;
        let handshake_result = tokio::time::timeout(LOGIN_MAX, Tls::accept(stream, config)).await;
        let tls = handshake_result.context("the handshake timed out")?;
        let tls = tls.map_err(|error| {
            error.downcast::<Refusal>().map_or_else(anyhow::Error::new, anyhow::Error::new)
        })?;
        let principal = match tls.certificate().and_then(Certificate::read) {
            Some(certificate) if !has_sasl => {
                let subject = certificate.name();
                let short = self.rules(&security.tls.mapping_rules)?.apply(&subject);
                Principal::user(&short.ok_or(Refusal { subject, reason: Reason::NoMappingRule })?)
            }
            _ => Principal::anonymous(),
        };
        Ok(Admitted::Tls(Box::new(tls), identify(principal)))
    }

    fn rules(&self, text: &Arc<str>) -> Result<Arc<MappingRules>> {
        let mut last = self.rules.lock();
        if let Some((_, rules)) = last.as_ref().filter(|(known, _)| known == text) {
            return Ok(Arc::clone(rules));
        }
        let rules =
            MappingRules::parse(text).map_err(|error| anyhow!("ssl.principal.mapping.rules: {error}"))?;
        Ok(Arc::clone(&last.insert((Arc::clone(text), Arc::new(rules))).1))
    }
}
