//! Plugs [`Trust`] into `rustls`, whose own verifier follows Web PKI rules and accepts only version 3 certificates.

use std::io;
use std::sync::Arc;

use chronik_types::Millis;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};

use super::certificate::Certificate;
use super::signature::{PublicKey, SCHEMES, SignatureError};
use super::trust::{Reason, Refusal, Role, Trust};

/// Unwraps a [`Refusal`] from the error of a handshake, so that the error displays the refusal's message and callers
/// can downcast to the refusal.
pub fn unwrap_refusal(error: io::Error) -> io::Error {
    if let Some(Error::InvalidCertificate(CertificateError::Other(other))) =
        error.get_ref().and_then(|inner| inner.downcast_ref())
        && let Some(refusal) = other.0.downcast_ref::<Refusal>()
    {
        return io::Error::new(error.kind(), refusal.clone());
    }
    error
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Verifies the certificates of a listener's clients.
#[derive(Debug)]
pub(super) struct Clients {
    trust: Trust,
    /// The subjects in the trust store, by which a client chooses among its certificates.
    hints: Vec<DistinguishedName>,
    is_required: bool,
}

impl Clients {
    pub(super) fn new(trust: Trust, is_required: bool) -> Clients {
        let hints = trust.certificates().map(|trusted| trusted.subject.to_vec().into()).collect();
        Clients { trust, hints, is_required }
    }
}

impl ClientCertVerifier for Clients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(own, others, Role::Client, millis(now))?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(&self.trust, message, certificate, signature, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(&self.trust, message, certificate, signature, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
    }
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct Servers {
    pub(super) trust: Trust,
    pub(super) verifies_hostname: bool,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(own, others, Role::Server, millis(now))?;
        let host = host.to_str();
        if self.verifies_hostname && !Certificate::read(own).is_some_and(|own| own.is_for_host(&host)) {
            return Err(Refusal::new(own, Reason::Host(host.into_owned())).into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(&self.trust, message, certificate, signature, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(&self.trust, message, certificate, signature, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
    }
}

/// Checks that the peer has the private key of its certificate.
fn verify_handshake(
    trust: &Trust,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let verify = || -> Result<(), Reason> {
        let key = PublicKey::read(Certificate::read(certificate).ok_or(Reason::Malformed)?.public_key)?;
        let algorithm = SCHEMES
            .iter()
            .find(|(scheme, _)| u16::from(*scheme) == u16::from(signed.scheme))
            .map(|(_, known)| *known);
        let algorithm = algorithm.filter(|known| !is_tls13 || key.fits_tls13(*known));
        Ok(key.verify(
            algorithm.ok_or(SignatureError::Wrong)?,
            message,
            signed.signature(),
            trust.allows_weak,
        )?)
    };
    verify().map_err(|reason| Refusal::new(certificate, reason))?;
    Ok(HandshakeSignatureValid::assertion())
}

fn millis(time: UnixTime) -> Millis {
    Millis((time.as_secs() as i64).saturating_mul(1000))
}
