//! The typed TLS and SASL settings of each listener.
//!
//! `listener.name.outside.ssl.keystore.location` applies only to the listener OUTSIDE and overrides
//! `ssl.keystore.location`. Mechanism settings also carry the mechanism's name, as in
//! `listener.name.outside.plain.sasl.jaas.config` (KIP-103, KIP-226). As in Kafka, a node that connects to another
//! node's listener uses its own settings for that listener name. The settings are resolved again after a dynamic
//! change.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::{Endpoint, Layers, ListenerConfig, Lookup, Scope, SecurityProtocol, Value, find};

/// A sensitive string, which `Debug` output hides.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Wraps a sensitive string.
    pub fn new(text: impl Into<Arc<str>>) -> Secret {
        Secret(text.into())
    }

    /// Returns the secret in clear text.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The location of a key store or trust store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreSource {
    /// A file in any supported format.
    File {
        /// `ssl.keystore.location`, `ssl.truststore.location`.
        path: Arc<str>,
        /// The store's password.
        password: Option<Secret>,
    },
    /// In the configuration itself, as PEM.
    Inline {
        /// `ssl.keystore.key`; empty for a trust store.
        key: Secret,
        /// `ssl.keystore.certificate.chain`, `ssl.truststore.certificates`.
        certificates: Secret,
    },
}

/// `ssl.client.auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients need no certificate.
    None,
    /// Client certificates are optional.
    Requested,
    /// Clients without a certificate are rejected.
    Required,
}

/// `ssl.*` of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// This node's private key and certificate chain.
    pub keystore: Option<StoreSource>,
    /// `ssl.key.password`.
    pub key_password: Option<Secret>,
    /// The trusted certificates; `None` uses the system's trust store.
    pub truststore: Option<StoreSource>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`.
    pub protocols: Vec<Arc<str>>,
    /// `ssl.cipher.suites`; empty enables all.
    pub cipher_suites: Vec<Arc<str>>,
    /// Whether a server's certificate must name its host (`ssl.endpoint.identification.algorithm`).
    pub verifies_hostname: bool,
    /// `ssl.principal.mapping.rules`.
    pub mapping_rules: Arc<str>,
    /// `ssl.allow.dn.changes`: whether a reloaded certificate may have a different distinguished name.
    pub allows_dn_changes: bool,
    /// `ssl.allow.san.changes`: whether a reloaded certificate may have different subject alternative names.
    pub may_change_alternative_names: bool,
    /// `chronik.ssl.allow.weak.certificates`: whether peers may use SHA-1 signatures and RSA keys as short as 1024
    /// bits.
    pub allows_weak: bool,
}

/// `sasl.oauthbearer.*`: how bearer tokens are validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerConfig {
    /// `sasl.oauthbearer.jwks.endpoint.url`: the URL of the identity provider's signing keys (JWKS).
    pub keys_url: Option<Arc<str>>,
    /// The mechanism's `sasl.jaas.config`. Its `ssl.*` options configure the connection to the identity provider.
    pub jaas: Option<Secret>,
    /// How often the JWKS is refreshed.
    pub refresh_ms: u64,
    /// The initial backoff after a failed JWKS fetch.
    pub retry_ms: u64,
    /// The maximum backoff after a failed JWKS fetch.
    pub retry_ms_max: u64,
    /// The required issuer of tokens.
    pub issuer: Option<Arc<str>>,
    /// A token's audience must include one of these.
    pub audiences: Vec<Arc<str>>,
    /// `sasl.oauthbearer.allow.unverified.issuer`: without `issuer`, signed tokens of any issuer are accepted.
    pub allows_any_issuer: bool,
    /// `sasl.oauthbearer.allow.unverified.audience`: if `audiences` is empty, accept signed tokens for any audience.
    pub allows_any_audience: bool,
    /// Whether the settings name one of Kafka's validator classes that verify signatures.
    pub requires_signature: bool,
    /// The tolerated clock skew.
    pub clock_skew_ms: i64,
    /// The claim that holds the token's subject.
    pub subject_claim: Arc<str>,
}

/// How a node or a CLI command obtains the token for its own OAUTHBEARER login (KIP-768).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnTokenConfig {
    /// `sasl.oauthbearer.token.endpoint.url`; with `None`, an unsecured token is created locally.
    pub url: Option<Arc<str>>,
    /// `sasl.oauthbearer.client.credentials.client.id`.
    pub client_id: Option<Arc<str>>,
    /// `sasl.oauthbearer.client.credentials.client.secret`.
    pub client_secret: Option<Secret>,
    /// `sasl.oauthbearer.header.urlencode`, which only clients have: whether id and secret are URL-encoded.
    pub encodes_credentials: bool,
    /// `sasl.oauthbearer.scope`.
    pub scope: Option<Arc<str>>,
    /// `sasl.login.connect.timeout.ms`.
    pub connect_timeout_ms: Option<u64>,
    /// `sasl.login.read.timeout.ms`.
    pub read_timeout_ms: Option<u64>,
    /// `sasl.login.retry.backoff.ms`.
    pub retry_ms: u64,
    /// `sasl.login.retry.backoff.max.ms`.
    pub retry_ms_max: u64,
    /// `sasl.login.refresh.window.factor`, in thousandths.
    pub window_permille: u64,
    /// `sasl.login.refresh.window.jitter`, in thousandths.
    pub jitter_permille: u64,
    /// `sasl.login.refresh.min.period.seconds`, in milliseconds.
    pub period_ms_min: u64,
    /// `sasl.login.refresh.buffer.seconds`, in milliseconds.
    pub buffer_ms: u64,
}

/// `sasl.kerberos.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    /// `sasl.kerberos.service.name`.
    pub service_name: Option<Arc<str>>,
    /// `sasl.kerberos.principal.to.local.rules`.
    pub rules: Vec<Arc<str>>,
    /// `sasl.kerberos.ticket.renew.window.factor`, in thousandths.
    pub window_permille: u64,
    /// `sasl.kerberos.ticket.renew.jitter`, in thousandths.
    pub jitter_permille: u64,
    /// `sasl.kerberos.min.time.before.relogin`.
    pub relogin_ms_min: u64,
}

