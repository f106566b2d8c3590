//! Fuzzes the verification of certificate chains. Nothing may panic, and a CA that has issued none of the certificates
//! must never be taken for their issuer.
//!
//! An input is a trust store in PEM, a zero byte, and the peer's certificates in DER, each after its length in two
//! bytes. Nobody checks the signature of a trusted CA, so mutations of its constraints get past the signatures.

use std::sync::LazyLock;

use chronik_security::tls::{Certificate, Role, Store, Trust};
use chronik_types::Millis;

/// A time in 2030, at which the certificates of the corpus are valid.
const NOW: Millis = Millis(1_900_000_000_000);

static UNRELATED: LazyLock<Trust> = LazyLock::new(|| {
    trust(include_bytes!("../../crates/cluster/security/tests/fixtures/ca.pem")).expect("it is a trust store")
});

fn trust(pem: &[u8]) -> Option<Trust> {
    Trust::new(&Store::read_trusted(pem, None).ok()?, true).ok()
}

pub(crate) fn run(bytes: &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == 0);
    // The other formats of a store may ask for any number of hash iterations, and come only from the operator.
    let trusted = parts.next().filter(|store| store.starts_with(b"-")).and_then(trust);
    let mut rest = parts.next().unwrap_or_default();
    let mut chain = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk() {
        let (der, after) = after.split_at(after.len().min(u16::from_be_bytes(*length).into()));
        if let Some(certificate) = Certificate::read(der) {
            let _ = (certificate.name(), certificate.legacy_host());
            let _ = ["node.example.test", "127.0.0.1"].map(|host| certificate.is_for_host(host));
        }
        chain.push(der.into());
        rest = after;
    }
    let Some((own, others)) = chain.split_first() else { return };
    let role = if bytes.len().is_multiple_of(2) { Role::Client } else { Role::Server };
    assert!(UNRELATED.verify(own, others, role, NOW).is_err());
    if let Some(trusted) = trusted {
        let _ = trusted.verify(own, others, role, NOW).map_err(|refusal| refusal.to_string());
    }
}
