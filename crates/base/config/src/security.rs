//! The typed TLS and SASL settings of each listener.
//!
//! `listener.name.outside.ssl.keystore.location` applies only to the listener OUTSIDE and overrides
//! `ssl.keystore.location`. Mechanism settings also carry the mechanism's name, as in
//! `listener.name.outside.plain.sasl.jaas.config` (KIP-103, KIP-226). As in Kafka, a node that connects to another
//! node's listener uses its own settings for that listener name. The settings are resolved again after a dynamic
//! change.

use std::fmt;
use std::sync::Arc;

use chronik_types::SortedMap;

use super::setting::{Known, Setting, key, settings};
use super::{Endpoint, Kind, Layers, ListenerConfig, Lookup, Scope, SecurityProtocol, Value, find};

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

impl Setting for Option<Secret> {
    const KINDS: &[Kind] = &[Kind::Password];

    fn of(value: Option<Value>) -> Self {
        Option::<Arc<str>>::of(value).map(Secret)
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

settings! { ListenerReader, Broker;
    /// `ssl.*` of one listener.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct TlsConfig(read, client_auth: ClientAuth) {
        /// This node's private key and certificate chain.
        pub keystore: Option<StoreSource> = read
            .inline(read.get(key!("ssl.keystore.key")), key!("ssl.keystore.certificate.chain"))
            .or_else(|| read.file(key!("ssl.keystore.location"), key!("ssl.keystore.password"))),
        pub key_password: Option<Secret> = "ssl.key.password",
        /// The trusted certificates; `None` uses the system's trust store.
        pub truststore: Option<StoreSource> = read
            .inline(Some(Secret::new("")), key!("ssl.truststore.certificates"))
            .or_else(|| read.file(key!("ssl.truststore.location"), key!("ssl.truststore.password"))),
        /// Whether clients must present a certificate.
        pub client_auth: ClientAuth = client_auth,
        pub protocols: Vec<Arc<str>> = "ssl.enabled.protocols",
        /// Empty enables all.
        pub cipher_suites: Vec<Arc<str>> = "ssl.cipher.suites",
        /// Whether a server's certificate must match its host name.
        pub verifies_hostname: bool = !read.get::<String>(key!("ssl.endpoint.identification.algorithm")).is_empty(),
        pub mapping_rules: Arc<str> = "ssl.principal.mapping.rules",
        /// Whether a reloaded certificate may have a different distinguished name.
        pub allows_dn_changes: bool = "ssl.allow.dn.changes",
        /// Whether a reloaded certificate may have different subject alternative names.
        pub may_change_alternative_names: bool = "ssl.allow.san.changes",
        /// Whether peers may use SHA-1 signatures and RSA keys as short as 1024 bits.
        pub allows_weak: bool = "chronik.ssl.allow.weak.certificates",
    }

    /// `sasl.oauthbearer.*`: how bearer tokens are validated.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BearerConfig(read) {
        /// The URL of the identity provider's signing keys (JWKS).
        pub keys_url: Option<Arc<str>> = "sasl.oauthbearer.jwks.endpoint.url",
        /// The mechanism's `sasl.jaas.config`. Its `ssl.*` options configure the connection to the identity provider.
        pub jaas: Option<Secret> = read.jaas(),
        pub refresh_ms: u64 = "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        pub retry_ms: u64 = "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        pub retry_ms_max: u64 = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        pub issuer: Option<Arc<str>> = "sasl.oauthbearer.expected.issuer",
        /// A token's audience must include one of these.
        pub audiences: Vec<Arc<str>> = "sasl.oauthbearer.expected.audience",
        /// Without `issuer`, signed tokens of any issuer are accepted.
        pub allows_any_issuer: bool = "sasl.oauthbearer.allow.unverified.issuer",
        /// If `audiences` is empty, signed tokens for any audience are accepted.
        pub allows_any_audience: bool = "sasl.oauthbearer.allow.unverified.audience",
        /// Whether the settings select one of Kafka's validator classes that verify signatures.
        pub requires_signature: bool = read
            .get::<String>(key!("sasl.server.callback.handler.class"))
            .ends_with(".OAuthBearerValidatorCallbackHandler")
            || read.get::<String>(key!("sasl.oauthbearer.jwt.validator.class")).ends_with(".BrokerJwtValidator"),
        pub clock_skew_ms: i64 = read.get::<i64>(key!("sasl.oauthbearer.clock.skew.seconds")).max(0) * 1000,
        pub subject_claim: Arc<str> = "sasl.oauthbearer.sub.claim.name",
        /// The prefix that is put before the token's subject to form the user name.
        pub user_prefix: Arc<str> = "chronik.sasl.oauthbearer.user.prefix",
        /// The claim that lists the user's groups; `None` takes no groups from tokens.
        pub groups_claim: Option<Arc<str>> = "chronik.sasl.oauthbearer.groups.claim.name",
    }

