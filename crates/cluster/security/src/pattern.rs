//! Matches and replaces with Java's patterns, for the rules that map certificates and Kerberos principals to users.
//!
//! The patterns are translated for the `regex` crate. Each operation either gives the same result as in Java, or
//! returns `None` for a text on which the translated pattern might behave differently.

use chronik_config::java_regex::Translation;
use regex::Regex;

/// A compiled `java.util.regex.Pattern`.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    translation: Translation,
    /// The anchored pattern, which must match the entire input.
    whole: Regex,
    /// The unanchored pattern, which finds the parts to replace.
    anywhere: Regex,
}

/// A replacement text with references to the groups of a pattern.
#[derive(Clone, Debug)]
pub(crate) struct Replacement(Vec<Piece>);

#[derive(Clone, Copy, Debug)]
enum Piece {
    Letter(char),
    Group(usize),
}

/// The `L` or `U` at the end of a rule.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Keep,
    Lower,
    Upper,
}

impl Case {
    /// Reads an `L` or `U` if `text` starts with one, and returns the rest.
    pub(crate) fn read(text: &str) -> (Case, &str) {
        match text.as_bytes().first() {
            Some(b'L') => (Case::Lower, &text[1..]),
            Some(b'U') => (Case::Upper, &text[1..]),
            _ => (Case::Keep, text),
        }
    }

    pub(crate) fn apply(self, name: String) -> String {
        match self {
            Case::Keep => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }
    }
}

impl Pattern {
    /// Compiles a pattern. The error names the construct that is invalid or has no equivalent.
    pub(crate) fn new(java: &str) -> Result<Pattern, String> {
        let translation = Translation::of(java)?;
        let compile = |pattern: &str| {
            // Keep only the last line of the error: the others would show the translated pattern.
            Regex::new(pattern)
                .map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
        };
        let whole = compile(&format!("^(?:{})$", translation.pattern))?;
        let anywhere = compile(&translation.pattern)?;
        Ok(Pattern { translation, whole, anywhere })
    }

    /// Whether the pattern matches all of `text`.
    pub(crate) fn matches(&self, text: &str) -> Option<bool> {
        self.translation.applies_to(text).then(|| self.whole.is_match(text))
    }

    /// Replaces the first `count` matches. As in Java, an empty match directly after another match counts too.
    pub(crate) fn replace(&self, text: &str, replacement: &Replacement, count: usize) -> Option<String> {
        if !self.translation.applies_to(text) {
            return None;
        }
        let mut replaced = String::new();
        let mut copied = 0;
        let mut from = Some(0);
        for _ in 0..count {
            let Some(groups) = from.and_then(|from| self.anywhere.captures_at(text, from)) else { break };
            let found = groups.get_match();
            replaced.push_str(&text[copied..found.start()]);
            for piece in &replacement.0 {
                match *piece {
                    Piece::Letter(letter) => replaced.push(letter),
                    Piece::Group(index) => {
                        replaced.push_str(groups.get(index).map_or("", |group| group.as_str()));
                    }
                }
            }
            copied = found.end();
            from = if found.is_empty() {
                text[copied..].chars().next().map(|next| copied + next.len_utf8())
            } else {
                Some(copied)
            };
        }
        Some(replaced + &text[copied..])
    }

    /// Reads a replacement as Java's `Matcher` does: `$12` is group 12 if there is one, else group 1 and a `2`. With
    /// `allows_one_unknown`, the first `$n` that names no group is literal text, provided that the pattern has groups.
    pub(crate) fn replacement(
        &self,
        text: &str,
        mut allows_one_unknown: bool,
    ) -> Result<Replacement, String> {
        let groups = self.anywhere.captures_len() - 1;
        let mut pieces = Vec::new();
        let mut letters = text.chars().peekable();
        let digit = |letter: &char| letter.to_digit(10).map(|digit| digit as usize);
        while let Some(letter) = letters.next() {
            pieces.push(match letter {
                '\\' => Piece::Letter(letters.next().ok_or("the replacement ends with a backslash")?),
                '$' if letters.next_if_eq(&'{').is_some() => {
                    let name: String =
                        std::iter::from_fn(|| letters.next_if(char::is_ascii_alphanumeric)).collect();
                    let index = self.anywhere.capture_names().position(|known| known == Some(&name));
                    Piece::Group(
                        letters.next_if_eq(&'}').and(index).ok_or(format!("there is no group {name}"))?,
                    )
                }
                '$' => match letters.peek().and_then(digit) {
                    Some(mut index) if index <= groups => {
                        letters.next();
                        while let Some(longer) = letters
                            .peek()
                            .and_then(digit)
                            .map(|next| index * 10 + next)
                            .filter(|longer| *longer <= groups)
                        {
                            letters.next();
                            index = longer;
                        }
                        Piece::Group(index)
                    }
                    Some(_) if groups > 0 && std::mem::take(&mut allows_one_unknown) => Piece::Letter('$'),
                    _ => return Err("a `$` in the replacement names no group".to_owned()),
                },
                _ => Piece::Letter(letter),
            });
        }
        Ok(Replacement(pieces))
    }
}