/// `sasl.*` of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslConfig {
    /// `sasl.enabled.mechanisms`, in upper case.
    pub mechanisms: Vec<Arc<str>>,
    /// `sasl.jaas.config` of each mechanism that has one.
    pub jaas: BTreeMap<Arc<str>, Secret>,
    /// The mechanism that this node uses itself when it connects to such a listener.
    pub own_mechanism: Arc<str>,
    /// `connections.max.reauth.ms` by mechanism. Sessions of a mechanism without an entry never expire.
    pub session_ms_max: BTreeMap<Arc<str>, u64>,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay_ms: u64,
    /// `sasl.server.max.receive.size`.
    pub message_bytes_max: u32,
    /// How OAUTHBEARER tokens are validated.
    pub bearer: BearerConfig,
    /// How this process obtains its own token, if `own_mechanism` is OAUTHBEARER.
    pub own_token: OwnTokenConfig,
    /// The settings of GSSAPI.
    pub kerberos: KerberosConfig,
}

/// `delegation.token.*`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenConfig {
    /// The key that signs delegation tokens; `None` disables them.
    pub secret: Option<Secret>,
    /// The maximum lifetime of a token, including renewals.
    pub lifetime_ms: i64,
    /// How long a token is valid without being renewed.
    pub renewal_ms: i64,
}

/// The security settings of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerSecurity {
    pub protocol: SecurityProtocol,
    /// Applies if the protocol uses TLS.
    pub tls: TlsConfig,
    /// Applies if the protocol uses SASL.
    pub sasl: SaslConfig,
}

impl SecurityProtocol {
    /// Whether the protocol uses TLS.
    pub fn has_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    /// Whether the protocol authenticates clients with SASL.
    pub fn has_sasl(self) -> bool {
        matches!(self, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }
}

/// The security settings of a node's own listeners and of the listeners it connects to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityConfig {
    listeners: BTreeMap<Arc<str>, Arc<ListenerSecurity>>,
    broker_endpoints: Vec<Endpoint>,
    inter_broker: Arc<str>,
    controller: Arc<str>,
    /// Delegation tokens.
    pub tokens: Arc<TokenConfig>,
}

