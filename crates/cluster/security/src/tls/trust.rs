//! Decides whether a peer's certificate is trusted. The same verifier checks clients and servers.
//!
//! Stores and certificates were made for Kafka, so the rules are those of Java's `PKIXValidator` and
//! `EndEntityChecker`, not those of the public web:
//!
//! - A certificate that is itself in the trust store is trusted as it is. That does not make it an issuer.
//! - Every issuer, in the store or sent by the peer, must be a CA. A version 1 certificate has no CA flag, so it counts
//!   as a CA only if it is self-issued and in the store.
//! - The peer's own certificate may have any version, and may say `CA:TRUE`.
//! - The period of validity and the path length of a certificate in the store are not checked. Unlike in Java, its
//!   name constraints are.

use std::fmt;

use chronik_types::Millis;
use rustls::pki_types::CertificateDer;

use super::certificate::Certificate;
use super::error::TlsError;
use super::signature::{PublicKey, SignatureError};
use super::store::Store;
use super::{constraints, name};
use crate::der::{Der, oid_text};

/// The maximum chain length that a peer may send, like Java's `jdk.tls.maxCertificateChainLength`.
const CHAIN_MAX: usize = 10;
/// The maximum number of signatures verified per peer, which bounds the work that an unauthenticated peer can cause.
const SIGNATURES_MAX: usize = 32;
/// The length to which a peer's names are truncated in messages.
const NAME_MAX: usize = 300;

const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];
/// The OID prefix `id-kp`. The last arc selects the purpose.
const PURPOSE: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03];

/// The peer's side of the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// We connected to the peer.
    Server,
    /// The peer connected to us.
    Client,
}

/// A certificate that is not trusted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the certificate of \"{subject}\" is refused: {reason}")]
pub struct Refusal {
    /// The subject's name, as the certificate claims it.
    pub subject: String,
    /// Why the certificate was rejected.
    pub reason: Reason,
}

/// Why a certificate is not trusted. The names are those of certificates in the chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Reason {
    #[error("it is not a valid X.509 certificate")]
    Malformed,
    #[error("its chain is too long")]
    ChainTooLong,
    #[error("the issuer \"{0}\" is not in the trust store; add it, or have the peer send its whole chain")]
    UnknownIssuer(String),
    #[error(
        "the issuer \"{0}\" is not a CA; it needs basicConstraints=CA:TRUE and, in a key usage, keyCertSign"
    )]
    NotCa(String),
    #[error("the chain has more CAs below \"{0}\" than its path length allows")]
    PathLength(String),
    #[error("the name constraints of \"{0}\" do not allow its names")]
    NameConstraints(String),
    #[error("a CA requires a certificate policy that not all of the chain have")]
    Policy,
    #[error("\"{0}\" has expired")]
    Expired(String),
    #[error("\"{0}\" is not valid yet; compare the clocks")]
    NotYetValid(String),
    #[error("the critical extension {0} is not supported")]
    CriticalExtension(String),
    #[error("its key usage or extended key usage does not allow a TLS {0}")]
    Usage(Role),
    #[error("it is not valid for the host {0}; add that to its subject alternative names")]
    Host(String),
    #[error("no rule of ssl.principal.mapping.rules applies to its name")]
    NoMappingRule,
    #[error(transparent)]
    Signature(#[from] SignatureError),
}

/// The certificates of a trust store.
#[derive(Debug)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    pub(super) allows_weak: bool,
}

impl Trust {
    /// Collects the trusted certificates of `store`. With `allows_weak`, SHA-1 and RSA keys as short as 1024 bits are
    /// accepted.
    ///
    /// # Errors
    /// The store has no certificate.
    pub fn new(store: &Store, allows_weak: bool) -> Result<Trust, TlsError> {
        let readable = store.trusted().filter(|bytes| Certificate::read(bytes).is_some());
        let certificates: Vec<_> = readable.cloned().collect();
        if certificates.is_empty() {
            Err(TlsError::EmptyTrust)
        } else {
            Ok(Trust { certificates, allows_weak })
        }
    }

    pub(super) fn certificates(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.certificates.iter().filter_map(|bytes| Certificate::read(bytes))
    }

    /// Checks a peer's certificate `own`. `others` are the remaining certificates that the peer sent, in any order.
    ///
    /// # Errors
    /// No valid chain leads from the certificate to the trust store, or its validity period or key usage does not fit.
    pub fn verify(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        now: Millis,
    ) -> Result<(), Refusal> {
        let leaf = Certificate::read(own).ok_or_else(|| Refusal::new(own, Reason::Malformed))?;
        if self.certificates.iter().any(|trusted| trusted == own) {
            return Ok(());
        }
        if others.len() >= CHAIN_MAX {
            return Err(Refusal::new(own, Reason::ChainTooLong));
        }
        let anchors = self.certificates().map(|anchor| (anchor, true));
        let sent = others.iter().filter_map(|bytes| Certificate::read(bytes)).map(|sent| (sent, false));
        let issuers: Vec<_> = anchors.chain(sent).collect();
        let mut search =
            Search { path: vec![leaf], role, now, allows_weak: self.allows_weak, budget: SIGNATURES_MAX };
        search
            .extend(&issuers)
            .and_then(|()| check_validity(&leaf, now))
            .and_then(|()| check_usage(&leaf, role))
            .map_err(|reason| Refusal::new(own, reason))
    }
}

