//! Host name verification (Java's `HostnameChecker`), and the name and policy constraints that a CA puts on the
//! certificates below it (RFC 5280, 4.2.1.10 and 4.2.1.11).

use std::net::IpAddr;

use super::certificate::{Certificate, DIRECTORY_NAME, DNS_NAME, EMAIL_NAME, IP_ADDRESS};
use super::name;
use crate::der::{CONTEXT_0, Der, Malformed, OID, SEQUENCE};

const URI: u8 = 0x86;
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];
/// The encoding of an empty distinguished name.
const EMPTY_NAME: &[u8] = &[SEQUENCE, 0];

impl Certificate<'_> {
    /// Whether the certificate is valid for this host name or IP address. Addresses match only subject alternative
    /// names.
    pub fn is_for_host(&self, host: &str) -> bool {
        let names = |tag| self.alternative_names().filter(move |name| name.tag == tag);
        match host.parse::<IpAddr>() {
            Ok(IpAddr::V4(address)) => names(IP_ADDRESS).any(|name| name.content == address.octets()),
            Ok(IpAddr::V6(address)) => names(IP_ADDRESS).any(|name| name.content == address.octets()),
            Err(_) => names(DNS_NAME)
                .map(|name| String::from_utf8_lossy(name.content).into_owned())
                .chain(self.legacy_host())
                .any(|pattern| matches_host(&pattern, host.strip_suffix('.').unwrap_or(host))),
        }
    }
}

/// Whether `host` matches a certificate's name pattern, ignoring case. The pattern's first label may be a wildcard or
/// contain one: `*.example`, `kafka-*.example`.
fn matches_host(pattern: &str, host: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    let (Some((wanted, domain)), Some((label, rest))) = (pattern.split_once('.'), host.split_once('.'))
    else {
        return pattern == host;
    };
    let is_label = wanted.split_once('*').map_or(wanted == label, |(start, end)| {
        label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
    });
    is_label && domain == rest
}

/// Whether all names of the certificate are within the name constraints of a CA. If `with_common_name` is set, a common
/// name that could be matched against a host counts as a host name.
pub(super) fn permit(constraints: &[u8], certificate: &Certificate<'_>, with_common_name: bool) -> bool {
    let mut fields = Der(constraints);
    let (Ok(permitted), Ok(excluded)) =
        (subtrees(&mut fields, CONTEXT_0), subtrees(&mut fields, CONTEXT_0 + 1))
    else {
        return false;
    };
    let is_host =
        |text: &String| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"*._-".contains(&byte));
    let host = certificate.legacy_host().filter(|host| with_common_name && is_host(host));
    let email = name::attribute(certificate.subject, name::EMAIL_ADDRESS);
    let mut names: Vec<(u8, &[u8])> =
        certificate.alternative_names().map(|name| (name.tag, name.content)).collect();
    if certificate.subject != EMPTY_NAME {
        names.push((DIRECTORY_NAME, certificate.subject));
    }
    names.extend(host.as_ref().map(|host| (DNS_NAME, host.as_bytes())));
    names.extend(email.as_ref().map(|email| (EMAIL_NAME, email.as_bytes())));
    fields.is_empty()
        && names.into_iter().all(|(tag, name)| {
            let mut permitted = permitted.iter().filter(|(kind, _)| *kind == tag).peekable();
            let mut excluded = excluded.iter().filter(|(kind, _)| *kind == tag);
            let covers = |base: &[u8]| {
                tag == DNS_NAME
                    && matches_host(&String::from_utf8_lossy(name), &String::from_utf8_lossy(base))
            };
            (permitted.peek().is_none()
                || permitted.any(|(_, base)| is_within(tag, name, base) == Some(true)))
                && excluded.all(|(_, base)| is_within(tag, name, base) == Some(false) && !covers(base))
        })
}

/// Whether the chain (without its trust anchor) shares a certificate policy, if one of its CAs requires an explicit
/// policy. This is stricter than RFC 5280: `requireExplicitPolicy` and `inhibitAnyPolicy` apply to the whole chain
/// regardless of skip counts, and any policy mapping fails the check.
pub(super) fn has_required_policy<'a>(chain: &[Certificate<'a>]) -> bool {
    let any = |is_so: fn(&Certificate<'_>) -> bool| chain.iter().any(is_so);
    let policies = |link: &Certificate<'a>| {
        Der(link.extensions.policies).flatten().filter_map(|policy| Der(policy.content).content(OID).ok())
    };
    let allows_any = !any(|link| link.extensions.inhibits_any_policy);
    let is_shared = |id: &[u8]| {
        let fits = |own: &[u8]| if own == ANY_POLICY { allows_any } else { own == id };
        chain.iter().all(|link| policies(link).any(fits))
    };
    !any(|link| link.extensions.requires_policy)
        || !any(|link| link.extensions.maps_policies) && chain.iter().flat_map(policies).any(is_shared)
}

/// The kind and the base name of each subtree in the list with this tag.
fn subtrees<'a>(fields: &mut Der<'a>, tag: u8) -> Result<Vec<(u8, &'a [u8])>, Malformed> {
    let list = Der(fields.optional(tag)?.map_or(&[], |list| list.content));
    list.map(|subtree| Der(subtree?.content).value().map(|base| (base.tag, base.content))).collect()
}

/// Whether a name is in the subtree of `base`; `None` if that cannot be decided.
fn is_within(tag: u8, name: &[u8], base: &[u8]) -> Option<bool> {
    match tag {
        DIRECTORY_NAME => return Some(name::is_below(name, base)),
        IP_ADDRESS => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = name.iter().zip(network).zip(mask);
            return Some(
                name.len() == network.len() && bytes.all(|((own, net), mask)| (own ^ net) & mask == 0),
            );
        }
        _ => {}
    }
    let text = |bytes| std::str::from_utf8(bytes).ok().map(str::to_ascii_lowercase);
    let name = text(name)?;
    let base = text(base)?;
    let is_host = |host: &str| if base.starts_with('.') { host.ends_with(&base) } else { host == base };
    match tag {
        DNS_NAME => Some(base.is_empty() || is_host(&name) || name.ends_with(&format!(".{base}"))),
        EMAIL_NAME if base.contains('@') => Some(name == base),
        EMAIL_NAME => Some(is_host(name.rsplit_once('@')?.1)),
        URI => {
            let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
            Some(is_host(authority.rsplit('@').next()?.split(':').next()?))
        }
        _ => None,
    }
}