    /// How a node or a CLI command obtains the token for its own OAUTHBEARER login (KIP-768).
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct OwnTokenConfig(read) {
        /// With `None`, an unsecured token is created locally.
        pub url: Option<Arc<str>> = "sasl.oauthbearer.token.endpoint.url",
        pub client_id: Option<Arc<str>> = "sasl.oauthbearer.client.credentials.client.id",
        pub client_secret: Option<Secret> = "sasl.oauthbearer.client.credentials.client.secret",
        /// Whether id and secret are URL-encoded. This is a client setting, so it is not in the key table.
        pub encodes_credentials: bool = read.layers.file.get("sasl.oauthbearer.header.urlencode")
            .is_some_and(|text| text.eq_ignore_ascii_case("true")),
        pub scope: Option<Arc<str>> = "sasl.oauthbearer.scope",
        pub connect_timeout_ms: Option<u64> =
            Some(read.get(key!("sasl.login.connect.timeout.ms"))).filter(|ms| *ms > 0),
        pub read_timeout_ms: Option<u64> = Some(read.get(key!("sasl.login.read.timeout.ms"))).filter(|ms| *ms > 0),
        pub retry_ms: u64 = "sasl.login.retry.backoff.ms",
        pub retry_ms_max: u64 = "sasl.login.retry.backoff.max.ms",
        pub window_permille: u64 = read.thousandfold(key!("sasl.login.refresh.window.factor")),
        pub jitter_permille: u64 = read.thousandfold(key!("sasl.login.refresh.window.jitter")),
        pub period_ms_min: u64 = read.thousandfold(key!("sasl.login.refresh.min.period.seconds")),
        pub buffer_ms: u64 = read.thousandfold(key!("sasl.login.refresh.buffer.seconds")),
    }

    /// `sasl.kerberos.*`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct KerberosConfig(read) {
        pub service_name: Option<Arc<str>> = "sasl.kerberos.service.name",
        pub rules: Vec<Arc<str>> = "sasl.kerberos.principal.to.local.rules",
        pub window_permille: u64 = read.thousandfold(key!("sasl.kerberos.ticket.renew.window.factor")),
        pub jitter_permille: u64 = read.thousandfold(key!("sasl.kerberos.ticket.renew.jitter")),
        pub relogin_ms_min: u64 = "sasl.kerberos.min.time.before.relogin",
    }

    /// `delegation.token.*`.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct TokenConfig(read) {
        /// The key that signs delegation tokens; `None` disables them.
        pub secret: Option<Secret> = "delegation.token.secret.key",
        /// The maximum lifetime of a token, including renewals.
        pub lifetime_ms: i64 = "delegation.token.max.lifetime.ms",
        /// How long a token is valid without being renewed.
        pub renewal_ms: i64 = "delegation.token.expiry.time.ms",
    }
}

/// `sasl.*` of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslConfig {
    /// `sasl.enabled.mechanisms`, in upper case.
    pub mechanisms: Vec<Arc<str>>,
    /// `sasl.jaas.config` of each mechanism that has one.
    pub jaas: SortedMap<Arc<str>, Secret>,
    /// The mechanism that this node uses itself when it connects to such a listener.
    pub own_mechanism: Arc<str>,
    /// `connections.max.reauth.ms` by mechanism. Sessions of a mechanism without an entry never expire.
    pub session_ms_max: SortedMap<Arc<str>, u64>,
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
    listeners: SortedMap<Arc<str>, Arc<ListenerSecurity>>,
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
        let mut protocols: SortedMap<Arc<str>, (SecurityProtocol, bool)> = SortedMap::new();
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
        SecurityConfig {
            listeners: resolved.collect(),
            broker_endpoints: known.broker,
            inter_broker: known.inter_broker,
            controller,
            tokens: Arc::new(TokenConfig::read(&ListenerReader { layers, prefixes: Vec::new() })),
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
pub(crate) struct ListenerReader<'a> {
    layers: &'a Layers<'a>,
    /// The listener prefix, then the mechanism prefix if any. The later one takes precedence.
    prefixes: Vec<String>,
}

