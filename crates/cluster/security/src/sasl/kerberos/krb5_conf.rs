//! The settings of `krb5.conf` that Chronik uses. The file is shared with other programs, so anything else in it is
//! skipped. If a single-valued setting appears several times, the first occurrence counts.

use super::crypto::Etype;

const CLOCK_SKEW_MS: i64 = 300_000;

/// The settings in the file, each as its path (section, subsections and name) and its value.
#[derive(Clone, Debug, Default)]
pub struct Krb5Conf(Vec<(Vec<String>, String)>);

impl Krb5Conf {
    /// Parses the text of a file. The caller must have expanded its `include` lines.
    pub fn parse(text: &str) -> Krb5Conf {
        const DEPTH_MAX: usize = 3;
        let mut relations = Vec::new();
        let mut path = Vec::<String>::new();
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])).peekable();
        while let Some(line) = lines.next() {
            if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                path = vec![section.trim().to_owned()];
            } else if line.starts_with('}') {
                path.truncate(path.len().saturating_sub(1).max(1));
            } else if let Some((name, value)) = line.split_once('=') {
                path.push(name.trim().to_owned());
                let value = value.trim();
                // The brace that opens a subsection may be on the next line.
                if value == "{" || value.is_empty() && lines.next_if_eq(&"{").is_some() {
                    continue;
                }
                if path.len() <= DEPTH_MAX {
                    relations.push((path.clone(), value.trim_matches('"').to_owned()));
                }
                path.pop();
            }
        }
        Krb5Conf(relations)
    }

    /// Returns a setting of `[libdefaults]`.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.values(&["libdefaults", name]).first().copied()
    }

    pub fn default_realm(&self) -> Option<&str> {
        self.setting("default_realm")
    }

    /// Returns the KDCs of a realm, as `host` or `host:port`.
    pub fn kdcs(&self, realm: &str) -> Vec<&str> {
        self.values(&["realms", realm, "kdc"]).into_iter().flat_map(str::split_whitespace).collect()
    }

    /// Returns the realm that `[domain_realm]` gives to a host or to its closest domain.
    pub fn realm_of(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        [host]
            .into_iter()
            .chain(domains)
            .find_map(|name| self.values(&["domain_realm", name]).first().copied())
    }

    /// Returns a duration of `[libdefaults]` in milliseconds. A number without the suffix `s`, `m` or `h` is in units
    /// of `unit_ms`.
    pub fn duration_ms(&self, name: &str, unit_ms: i64) -> Option<i64> {
        let text = self.setting(name)?.split_whitespace().next()?;
        let units = [("s", 1000), ("m", 60_000), ("h", 3_600_000), ("", unit_ms)];
        let (number, unit) =
            units.into_iter().find_map(|(end, unit)| Some((text.strip_suffix(end)?, unit)))?;
        Some(i64::from(number.parse::<u32>().ok()?) * unit)
    }

    pub(super) fn clock_skew_ms(&self) -> i64 {
        self.duration_ms("clockskew", 1000).unwrap_or(CLOCK_SKEW_MS)
    }

    /// Returns the types in `permitted_enctypes`, in its order.
    pub(super) fn permitted(&self) -> Vec<Etype> {
        let mut permitted = Vec::new();
        let text = self.setting("permitted_enctypes").unwrap_or("default").to_lowercase();
        for word in text.split([' ', '\t', ',']) {
            let name = word.trim_start_matches(['+', '-']);
            let is_named = |etype: &Etype| {
                matches!(name, "default" | "aes")
                    || etype.names().contains(&name)
                    || name.parse() == Ok(*etype as i64)
            };
            for etype in Etype::ALL.into_iter().filter(is_named) {
                if word.starts_with('-') {
                    permitted.retain(|known| *known != etype);
                } else if !permitted.contains(&etype) {
                    permitted.push(etype);
                }
            }
        }
        permitted
    }

    fn values(&self, path: &[&str]) -> Vec<&str> {
        self.0.iter().filter(|(known, _)| known == path).map(|(_, value)| value.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_as_distributions_write_it() {
        let krb5 = Krb5Conf::parse(
            "# default_realm = NOT\n[libdefaults]\n dns_lookup_kdc =\n default_realm = A.TEST\n default_realm = LATER\n\
             clockskew = 2m\n permitted_enctypes = aes256-sha2 rc4-hmac, DEFAULT -aes128-cts\n\
             [realms]\n A.TEST = {\n kdc = one:88\n names = {\n kdc = not\n }\n kdc = two\n }\n\
             B.TEST =\n {\n kdc = b\n }\n\
             [domain_realm]\n .b.test = B.TEST\n own.b.test = A.TEST\n",
        );
        assert_eq!((krb5.default_realm(), krb5.clock_skew_ms()), (Some("A.TEST"), 120_000));
        assert_eq!((krb5.kdcs("A.TEST"), krb5.kdcs("B.TEST")), (vec!["one:88", "two"], vec!["b"]));
        let realms = ["x.y.b.test", "own.b.test", "b.test"].map(|host| krb5.realm_of(host));
        assert_eq!(realms, [Some("B.TEST"), Some("A.TEST"), None]);
        assert_eq!(krb5.permitted(), [Etype::Aes256Sha384, Etype::Aes256Sha1, Etype::Aes128Sha256]);
    }
}
