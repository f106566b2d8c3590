//! Reads PKCS #12 (RFC 7292) as Java does. The file's MAC, if it has one, is checked when a password is given. A key is
//! matched to its certificate by local key id or alias, and the chain is completed by issuer names. Certificates are
//! trusted if they have `keytool`'s trusted key usage attribute; in a store with neither keys nor such attributes, all
//! are.

use aws_lc_rs::{digest, hmac};
use rustls::pki_types::CertificateDer;

use super::certificate::Certificate;
use super::name;
use super::pbe::{self, Purpose};
use super::signature::{PublicKey, SHA2};
use super::store::{Entry, Passwords, Store, StoreError, pkcs8, with_password};
use crate::der::{self, CONTEXT_0, Der, INTEGER, Malformed, OCTET_STRING, OID, SEQUENCE, SET};

const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x06];
/// The OID prefix of bag types. The last arc selects the type.
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01];
const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x15];
const SHA1: &[u8] = &[0x2b, 0x0e, 0x03, 0x02, 0x1a];
const FRIENDLY_NAME: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x14];
/// Marks the certificates that `keytool -importcert` has added: 2.16.840.1.113894.746875.1.1.
const TRUSTED_KEY_USAGE: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 0x01, 0x01];
/// The tag of an implicit, primitive `[0]` string.
const IMPLICIT_0: u8 = 0x80;
/// The longest chain that is put together.
const CHAIN_MAX: usize = 10;

