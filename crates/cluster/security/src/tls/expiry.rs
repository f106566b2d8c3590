//! Computes when the certificates that a node presents expire.

use chronik_types::Millis;

use super::signature::PublicKey;
use super::{Certificate, Store};

impl Store {
    /// Returns the earliest expiry in the chains of this key store, and among the CAs in `trust` that have issued them.
    /// A chain counts only up to the first certificate that a CA in `trust` has issued.
    ///
    /// Other trusted certificates do not count, since CA bundles keep expired ones. If `trust` has a CA twice because
    /// it was renewed with the same key, the later expiry counts.
    pub fn expires_at(&self, trust: Option<&Store>) -> Option<Millis> {
        let trusted: Vec<Certificate<'_>> =
            trust.into_iter().flat_map(Store::trusted).filter_map(|bytes| Certificate::read(bytes)).collect();
        let mut ends = Vec::new();
        for entry in &self.entries {
            for certificate in entry.chain.iter().filter_map(|bytes| Certificate::read(bytes)) {
                ends.push(certificate.not_after);
                let issuers = trusted.iter().filter(|it| {
                    it.subject == certificate.issuer
                        && PublicKey::read(it.public_key)
                            .is_ok_and(|key| key.verify_certificate(&certificate, true).is_ok())
                });
                if let Some(end) = issuers.map(|it| it.not_after).max() {
                    ends.push(end);
                    break;
                }
            }
        }
        ends.into_iter().min()
    }
}