impl ListenerReader<'_> {
    /// Returns a reader that also honors the overrides of `mechanism`.
    fn of_mechanism(&self, mechanism: &str) -> ListenerReader<'_> {
        let own = self.prefixes.first().map(|listener| format!("{listener}{}.", mechanism.to_lowercase()));
        ListenerReader { layers: self.layers, prefixes: self.prefixes.iter().cloned().chain(own).collect() }
    }

    /// Returns the value set under the most specific prefix, without any fallback.
    fn own(&self, name: &str) -> Option<Value> {
        self.layers.set(&format!("{}{name}", self.prefixes.last()?))
    }

    /// Returns the value under the most specific prefix, or else the unprefixed value or the default. `None` is Kafka's
    /// null. Empty elements are removed from a list.
    fn value(&self, name: &str) -> Option<Value> {
        let own = self.prefixes.iter().rev().find_map(|prefix| self.layers.set(&format!("{prefix}{name}")));
        let mut value =
            own.or_else(|| self.layers.set(name)).or_else(|| find(Scope::Broker, name)?.default_value());
        if let Some(Value::List(elements)) = &mut value {
            elements.retain(|element| !element.is_empty());
        }
        value
    }

    fn get<T: Setting>(&self, key: Known) -> T {
        T::of(self.value(key.name))
    }

    fn thousandfold(&self, key: Known) -> u64 {
        (self.get::<String>(key).parse().unwrap_or(0.0_f64) * 1000.0).round() as u64
    }

    fn inline(&self, key: Option<Secret>, certificates: Known) -> Option<StoreSource> {
        Some(StoreSource::Inline { key: key?, certificates: self.get::<Option<Secret>>(certificates)? })
    }

    fn file(&self, location: Known, password: Known) -> Option<StoreSource> {
        Some(StoreSource::File {
            path: self.get::<Option<Arc<str>>>(location)?,
            password: self.get(password),
        })
    }

    /// On SASL listeners the unprefixed `ssl.client.auth` is ignored: it must be set with the listener's prefix.
    fn client_auth(&self, protocol: SecurityProtocol) -> ClientAuth {
        const NAME: &str = "ssl.client.auth";
        let value = match self.own(NAME) {
            None if protocol == SecurityProtocol::Ssl => self.layers.set(NAME),
            own => own,
        };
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
        let mechanisms: Vec<Arc<str>> = self
            .get::<Vec<Arc<str>>>(key!("sasl.enabled.mechanisms"))
            .iter()
            .map(|name| name.to_uppercase().into())
            .collect();
        let mut jaas = SortedMap::new();
        let mut session_ms_max = SortedMap::new();
        for mechanism in mechanisms.iter().chain([&own_mechanism]) {
            let reader = self.of_mechanism(mechanism);
            jaas.extend(reader.jaas().map(|text| (Arc::clone(mechanism), text)));
            let ms: u64 = reader.get(key!("connections.max.reauth.ms"));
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
            failure_delay_ms: self.get(key!("connection.failed.authentication.delay.ms")),
            message_bytes_max: self.get(key!("sasl.server.max.receive.size")),
            bearer: BearerConfig::read(&of_tokens),
            own_token: OwnTokenConfig::read(&of_tokens),
            kerberos: KerberosConfig::read(&self.of_mechanism("GSSAPI")),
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
        let reader = ListenerReader { layers, prefixes: vec![of_listener(listener, "")] };
        let key = if is_controller_listener {
            key!("sasl.mechanism.controller.protocol")
        } else {
            key!("sasl.mechanism.inter.broker.protocol")
        };
        let own_mechanism = reader.get::<String>(key).to_uppercase().into();
        ListenerSecurity {
            protocol,
            tls: TlsConfig::read(&reader, reader.client_auth(protocol)),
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
        let reader = ListenerReader { layers: &layers, prefixes: Vec::new() };
        let own_mechanism: Arc<str> = mechanism.to_uppercase().into();
        let mut sasl = reader.sasl(Arc::clone(&own_mechanism));
        sasl.jaas
            .extend(reader.get::<Option<Secret>>(key!("sasl.jaas.config")).map(|jaas| (own_mechanism, jaas)));
        ListenerSecurity { protocol, tls: TlsConfig::read(&reader, ClientAuth::None), sasl }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(file: &[(&'static str, &'static str)], protocol: SecurityProtocol) -> ListenerSecurity {
        let file: SortedMap<&str, &str> = file.iter().copied().collect();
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
