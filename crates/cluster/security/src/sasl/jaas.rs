//! JAAS entries: a login module class, a control flag, and options, ending in a semicolon. An entry appears alone in
//! `sasl.jaas.config` (Kafka's `JaasConfig`, KIP-85), or in a section of a JAAS file (Java's `ConfigFile`).
//!
//! Chronik loads no login modules and uses only the options.

use std::fmt;

use chronik_config::Lookup;
use chronik_types::SortedMap;

/// The options of a JAAS entry.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct JaasEntry {
    options: SortedMap<String, String>,
}

impl fmt::Debug for JaasEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.options.keys()).finish()
    }
}

/// A syntax error in `sasl.jaas.config`. The message omits the text, which may contain passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("sasl.jaas.config must be of the form: module.Class required name=\"value\" ... ;")]
pub struct JaasError;

/// A syntax error in a JAAS file. The message gives only the line number, because the text may contain passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct JaasFileError {
    line: usize,
    what: &'static str,
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

impl JaasEntry {
    /// Creates an entry with these options.
    pub fn of(options: &[(&str, &str)]) -> JaasEntry {
        JaasEntry {
            options: options.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    /// Parses the single entry of `sasl.jaas.config`.
    ///
    /// # Errors
    /// The text is malformed.
    pub fn parse(text: &str) -> Result<JaasEntry, JaasError> {
        let mut tokens = Tokens(text);
        let (_, entry) = tokens.next().and_then(|class| tokens.module(class)).ok_or(JaasError)?;
        if tokens.next().is_none() { Ok(entry) } else { Err(JaasError) }
    }

    /// Parses a JAAS file, expanding `${name}` in values from the system `properties`. The modules of a section are
    /// merged into one entry. As in Kafka, the first value of an option wins, and only `PlainLoginModule` can define
    /// users.
    ///
    /// # Errors
    /// The text is malformed, repeats a section, or refers to a property that is not set.
    pub fn parse_file(
        text: &str,
        properties: &SortedMap<String, String>,
    ) -> Result<SortedMap<String, JaasEntry>, JaasFileError> {
        const FORM: &str =
            "expected a section of the form: Name { module.Class required name=\"value\" ... ; };";
        let mut tokens = Tokens(text);
        let mut sections = SortedMap::new();
        let fail = |rest: &Tokens<'_>, what| JaasFileError {
            line: text[..text.len() - rest.0.len()].matches('\n').count() + 1,
            what,
        };
        while let Some(name) = tokens.next() {
            let name = name
                .text()
                .and_then(|name| tokens.sign('{').map(|()| name))
                .ok_or_else(|| fail(&tokens, FORM))?;
            let mut section = JaasEntry::default();
            while let Some(class) = tokens.next().filter(|token| *token != Token::Sign('}')) {
                let (class, module) = tokens.module(class).ok_or_else(|| fail(&tokens, FORM))?;
                for (option, value) in module.options {
                    let value = expand(&value, properties);
                    let value = value
                        .ok_or_else(|| fail(&tokens, "a value names a ${property} that no -D option sets"))?;
                    if !option.starts_with("user_") || class.ends_with(".PlainLoginModule") {
                        section.options.entry(option).or_insert(value);
                    }
                }
            }
            tokens.sign(';').ok_or_else(|| fail(&tokens, FORM))?;
            if sections.insert(name, section).is_some() {
                return Err(fail(&tokens, "a section of this name is there already"));
            }
        }
        Ok(sections)
    }

    /// The entry as a value of `sasl.jaas.config`, with its passwords.
    pub fn to_text(&self) -> String {
        let quoted = |text: &str| {
            format!(
                "\"{}\"",
                text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r")
            )
        };
        let options = self.options.iter().map(|(name, value)| [quoted(name), quoted(value)].join("="));
        format!("LoginModule required {};", options.collect::<Vec<_>>().join(" "))
    }

    /// Returns the names of the entry's options.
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

    /// Returns the options whose names start with `prefix`, with the prefix stripped.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&str, &str)> {
        self.options
            .iter()
            .filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }
}

/// Exposes the options as settings, because the `ssl.*` options of an OAUTHBEARER entry configure the connection to the
/// identity provider.
impl Lookup for JaasEntry {
    fn get(&self, name: &str) -> Option<&str> {
        self.option(name)
    }
}

/// Replaces `${name}` as Java's `PropertyExpander` does; `None` if a property is not set.
fn expand(mut value: &str, properties: &SortedMap<String, String>) -> Option<String> {
    let mut expanded = String::new();
    while let Some((before, rest)) = value.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        expanded.push_str(before);
        match name {
            "/" => expanded.push('/'),
            _ if name.starts_with('{') => expanded.extend(["${", name, "}"]),
            _ => expanded.push_str(properties.get(name)?),
        }
        value = after;
    }
    Some(expanded + value)
}

#[derive(PartialEq, Eq)]
enum Token {
    /// A word, or a quoted string without its quotes.
    Text(String),
    Sign(char),
}

impl Token {
    fn text(self) -> Option<String> {
        match self {
            Token::Text(text) => Some(text),
            Token::Sign(_) => None,
        }
    }
}