impl SecurityConfig {
    /// Resolves the effective settings. If the dynamic listener configuration is invalid, the static one stays in
    /// effect.
    pub fn resolve(layers: &Layers<'_>) -> SecurityConfig {
        let known = ListenerConfig::in_force(layers).or_else(|_| ListenerConfig::of_file(layers.file));
        let Ok(known) = known else { return SecurityConfig::default() };
        let mut protocols: BTreeMap<Arc<str>, (SecurityProtocol, bool)> = BTreeMap::new();
        let controller = Arc::clone(&known.controller_names[0]);
        protocols.insert(Arc::clone(&known.inter_broker), (known.inter_broker_protocol, false));
        protocols.insert(Arc::clone(&controller), (known.controller_protocol, true));
        for (endpoints, is_controller_listener) in [(&known.broker, false), (&known.controller, true)] {
            for endpoint in endpoints {
                protocols.insert(Arc::clone(&endpoint.listener), (endpoint.protocol, is_controller_listener));
            }
        }
        let resolved = protocols.into_iter().map(|(name, (protocol, is_controller_listener))| {
            let security = ListenerSecurity::resolve(layers, &name, protocol, is_controller_listener);
            (name, Arc::new(security))
        });
        let reader = Reader { layers, prefixes: Vec::new() };
        let ms = |name: &str| i64::try_from(reader.number(name)).unwrap_or(i64::MAX);
        let tokens = TokenConfig {
            secret: reader.secret("delegation.token.secret.key"),
            lifetime_ms: ms("delegation.token.max.lifetime.ms"),
            renewal_ms: ms("delegation.token.expiry.time.ms"),
        };
        let (listeners, tokens) = (resolved.collect(), Arc::new(tokens));
        SecurityConfig {
            listeners,
            broker_endpoints: known.broker,
            inter_broker: known.inter_broker,
            controller,
            tokens,
        }
    }

    /// Returns the settings of the listener `name`.
    pub fn listener(&self, name: &str) -> Option<&Arc<ListenerSecurity>> {
        self.listeners.get(name)
    }

    /// Whether clients of the listener must present a certificate.
    pub fn requires_certificate(&self, endpoint: &Endpoint) -> bool {
        let security = self.listener(&endpoint.listener);
        endpoint.protocol.has_tls()
            && security.is_none_or(|security| security.tls.client_auth == ClientAuth::Required)
    }

    /// Returns the endpoints that the broker should listen on.
    pub fn broker_endpoints(&self) -> &[Endpoint] {
        &self.broker_endpoints
    }

    /// Reverts a listener's SASL settings to those in `before`. Removes the listener if it did not use SASL in
    /// `before`.
    pub fn revert_sasl(&mut self, name: &str, before: &SecurityConfig) {
        match (self.listeners.get_mut(name), before.listener(name).filter(|old| old.protocol.has_sasl())) {
            (Some(new), Some(old)) => Arc::make_mut(new).sasl = old.sasl.clone(),
            _ => {
                self.listeners.remove(name);
                self.broker_endpoints.retain(|endpoint| *endpoint.listener != *name);
            }
        }
    }

    /// Returns the name and settings of every listener.
    pub fn listeners(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<ListenerSecurity>)> {
        self.listeners.iter()
    }

    /// Whether `name` is the inter-broker listener or the first controller listener.
    pub fn is_between_nodes(&self, name: &str) -> bool {
        *self.inter_broker == *name || *self.controller == *name
    }

    /// Returns the settings of the inter-broker listener.
    pub fn of_brokers(&self) -> Option<&Arc<ListenerSecurity>> {
        self.listener(&self.inter_broker)
    }

    /// Returns the settings of the listener that is used to connect to controllers.
    pub fn of_controllers(&self) -> Option<&Arc<ListenerSecurity>> {
        self.listener(&self.controller)
    }
}

/// Returns the pseudo key under which the static layer holds a section of the JAAS file. It is not in the key table, so
/// it can be neither set nor described.
pub fn jaas_section_key(section: &str) -> String {
    format!("jaas:{section}")
}

/// Returns `key` with the prefix of `listener`.
pub(super) fn of_listener(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_lowercase())
}

/// Reads keys for one listener, honoring its prefixed overrides.
struct Reader<'a> {
    layers: &'a Layers<'a>,
    /// The listener prefix, then the mechanism prefix if any. The later one takes precedence.
    prefixes: Vec<String>,
}

