//! Checks a client's ticket and authenticator with the service's keys (RFC 4120, 3.2.3), and determines the user name.
//!
//! As in Java, the addresses and the authorization data of a ticket are ignored. The name rules decide which realms may
//! log in, and the KDC decides through which other realms a ticket may have come (RFC 4120, 2.7).

use std::sync::Arc;

use chronik_types::Millis;

use super::crypto::{Etype, Key};
use super::files::KeytabKey;
use super::gss::{self, Context};
use super::message::{ApRequest, Authenticator, Grant, Moment, flag, usage};
use super::{Keytab, Krb5Conf, Name, NameRules, Refusal, ReplayCache};

const INVALID: u32 = flag(7);
const TRANSITED_POLICY_CHECKED: u32 = flag(12);
const ANONYMOUS: u32 = flag(16);
/// The most keys that are tried on a ticket, which bounds the work that an unauthenticated client can cause.
const TRIES_MAX: usize = 4;

/// A client whose ticket was accepted.
#[derive(Debug)]
pub struct Accepted {
    pub client: Name,
    /// The user name to which the name rules map `client`.
    pub(super) user: String,
    /// The first component of the service's name.
    pub(super) service: String,
    pub(super) context: Context,
    /// Set if the client asks for mutual authentication: the time to repeat in the reply, and the session key.
    pub(super) mutual: Option<(Moment, Key)>,
}

/// A service's keys and rules.
#[derive(Debug)]
pub struct Acceptor {
    service: Name,
    /// The service's keys, newest first.
    keys: Vec<KeytabKey>,
    rules: NameRules,
    permitted: Vec<Etype>,
    skew_ms: i64,
}

impl Acceptor {
    /// Creates the acceptor for `principal`, with `sasl.kerberos.principal.to.local.rules`.
    ///
    /// # Errors
    /// The keytab has no usable key of the principal, or a rule is invalid.
    pub fn new(
        principal: &str,
        keytab: &Keytab,
        krb5: &Krb5Conf,
        rules: &[Arc<str>],
    ) -> Result<Acceptor, String> {
        let service = Name::parse(principal, krb5.default_realm())?;
        let keys = keytab.keys(&service, krb5)?;
        let rules = NameRules::parse(rules, krb5.default_realm())?;
        Ok(Acceptor { service, keys, rules, permitted: krb5.permitted(), skew_ms: krb5.clock_skew_ms() })
    }

    /// The service's principal.
    pub fn service(&self) -> &Name {
        &self.service
    }

    /// Whether `token` has a ticket for this service under a key that is not known, as after a rotation.
    pub fn lacks_key_for(&self, token: &[u8]) -> bool {
        self.request(token).is_ok_and(|request| self.open_ticket(&request).is_none())
    }

    /// Checks the first token of a login, and remembers it in `replays`.
    ///
    /// # Errors
    /// The token is malformed, forged, replayed, for another key or not valid at `now`, or its client is not accepted.
    pub fn accept(&self, token: &[u8], now: Millis, replays: &ReplayCache) -> Result<Accepted, Refusal> {
        let request = self.request(token)?;
        let etype = request.ticket.etype;
        let version = request.ticket.version.unwrap_or(0);
        let plain = self.open_ticket(&request).ok_or(Refusal::WrongKey { etype, version })?;
        let grant = Grant::of_ticket(&plain)?;
        let session_key = self.key(grant.key)?;
        let plain =
            session_key.decrypt(usage::AUTHENTICATOR, request.authenticator.cipher).ok_or(Refusal::Forged)?;
        let authenticator = Authenticator::decode(&plain)?;
        let client = grant.peer;
        let offset_ms = now.0.abs_diff(authenticator.at.second.0);
        if authenticator.client != client {
            return Err(Refusal::Forged);
        } else if grant.flags & ANONYMOUS != 0 {
            return Err(Refusal::Anonymous);
        } else if grant.has_transited && grant.flags & TRANSITED_POLICY_CHECKED == 0 {
            return Err(Refusal::Transited(client));
        } else if grant.ends.0 + self.skew_ms < now.0 {
            return Err(Refusal::Expired(client));
        } else if offset_ms > self.skew_ms as u64 {
            return Err(Refusal::Skew(client, offset_ms / 1000));
        } else if grant.flags & INVALID != 0 || grant.starts.0 - self.skew_ms > now.0 {
            return Err(Refusal::NotYetValid(client));
        }
        let key = authenticator.subkey.map_or_else(|| Ok(session_key.clone()), |subkey| self.key(subkey))?;
        let mutual = gss::is_mutual(authenticator.checksum)?.then_some((authenticator.at, session_key));
        let user = self.rules.apply(&client).ok_or_else(|| Refusal::NoRule(client.clone()))?;
        let oldest = Millis(now.0 - self.skew_ms);
        replays.insert(&client, authenticator.at.second, request.authenticator.cipher, oldest)?;
        // Without an AP-REP, Java and MIT Kerberos expect the acceptor to start at the client's sequence number.
        let sequence = authenticator.sequence.unwrap_or(0);
        let context = Context { key, is_acceptor: true, has_acceptor_subkey: false, sequence };
        Ok(Accepted { client, user, service: self.service.primary().to_owned(), context, mutual })
    }

    fn request<'a>(&self, token: &'a [u8]) -> Result<ApRequest<'a>, Refusal> {
        let request = ApRequest::decode(gss::unframe(gss::AP_REQUEST, token)?)?;
        // Ignore case, because Active Directory copies the client's spelling of the service name into the ticket.
        if !request.service.is_like(&self.service) {
            return Err(Refusal::OtherService(request.service));
        }
        if !self.permitted.iter().any(|etype| *etype as i64 == request.ticket.etype) {
            return Err(Refusal::Etype(request.ticket.etype));
        }
        Ok(request)
    }

    /// Decrypts the request's ticket. Tries the keys with the ticket's key version first, and then the newest others,
    /// because keytabs that were made from a password often have the wrong version.
    fn open_ticket(&self, request: &ApRequest<'_>) -> Option<Vec<u8>> {
        let ticket = &request.ticket;
        let mut keys: Vec<_> =
            self.keys.iter().filter(|known| known.key.etype() as i64 == ticket.etype).collect();
        keys.sort_by_key(|known| Some(known.version) != ticket.version);
        keys.iter().take(TRIES_MAX).find_map(|known| known.key.decrypt(usage::TICKET, ticket.cipher))
    }

    fn key(&self, (etype, bytes): (i64, &[u8])) -> Result<Key, Refusal> {
        Key::new(etype, bytes)
            .filter(|key| self.permitted.contains(&key.etype()))
            .ok_or(Refusal::Etype(etype))
    }
}