/// Tokens as Java's `StreamTokenizer` reads them, but words may also be numbers and hold other punctuation.
struct Tokens<'a>(&'a str);

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        let is_space = |letter: char| letter <= ' ' || letter == '\u{feff}';
        self.0 = self.0.trim_start_matches(is_space);
        // As in Java, even a single slash starts a comment.
        while let Some(comment) = self.0.strip_prefix('/') {
            let end = comment
                .strip_prefix('*')
                .map_or(comment.split_once(['\n', '\r']), |block| block.split_once("*/"));
            self.0 = end.map_or("", |(_, rest)| rest).trim_start_matches(is_space);
        }
        let first = self.0.chars().next()?;
        let is_sign = |letter: char| "=;{}\"'/".contains(letter);
        if !is_sign(first) {
            let (word, rest) = self
                .0
                .split_at(self.0.find(|letter| is_sign(letter) || is_space(letter)).unwrap_or(self.0.len()));
            self.0 = rest;
            return Some(Token::Text(word.to_owned()));
        }
        self.0 = &self.0[1..];
        Some(if matches!(first, '"' | '\'') { Token::Text(self.quoted(first)) } else { Token::Sign(first) })
    }
}

impl Tokens<'_> {
    fn sign(&mut self, wanted: char) -> Option<()> {
        (self.next()? == Token::Sign(wanted)).then_some(())
    }

    /// Parses the rest of a login module entry after its `class`, up to the semicolon. Returns the class name and the
    /// options.
    fn module(&mut self, class: Token) -> Option<(String, JaasEntry)> {
        let class = class.text()?;
        let flag = self.next()?.text()?;
        FLAGS.iter().find(|known| known.eq_ignore_ascii_case(&flag))?;
        let mut options = SortedMap::new();
        loop {
            let name = match self.next()? {
                Token::Sign(';') => return Some((class, JaasEntry { options })),
                name => name.text()?,
            };
            self.sign('=')?;
            options.insert(name, self.next()?.text()?);
        }
    }

    /// The text up to the closing quote, or to the end of the line.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(letter) = self.take(|_| true).filter(|letter| ![quote, '\n', '\r'].contains(letter)) {
            text.extend(if letter == '\\' { self.escaped() } else { Some(letter) });
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.take(|_| true)? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                let more = std::iter::from_fn(|| self.take(|digit| digit.is_digit(8)));
                let digits = std::iter::once(first).chain(more.take(if first <= '3' { 2 } else { 1 }));
                char::from(digits.fold(0, |code, digit| code * 8 + (digit as u8 - b'0')))
            }
            other => other,
        })
    }

    /// Consumes the next character if it satisfies the predicate.
    fn take(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let letter = self.0.chars().next().filter(|letter| is_wanted(*letter))?;
        self.0 = &self.0[letter.len_utf8()..];
        Some(letter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_read_as_kafka_reads_them() {
        let text = r#" org.apache.kafka.common.security.plain.PlainLoginModule Required
            username=admin password="a\"b;='c" user_admin='x y' /* user_carol="gone" */ user_bob="" sign=";" octal="\101";
            // user_dave="gone"
        "#;
        let entry = JaasEntry::parse(text).unwrap();
        assert_eq!(entry.option("username"), Some("admin"));
        assert_eq!(entry.option("password"), Some("a\"b;='c"));
        assert_eq!(entry.users().collect::<Vec<_>>(), [("admin", "x y"), ("bob", "")]);
        assert!(!format!("{entry:?}").contains("x y"));
        assert_eq!((entry.option("sign"), entry.option("octal")), (Some(";"), Some("A")));
        assert_eq!(JaasEntry::parse(&entry.to_text()), Ok(entry));
        JaasEntry::parse("a.B required;").unwrap();
    }

    #[test]
    fn a_value_cannot_inject_other_options() {
        for nasty in [r#"a" username="root\"#, "a\n useTicketCache=true; //", "a\r useKeyTab='true'; /*"] {
            let entry = JaasEntry::of(&[("principal", nasty), ("password", nasty)]);
            assert_eq!(JaasEntry::parse(&entry.to_text()), Ok(entry));
        }
    }

    #[test]
    fn a_file_has_sections_of_several_modules() {
        let text = r#"// The brokers' users.
            KafkaServer {
                a.ScramLoginModule required username="node" password="${secret}" user_eve="not for PLAIN";
                a.PlainLoginModule required username="other" user_alice="a";
            };
            inside.KafkaServer{a.PlainLoginModule sufficient user_bob="b";};"#;
        let properties = SortedMap::from([("secret".to_owned(), "sesame".to_owned())]);
        let sections = JaasEntry::parse_file(text, &properties).unwrap();
        let general = &sections["KafkaServer"];
        assert_eq!((general.option("username"), general.option("password")), (Some("node"), Some("sesame")));
        assert_eq!(general.users().collect::<Vec<_>>(), [("alice", "a")]);
        assert_eq!(sections["inside.KafkaServer"].option("user_bob"), Some("b"));
        assert_eq!(JaasEntry::parse_file(text, &SortedMap::new()).unwrap_err().line, 3);
        for text in ["A {", "A { b required; }", "A { b required };", "A { }; A { };", "{ };"] {
            assert!(JaasEntry::parse_file(text, &properties).is_err(), "{text}");
        }
    }

    #[test]
    fn anything_else_is_refused() {
        for text in [
            "",
            "a.B",
            "a.B required",
            "a.B maybe;",
            "a.B required; c.D required;",
            "a.B required x;",
            "a.B required x=;",
            "a.B required x=\"y;",
        ] {
            assert_eq!(JaasEntry::parse(text), Err(JaasError), "{text}");
        }
    }
}