/// The search for a chain, depth first: several issuers may have the same name.
struct Search<'a> {
    /// The chain so far, starting with the peer's certificate.
    path: Vec<Certificate<'a>>,
    role: Role,
    now: Millis,
    allows_weak: bool,
    /// How many signatures may still be checked.
    budget: usize,
}

impl<'a> Search<'a> {
    /// Extends the path until it reaches the trust store. `issuers` are the candidates, each with a flag that says
    /// whether it is in the store.
    fn extend(&mut self, issuers: &[(Certificate<'a>, bool)]) -> Result<(), Reason> {
        let last = *self.path.last().expect("the path begins with the peer's certificate");
        let mut failure = None;
        for (issuer, is_anchor) in issuers {
            if !name::is_same(issuer.subject, last.issuer) || self.path.contains(issuer) {
                continue;
            }
            self.budget = self.budget.checked_sub(1).ok_or(Reason::ChainTooLong)?;
            let mut outcome = self.check_issuer(&last, issuer, *is_anchor);
            if outcome.is_ok() && !is_anchor {
                self.path.push(*issuer);
                outcome = self.extend(issuers);
                self.path.pop();
            }
            let Err(reason) = outcome else { return Ok(()) };
            // Prefer a failure of the real issuer to a signature mismatch, which may come from another certificate with
            // the same name.
            if matches!(failure, None | Some(Reason::Signature(SignatureError::Wrong))) {
                failure = Some(reason);
            }
        }
        Err(failure.unwrap_or_else(|| Reason::UnknownIssuer(printable(last.issuer))))
    }

    fn check_issuer(
        &self,
        last: &Certificate<'_>,
        issuer: &Certificate<'_>,
        is_anchor: bool,
    ) -> Result<(), Reason> {
        PublicKey::read(issuer.public_key)?.verify_certificate(last, self.allows_weak)?;
        let extensions = &issuer.extensions;
        let is_ca = match issuer.version {
            3 => extensions.is_ca && extensions.key_usage.is_none_or(|usage| usage & KEY_CERT_SIGN != 0),
            _ => is_anchor && issuer.is_self_issued(),
        };
        if !is_ca {
            return Err(Reason::NotCa(printable(issuer.subject)));
        }
        let leaf = &self.path[0];
        let cas = self.path[1..].iter().filter(|ca| !ca.is_self_issued());
        if !is_anchor {
            check_validity(issuer, self.now)?;
            if extensions.path_length.is_some_and(|max| cas.clone().count() > max as usize) {
                return Err(Reason::PathLength(printable(issuer.subject)));
            }
        }
        if is_anchor && !constraints::has_required_policy(&self.path) {
            return Err(Reason::Policy);
        }
        // Java ignores a trust anchor's name constraints, but we enforce them. A client's common name is not a host
        // name, so it is exempt from the anchor's constraints, though not from those of an intermediate CA.
        let with_common_name = !is_anchor || self.role == Role::Server;
        let is_permitted = extensions.name_constraints.is_none_or(|limits| {
            constraints::permit(limits, leaf, with_common_name)
                && cas.clone().all(|ca| constraints::permit(limits, ca, false))
        });
        if is_permitted { Ok(()) } else { Err(Reason::NameConstraints(printable(issuer.subject))) }
    }
}

fn check_validity(certificate: &Certificate<'_>, now: Millis) -> Result<(), Reason> {
    if now > certificate.not_after {
        return Err(Reason::Expired(printable(certificate.subject)));
    }
    if now < certificate.not_before {
        return Err(Reason::NotYetValid(printable(certificate.subject)));
    }
    certificate.extensions.unknown_critical.map_or(Ok(()), |id| Err(Reason::CriticalExtension(oid_text(id))))
}

fn check_usage(leaf: &Certificate<'_>, role: Role) -> Result<(), Reason> {
    let (purpose, netscape_bit) = match role {
        Role::Server => (1, 0x40),
        Role::Client => (2, 0x80),
    };
    let fits = |id: &[u8]| id == ANY_PURPOSE || id.split_last() == Some((&purpose, PURPOSE));
    let extensions = &leaf.extensions;
    let is_allowed = extensions.key_usage.is_none_or(|usage| usage & DIGITAL_SIGNATURE != 0)
        && extensions.purposes.is_none_or(|ids| Der(ids).flatten().any(|id| fits(id.content)))
        && extensions.netscape_type.is_none_or(|bits| bits & netscape_bit != 0);
    if is_allowed { Ok(()) } else { Err(Reason::Usage(role)) }
}

/// Formats a name for a message. The peer controls the name, so it is truncated and control characters are replaced.
fn printable(name: &[u8]) -> String {
    let text = name::rfc2253(name).unwrap_or_default();
    text.chars().take(NAME_MAX).map(|letter| if letter.is_control() { '?' } else { letter }).collect()
}

impl Refusal {
    pub(super) fn new(certificate: &[u8], reason: Reason) -> Refusal {
        let subject = Certificate::read(certificate).map(|certificate| printable(certificate.subject));
        Refusal { subject: subject.unwrap_or_default(), reason }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Server => "server",
            Role::Client => "client",
        })
    }
}

#[cfg(test)]
mod tests;