impl Reader<'_> {
    /// Returns a reader that also honors the overrides of `mechanism`.
    fn of_mechanism(&self, mechanism: &str) -> Reader<'_> {
        let own = self.prefixes.first().map(|listener| format!("{listener}{}.", mechanism.to_lowercase()));
        Reader { layers: self.layers, prefixes: self.prefixes.iter().cloned().chain(own).collect() }
    }

    /// Returns the value set under the most specific prefix, without any fallback.
    fn own(&self, name: &str) -> Option<Value> {
        self.layers.set(&format!("{}{name}", self.prefixes.last()?))
    }

    /// Returns the value under the most specific prefix, or else the unprefixed value or the default. `None` is Kafka's
    /// null.
    fn text(&self, name: &str) -> Option<Arc<str>> {
        let own = self.prefixes.iter().rev().find_map(|prefix| self.layers.set(&format!("{prefix}{name}")));
        let value = own.or_else(|| self.layers.set(name));
        let value = value.or_else(|| find(Scope::Broker, name)?.default_value())?;
        Some(value.to_string().into())
    }

    fn some(&self, name: &str) -> Option<Arc<str>> {
        self.text(name).filter(|text| !text.is_empty())
    }

    fn secret(&self, name: &str) -> Option<Secret> {
        self.some(name).map(Secret)
    }

    fn list(&self, name: &str) -> Vec<Arc<str>> {
        let text = self.text(name).unwrap_or_default();
        text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(Arc::from).collect()
    }

    fn is(&self, name: &str, word: &str) -> bool {
        self.text(name).is_some_and(|text| text.eq_ignore_ascii_case(word))
    }

    fn number(&self, name: &str) -> u64 {
        self.text(name).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    fn thousandfold(&self, name: &str) -> u64 {
        let number: f64 = self.text(name).and_then(|text| text.parse().ok()).unwrap_or(0.0);
        (number * 1000.0).round() as u64
    }

    fn source(&self, store: &str, key: Option<&str>, certificates: &str) -> Option<StoreSource> {
        let inline = key.map_or(Some(Secret(Arc::default())), |key| self.secret(key));
        if let Some(key) = inline
            && let Some(certificates) = self.secret(certificates)
        {
            return Some(StoreSource::Inline { key, certificates });
        }
        let path = self.some(&format!("{store}.location"))?;
        Some(StoreSource::File { path, password: self.secret(&format!("{store}.password")) })
    }

    fn tls(&self, client_auth: ClientAuth) -> TlsConfig {
        TlsConfig {
            keystore: self.source("ssl.keystore", Some("ssl.keystore.key"), "ssl.keystore.certificate.chain"),
            key_password: self.secret("ssl.key.password"),
            truststore: self.source("ssl.truststore", None, "ssl.truststore.certificates"),
            client_auth,
            protocols: self.list("ssl.enabled.protocols"),
            cipher_suites: self.list("ssl.cipher.suites"),
            verifies_hostname: self.some("ssl.endpoint.identification.algorithm").is_some(),
            mapping_rules: self.text("ssl.principal.mapping.rules").unwrap_or_default(),
            allows_dn_changes: self.is("ssl.allow.dn.changes", "true"),
            allows_weak: self.is("chronik.ssl.allow.weak.certificates", "true"),
            may_change_alternative_names: self.is("ssl.allow.san.changes", "true"),
        }
    }

    /// On SASL listeners the unprefixed `ssl.client.auth` is ignored: it must be set with the listener's prefix.
    fn client_auth(&self, protocol: SecurityProtocol) -> ClientAuth {
        const NAME: &str = "ssl.client.auth";
        let value =
            self.own(NAME).or_else(|| self.layers.set(NAME).filter(|_| protocol == SecurityProtocol::Ssl));
        match value.map(|value| value.to_string()).as_deref() {
            Some("required") => ClientAuth::Required,
            Some("requested") => ClientAuth::Requested,
            _ => ClientAuth::None,
        }
    }

    /// Returns the mechanism's `sasl.jaas.config`, falling back to the listener's section of the JAAS file, then to its
    /// `KafkaServer` section.
    fn jaas(&self) -> Option<Secret> {
        let listener = self.prefixes.first()?.strip_prefix("listener.name.")?;
        let section = |name: &str| self.layers.file.get(&jaas_section_key(name)).map(Secret::new);
        let own = self.own("sasl.jaas.config").map(|text| Secret::new(text.to_string()));
        own.or_else(|| section(&format!("{listener}KafkaServer"))).or_else(|| section("KafkaServer"))
    }

    fn sasl(&self, own_mechanism: Arc<str>) -> SaslConfig {
        let mechanisms: Vec<Arc<str>> =
            self.list("sasl.enabled.mechanisms").iter().map(|name| name.to_uppercase().into()).collect();
        let mut jaas = BTreeMap::new();
        let mut session_ms_max = BTreeMap::new();
        for mechanism in mechanisms.iter().chain([&own_mechanism]) {
            let reader = self.of_mechanism(mechanism);
            jaas.extend(reader.jaas().map(|text| (Arc::clone(mechanism), text)));
            let ms = reader.number("connections.max.reauth.ms");
            if ms > 0 {
                session_ms_max.insert(Arc::clone(mechanism), ms);
            }
        }
        let of_tokens = self.of_mechanism("OAUTHBEARER");
        SaslConfig {
            mechanisms,
            jaas,
            own_mechanism,
            session_ms_max,
            failure_delay_ms: self.number("connection.failed.authentication.delay.ms"),
            message_bytes_max: self.number("sasl.server.max.receive.size") as u32,
            bearer: of_tokens.bearer(),
            own_token: of_tokens.own_token(),
            kerberos: self.of_mechanism("GSSAPI").kerberos(),
        }
    }

    fn kerberos(&self) -> KerberosConfig {
        KerberosConfig {
            service_name: self.some("sasl.kerberos.service.name"),
            rules: self.list("sasl.kerberos.principal.to.local.rules"),
            window_permille: self.thousandfold("sasl.kerberos.ticket.renew.window.factor"),
            jitter_permille: self.thousandfold("sasl.kerberos.ticket.renew.jitter"),
            relogin_ms_min: self.number("sasl.kerberos.min.time.before.relogin"),
        }
    }

    fn bearer(&self) -> BearerConfig {
        let skew_seconds = self.number("sasl.oauthbearer.clock.skew.seconds");
        let names_class = |key, class| self.text(key).is_some_and(|name| name.ends_with(class));
        BearerConfig {
            keys_url: self.some("sasl.oauthbearer.jwks.endpoint.url"),
            jaas: self.jaas(),
            allows_any_issuer: self.is("sasl.oauthbearer.allow.unverified.issuer", "true"),
            allows_any_audience: self.is("sasl.oauthbearer.allow.unverified.audience", "true"),
            requires_signature: names_class(
                "sasl.server.callback.handler.class",
                ".OAuthBearerValidatorCallbackHandler",
            ) || names_class(
                "sasl.oauthbearer.jwt.validator.class",
                ".BrokerJwtValidator",
            ),
            refresh_ms: self.number("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
            retry_ms: self.number("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
            retry_ms_max: self.number("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
            issuer: self.some("sasl.oauthbearer.expected.issuer"),
            audiences: self.list("sasl.oauthbearer.expected.audience"),
            clock_skew_ms: i64::try_from(skew_seconds).unwrap_or(0).saturating_mul(1000),
            subject_claim: self.text("sasl.oauthbearer.sub.claim.name").unwrap_or_default(),
        }
    }

    fn own_token(&self) -> OwnTokenConfig {
        let limit = |name: &str| Some(self.number(name)).filter(|ms| *ms > 0);
        let encodes = self.layers.file.get("sasl.oauthbearer.header.urlencode");
        OwnTokenConfig {
            url: self.some("sasl.oauthbearer.token.endpoint.url"),
            client_id: self.some("sasl.oauthbearer.client.credentials.client.id"),
            client_secret: self.secret("sasl.oauthbearer.client.credentials.client.secret"),
            encodes_credentials: encodes.is_some_and(|text| text.eq_ignore_ascii_case("true")),
            scope: self.some("sasl.oauthbearer.scope"),
            connect_timeout_ms: limit("sasl.login.connect.timeout.ms"),
            read_timeout_ms: limit("sasl.login.read.timeout.ms"),
            retry_ms: self.number("sasl.login.retry.backoff.ms"),
            retry_ms_max: self.number("sasl.login.retry.backoff.max.ms"),
            window_permille: self.thousandfold("sasl.login.refresh.window.factor"),
            jitter_permille: self.thousandfold("sasl.login.refresh.window.jitter"),
            period_ms_min: self.thousandfold("sasl.login.refresh.min.period.seconds"),
            buffer_ms: self.thousandfold("sasl.login.refresh.buffer.seconds"),
        }
    }
}

impl ListenerSecurity {
    /// Resolves the settings of one listener. `is_controller_listener` is true if it is in `controller.listener.names`.
    pub fn resolve(
        layers: &Layers<'_>,
        listener: &str,
        protocol: SecurityProtocol,
        is_controller_listener: bool,
    ) -> ListenerSecurity {
        let reader = Reader { layers, prefixes: vec![of_listener(listener, "")] };
        let key = if is_controller_listener {
            "sasl.mechanism.controller.protocol"
        } else {
            "sasl.mechanism.inter.broker.protocol"
        };
        let own_mechanism = reader.text(key).unwrap_or_default().to_uppercase().into();
        ListenerSecurity {
            protocol,
            tls: reader.tls(reader.client_auth(protocol)),
            sasl: reader.sasl(own_mechanism),
        }
    }

    /// Reads the settings from client properties, like those passed to Kafka's tools with `--command-config`.
    pub fn of_client(
        properties: &dyn Lookup,
        protocol: SecurityProtocol,
        mechanism: &str,
    ) -> ListenerSecurity {
        let layers = Layers { file: properties, ..Layers::none() };
        let reader = Reader { layers: &layers, prefixes: Vec::new() };
        let own_mechanism: Arc<str> = mechanism.to_uppercase().into();
        let mut sasl = reader.sasl(Arc::clone(&own_mechanism));
        sasl.jaas.extend(reader.secret("sasl.jaas.config").map(|jaas| (own_mechanism, jaas)));
        ListenerSecurity { protocol, tls: reader.tls(ClientAuth::None), sasl }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(file: &[(&'static str, &'static str)], protocol: SecurityProtocol) -> ListenerSecurity {
        let file: BTreeMap<&str, &str> = file.iter().copied().collect();
        ListenerSecurity::resolve(&Layers { file: &file, ..Layers::none() }, "OUTSIDE", protocol, false)
    }

    #[test]
    fn a_listeners_own_key_wins() {
        let security = of(
            &[
                ("ssl.keystore.location", "/all"),
                ("ssl.keystore.password", "sesame"),
                ("listener.name.outside.ssl.keystore.location", "/own"),
                ("listener.name.other.ssl.truststore.location", "/not"),
                ("sasl.enabled.mechanisms", "PLAIN,scram-sha-256"),
                ("listener.name.outside.plain.sasl.jaas.config", "x required;"),
                ("connections.max.reauth.ms", "1000"),
                ("listener.name.outside.plain.connections.max.reauth.ms", "0"),
            ],
            SecurityProtocol::SaslSsl,
        );
        let password = Some(Secret::new("sesame"));
        assert_eq!(security.tls.keystore, Some(StoreSource::File { path: "/own".into(), password }));
        assert_eq!(security.tls.truststore, None);
        assert!(security.tls.verifies_hostname);
        assert_eq!(security.sasl.jaas["PLAIN"].reveal(), "x required;");
        assert_eq!(security.sasl.jaas.len(), 1);
        assert_eq!(security.sasl.session_ms_max.get("SCRAM-SHA-256"), Some(&1000));
        assert_eq!(security.sasl.session_ms_max.get("PLAIN"), None);
        assert!(!format!("{security:?}").contains("sesame"));
    }

    #[test]
    fn the_general_client_auth_key_applies_only_without_sasl() {
        let general = ("ssl.client.auth", "required");
        let own = ("listener.name.outside.ssl.client.auth", "requested");
        assert_eq!(of(&[general], SecurityProtocol::Ssl).tls.client_auth, ClientAuth::Required);
        assert_eq!(of(&[general], SecurityProtocol::SaslSsl).tls.client_auth, ClientAuth::None);
        assert_eq!(of(&[general, own], SecurityProtocol::SaslSsl).tls.client_auth, ClientAuth::Requested);
    }
}