/// The keys and certificates found in the file's bags.
#[derive(Default)]
struct Bags {
    keys: Vec<(Result<Vec<u8>, StoreError>, Attributes)>,
    certificates: Vec<(CertificateDer<'static>, Attributes)>,
}

/// The attributes of a bag.
#[derive(Default)]
struct Attributes {
    key_id: Option<Vec<u8>>,
    alias: Option<String>,
    is_trusted: bool,
}

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Store, StoreError> {
    let bytes = der::from_ber(bytes)?;
    let mut file = Der(&bytes).enter(SEQUENCE)?;
    let _version = file.number()?;
    let mut content = file.enter(SEQUENCE)?;
    if content.content(OID)? != DATA {
        return Err(StoreError::Algorithm("a store that is signed by a key"));
    }
    let safe = content.enter(CONTEXT_0)?.content(OCTET_STRING)?;
    if let (Some(mac), Some(password)) = (file.optional(SEQUENCE)?, passwords.store) {
        check_mac(Der(mac.content), safe, password)?;
    }
    let mut bags = Bags::default();
    let safe = der::from_ber(safe)?;
    for part in Der(&safe).enter(SEQUENCE)? {
        let mut part = Der(part?.content);
        let kind = part.content(OID)?;
        let mut body = part.enter(CONTEXT_0)?;
        if kind == DATA {
            read_bags(body.content(OCTET_STRING)?, passwords, &mut bags)?;
        } else if kind == ENCRYPTED_DATA {
            let mut body = body.enter(SEQUENCE)?;
            body.content(INTEGER)?;
            let mut sealed = body.enter(SEQUENCE)?;
            sealed.content(OID)?;
            let algorithm = sealed.enter(SEQUENCE)?;
            let sealed = match sealed.optional(CONTEXT_0)? {
                Some(pieces) => der::concatenate(pieces.content)?,
                None => sealed.content(IMPLICIT_0)?.to_vec(),
            };
            let opened = with_password(passwords.store, |password| pbe::open(algorithm, &sealed, password))?;
            read_bags(&opened, passwords, &mut bags)?;
        } else {
            return Err(StoreError::Algorithm("a store that is encrypted for a key"));
        }
    }
    Ok(bags.into_store())
}

fn check_mac(mut mac: Der<'_>, safe: &[u8], password: &str) -> Result<(), StoreError> {
    let mut info = mac.enter(SEQUENCE)?;
    let kind = info.enter(SEQUENCE)?.content(OID)?;
    let expected = info.content(OCTET_STRING)?;
    let (hash, keyed) = match kind.split_last() {
        _ if kind == SHA1 => (&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        Some((1, SHA2)) => (&digest::SHA256, hmac::HMAC_SHA256),
        Some((2, SHA2)) => (&digest::SHA384, hmac::HMAC_SHA384),
        Some((3, SHA2)) => (&digest::SHA512, hmac::HMAC_SHA512),
        Some((4, SHA2)) => (&digest::SHA224, hmac::HMAC_SHA224),
        _ => return Err(StoreError::Algorithm("its MAC")),
    };
    let salt = mac.content(OCTET_STRING)?;
    let iterations = if mac.is_empty() { 1 } else { mac.number()? };
    if iterations > pbe::ITERATIONS_MAX {
        return Err(StoreError::Damaged);
    }
    let key = pbe::derive_pkcs12(hash, Purpose::Mac, password, salt, iterations, hash.output_len());
    hmac::verify(&hmac::Key::new(keyed, &key), safe, expected).map_err(|_| StoreError::Password)
}

fn read_bags(safe: &[u8], passwords: Passwords<'_>, into: &mut Bags) -> Result<(), StoreError> {
    for bag in Der(&der::from_ber(safe)?).enter(SEQUENCE)? {
        let mut bag = Der(bag?.content);
        let kind = bag.content(OID)?;
        let mut value = bag.enter(CONTEXT_0)?;
        let attributes = attributes(bag)?;
        match kind.split_last() {
            Some((1, BAG)) => into.keys.push((Ok(value.value()?.whole.to_vec()), attributes)),
            Some((2, BAG)) => {
                let sealed = value.value()?.whole;
                let key = with_password(passwords.of_key(), |password| pbe::open_key(sealed, password));
                into.keys.push((key, attributes));
            }
            Some((3, BAG)) => {
                let mut certificate = value.enter(SEQUENCE)?;
                certificate.content(OID)?;
                let bytes = certificate.enter(CONTEXT_0)?.content(OCTET_STRING)?;
                into.certificates.push((bytes.to_vec().into(), attributes));
            }
            Some((6, BAG)) => read_bags(value.value()?.whole, passwords, into)?,
            // Ignore other bags, such as revocation lists and secrets.
            _ => {}
        }
    }
    Ok(())
}

fn attributes(mut bag: Der<'_>) -> Result<Attributes, Malformed> {
    let mut found = Attributes::default();
    for attribute in Der(bag.optional(SET)?.map_or(&[], |set| set.content)) {
        let mut attribute = Der(attribute?.content);
        match attribute.content(OID)? {
            LOCAL_KEY_ID => found.key_id = Some(attribute.enter(SET)?.content(OCTET_STRING)?.to_vec()),
            FRIENDLY_NAME => {
                let alias = attribute.enter(SET)?.value()?;
                found.alias = name::text(alias.tag, alias.content).map(|alias| alias.to_lowercase());
            }
            TRUSTED_KEY_USAGE => found.is_trusted = true,
            _ => {}
        }
    }
    Ok(found)
}

impl Bags {
    fn into_store(self) -> Store {
        let Bags { keys, certificates } = self;
        let mut entries = Vec::new();
        let is_only = keys.len() == 1;
        for (key, of_key) in keys {
            let has_id = |other: &Attributes| of_key.key_id.is_some() && other.key_id == of_key.key_id;
            let has_alias = |other: &Attributes| of_key.alias.is_some() && other.alias == of_key.alias;
            let find =
                |is_it: &dyn Fn(&Attributes) -> bool| certificates.iter().find(|(_, other)| is_it(other));
            let own = find(&|other| has_id(other) && has_alias(other))
                .or_else(|| find(&has_id))
                .or_else(|| find(&has_alias))
                .or_else(|| find(&|_| is_only));
            let Some((own, _)) = own else { continue };
            // Java numbers the entries that have no alias.
            let alias = of_key.alias.unwrap_or_else(|| (entries.len() + 1).to_string());
            entries.push(Entry { alias, key: key.map(pkcs8), chain: chain(own, &certificates) });
        }
        // OpenSSL does not mark certificates as trusted, so Java would see a certificate-only store as empty. We trust
        // them all, since such a store has no other use.
        let trusts_all = entries.is_empty() && certificates.iter().all(|(_, other)| !other.is_trusted);
        let trusted = certificates.into_iter().filter(|(_, attributes)| trusts_all || attributes.is_trusted);
        Store { entries, trusted: trusted.map(|(bytes, _)| bytes).collect() }
    }
}

/// Builds the chain that starts at `own` by following issuers.
fn chain(
    own: &CertificateDer<'static>,
    certificates: &[(CertificateDer<'static>, Attributes)],
) -> Vec<CertificateDer<'static>> {
    let mut chain = Vec::new();
    let mut next = Some(own);
    while let Some(bytes) = next.filter(|bytes| !chain.contains(*bytes) && chain.len() < CHAIN_MAX) {
        chain.push(bytes.clone());
        let Some(this) = Certificate::read(bytes).filter(|this| !this.is_self_issued()) else { break };
        let candidates =
            certificates.iter().filter_map(|(bytes, _)| Some((bytes, Certificate::read(bytes)?)));
        let named = candidates.filter(|(_, other)| name::is_same(other.subject, this.issuer));
        // A renewed CA may appear twice, with the same key or different ones. Prefer the one that signed, then the
        // later expiry.
        let has_signed = |other: &Certificate<'_>| {
            PublicKey::read(other.public_key).and_then(|key| key.verify_certificate(&this, true)).is_ok()
        };
        next = named.max_by_key(|(_, other)| (has_signed(other), other.not_after)).map(|(bytes, _)| bytes);
    }
    chain
}
