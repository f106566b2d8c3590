//! A broker's setting as the command line gives it, which may be a password.

use std::fmt;

use anyhow::{Result, anyhow};
use chronik_admin::text::without_unit;
use chronik_config::{Scope, Secret, find};

/// A key and its value. The value is printed only as far as the table of keys allows.
#[derive(Clone, Debug)]
pub struct Assignment {
    pub key: String,
    value: Secret,
}

impl Assignment {
    /// Wraps an argument for [`Assignment::parse_all`]. It never fails, because clap would quote the argument.
    #[expect(clippy::unnecessary_wraps, reason = "the signature of a value parser")]
    pub fn argument(text: &str) -> Result<Secret, std::convert::Infallible> {
        Ok(Secret::new(text))
    }

    /// Parses each `key=value`. An error names a malformed argument by its position.
    pub fn parse_all(arguments: &[Secret]) -> Result<Vec<Assignment>> {
        let parse = |(argument, number): (&Secret, u32)| {
            let pair = argument.reveal().split_once('=').map(|(key, value)| (key.trim(), value));
            let is_key = |key: &str| !key.is_empty() && !key.contains(char::is_whitespace);
            let (key, value) = pair.filter(|(key, _)| is_key(key)).ok_or_else(|| {
                anyhow!("write setting number {number} as key=value, in quotes if the value has spaces")
            })?;
            let value = without_unit(key, value).map_err(anyhow::Error::msg)?;
            Ok(Assignment { key: key.to_owned(), value: Secret::new(value) })
        };
        arguments.iter().zip(1..).map(parse).collect()
    }

    /// Returns the key and the value in clear text, for the request.
    pub fn reveal(&self) -> (String, String) {
        (self.key.clone(), self.value.reveal().to_owned())
    }
}

/// Shows the value, unless it is a password, or its key is unknown and may be a password's, misspelt.
impl fmt::Display for Assignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = find(Scope::Broker, &self.key).and_then(|key| key.shown(self.value.reveal()));
        f.write_str(shown.as_deref().unwrap_or("[hidden]"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_form_shows_a_password() {
        let parse = |text: &str| Assignment::parse_all(&[Secret::new(text)]).map(|mut all| all.remove(0));
        for text in [
            "ssl.key.password=hunter2",
            "listener.name.a.plain.sasl.jaas.config=M required password=hunter2;",
            "ssl.key.pasword=hunter2",
            "sasl.oauthbearer.token.endpoint.url=https://me:hunter2@host/",
        ] {
            let one = parse(text).unwrap();
            assert!(
                !format!("{one} {one:?}").contains("hunter2") && one.reveal().1.contains("hunter2"),
                "{text}"
            );
        }
        assert!(!parse("ssl.key.password:hunter2").unwrap_err().to_string().contains("hunter2"));
        assert_eq!(parse("log.retention.ms=1s").unwrap().to_string(), "1000");
    }
}
