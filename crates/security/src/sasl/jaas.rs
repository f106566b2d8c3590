//! `sasl.jaas.config` as Kafka writes it (`JaasConfig`, KIP-85): a module's class, a flag, and options up to a semicolon.
//!
//! Chronik loads no modules; their names are taken as they are, the options are what counts.

use std::collections::BTreeMap;
use std::fmt;

use chronik_config::{Lookup, SaslConfig};

use super::ClientError;

/// One entry.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct JaasEntry {
    options: BTreeMap<String, String>,
}

impl fmt::Debug for JaasEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.options.keys()).finish()
    }
}

/// The text has another form. It may hold passwords, so it is not shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("sasl.jaas.config must be of the form: module.Class required name=\"value\" ... ;")]
pub struct JaasError;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

impl JaasEntry {
    /// Reads an entry; of several the first.
    ///
    /// # Errors
    /// It has another form.
    pub fn parse(text: &str) -> Result<JaasEntry, JaasError> {
        let mut tokens = Tokens(text);
        let class = tokens.next().ok_or(JaasError)?;
        let flag = tokens.next().ok_or(JaasError)?;
        if class == ";" || !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(JaasError);
        }
        let mut options = BTreeMap::new();
        loop {
            let name = tokens.next().ok_or(JaasError)?;
            if name == ";" {
                return Ok(JaasEntry { options });
            }
            if tokens.next().as_deref() != Some("=") {
                return Err(JaasError);
            }
            let value = tokens.next().filter(|value| value != ";").ok_or(JaasError)?;
            options.insert(name, value);
        }
    }

    /// The entry with which this node or client logs in itself.
    ///
    /// # Errors
    /// There is none, or it has another form.
    pub fn own(sasl: &SaslConfig) -> Result<JaasEntry, ClientError> {
        let text = sasl.jaas.get(&sasl.own_mechanism);
        Ok(JaasEntry::parse(
            text.ok_or_else(|| ClientError::NoEntry(sasl.own_mechanism.to_string()))?.reveal(),
        )?)
    }

    /// The names of its options.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.options.keys().map(String::as_str)
    }

    /// The value of an option.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// The password of each user of PLAIN (`user_alice="secret"`).
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.with_prefix("user_")
    }

    /// The options whose names begin so, without that beginning.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        self.options
            .iter()
            .filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }
}

/// The options `ssl.*` of OAUTHBEARER are for the connection to the identity provider.
impl Lookup for JaasEntry {
    fn get(&self, name: &str) -> Option<&str> {
        self.option(name)
    }
}

/// Words, quoted texts and single signs.
struct Tokens<'a>(&'a str);

impl Iterator for Tokens<'_> {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.0 = self.0.trim_start();
        let first = self.0.chars().next()?;
        if matches!(first, '"' | '\'') {
            return self.quoted(first);
        }
        let is_sign = |letter: char| matches!(letter, '=' | ';' | '"' | '\'') || letter.is_whitespace();
        let end = if is_sign(first) { 1 } else { self.0.find(is_sign).unwrap_or(self.0.len()) };
        let (token, rest) = self.0.split_at(end);
        self.0 = rest;
        Some(token.to_owned())
    }
}

impl Tokens<'_> {
    fn quoted(&mut self, quote: char) -> Option<String> {
        let mut text = String::new();
        let mut letters = self.0.char_indices().skip(1);
        while let Some((at, letter)) = letters.next() {
            match letter {
                '\\' => text.push(match letters.next()?.1 {
                    'n' => '\n',
                    't' => '\t',
                    'r' => '\r',
                    other => other,
                }),
                end if end == quote => {
                    self.0 = &self.0[at + 1..];
                    return Some(text);
                }
                other => text.push(other),
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_read_as_kafka_reads_them() {
        let text = r#" org.apache.kafka.common.security.plain.PlainLoginModule Required
            username=admin password="a\"b;='c" user_admin='x y' user_bob=""; trailing"#;
        let entry = JaasEntry::parse(text).unwrap();
        assert_eq!(entry.option("username"), Some("admin"));
        assert_eq!(entry.option("password"), Some("a\"b;='c"));
        assert_eq!(entry.users().collect::<Vec<_>>(), [("admin", "x y"), ("bob", "")]);
        assert!(!format!("{entry:?}").contains("x y"));
        JaasEntry::parse("a.B required;").unwrap();
    }

    #[test]
    fn anything_else_is_refused() {
        for text in [
            "",
            "a.B",
            "a.B required",
            "a.B maybe;",
            "a.B required x;",
            "a.B required x=;",
            "a.B required x=\"y;",
        ] {
            assert_eq!(JaasEntry::parse(text), Err(JaasError), "{text}");
        }
    }
}
