//! Translates a pattern of `java.util.regex` into one of the `regex` crate that matches and captures the same text.
//!
//! Many patterns are valid in both but differ in meaning: in Java, `\w` is ASCII only, `a++` is possessive, and
//! `[a--b]` is a range. So every construct is rewritten, and one without an exact equivalent is an error. The
//! translation is exact only on texts that [`Translation::applies_to`] accepts.

use std::fmt::Write;

use regex::Regex;

/// Java's classes of ASCII characters, by the letter of their escape or the name of their property.
const CLASSES: &[(&str, &str)] = &[
    ("d", "0-9"),
    ("w", "a-zA-Z0-9_"),
    ("s", r"\x20\t-\r"),
    ("h", r"\x20\t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000"),
    ("Alnum", "[:alnum:]"),
    ("Alpha", "[:alpha:]"),
    ("ASCII", "[:ascii:]"),
    ("Blank", "[:blank:]"),
    ("Cntrl", "[:cntrl:]"),
    ("Digit", "[:digit:]"),
    ("Graph", "[:graph:]"),
    ("Lower", "[:lower:]"),
    ("Print", "[:print:]"),
    ("Punct", "[:punct:]"),
    ("Space", "[:space:]"),
    ("Upper", "[:upper:]"),
    ("XDigit", "[:xdigit:]"),
];
const CATEGORIES: &[&str] = &["L", "Ll", "Lu", "M", "N", "Nd", "P", "S", "Z"];
/// How deep groups and classes may be nested.
const DEPTH_MAX: usize = 50;

/// A pattern for the `regex` crate.
#[derive(Clone, Debug)]
pub struct Translation {
    /// The translated pattern.
    pub pattern: String,
    ignores_case: bool,
}

impl Translation {
    /// Translates a Java pattern.
    ///
    /// # Errors
    /// A construct is invalid or has no equivalent. The message says which.
    pub fn of(java: &str) -> Result<Translation, String> {
        let mut parser = Parser { rest: &unquote(java), ignores_case: false, folds_unlike_java: false };
        let pattern = parser.alternatives(0)?;
        if !parser.rest.is_empty() {
            return Err("a `)` without its `(`".to_owned());
        }
        if parser.ignores_case && parser.folds_unlike_java {
            return Err("(?i) together with letters or properties beyond ASCII is not supported".to_owned());
        }
        Ok(Translation { pattern, ignores_case: parser.ignores_case })
    }

    /// Compiles the pattern so that it matches only whole texts.
    pub(super) fn whole(&self) -> Result<Regex, String> {
        Regex::new(&format!("^(?:{})$", self.pattern))
            .map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
    }

    /// Whether the translation behaves like Java on `text`. Java treats `.` and `$` differently at line terminators,
    /// and does not case-fold the Kelvin sign and the long s to ASCII letters.
    pub fn applies_to(&self, text: &str) -> bool {
        let has_line_end = text.contains(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']);
        !(has_line_end || self.ignores_case && text.contains(['\u{212a}', '\u{17f}']))
    }
}

/// Replaces `\Q...\E` by escapes.
fn unquote(java: &str) -> String {
    let mut out = String::new();
    let mut letters = java.chars();
    while let Some(letter) = letters.next() {
        if letter == '\\'
            && let Some(rest) = letters.as_str().strip_prefix('Q')
        {
            let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            out.extend(quoted.chars().map(escaped));
            letters = after.chars();
        } else {
            out.push(letter);
            out.extend(if letter == '\\' { letters.next() } else { None });
        }
    }
    out
}

/// Escapes a character so that it is a literal in any position, in both syntaxes.
fn escaped(letter: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(letter))
}

enum Item {
    Letter(char),
    Class(String),
}

struct Parser<'a> {
    rest: &'a str,
    ignores_case: bool,
    /// Whether the pattern has characters or properties that `(?i)` would fold differently than Java does.
    folds_unlike_java: bool,
}

impl Parser<'_> {
    fn next(&mut self) -> Result<char, String> {
        let letter = self.rest.chars().next().ok_or("the pattern ends early")?;
        self.rest = &self.rest[letter.len_utf8()..];
        Ok(letter)
    }

    fn skip(&mut self, start: &str) -> bool {
        self.rest.strip_prefix(start).map(|rest| self.rest = rest).is_some()
    }

    fn until(&mut self, end: char) -> Result<String, String> {
        let (text, rest) = self.rest.split_once(end).ok_or_else(|| format!("a `{end}` is missing"))?;
        self.rest = rest;
        Ok(text.to_owned())
    }

    /// Translates alternatives up to a `)` or the end of the pattern.
    fn alternatives(&mut self, depth: usize) -> Result<String, String> {
        let mut out = String::new();
        while !self.rest.is_empty() && !self.rest.starts_with(')') {
            let (atom, may_repeat) = match self.next()? {
                sign @ ('|' | '^' | '$') => (sign.to_string(), false),
                '\\' if self.skip("A") => ("^".to_owned(), false),
                '\\' if self.skip("z") || self.skip("Z") => ("$".to_owned(), false),
                '.' => (".".to_owned(), true),
                '(' => self.group(depth + 1)?,
                '[' => (self.class(depth + 1)?, true),
                sign @ ('*' | '+' | '?' | '{') => {
                    return Err(format!("a `{sign}` that is possessive or repeats nothing is not supported"));
                }
                letter => match self.item(letter)? {
                    Item::Letter(letter) => (escaped(letter), true),
                    Item::Class(class) => (class, true),
                },
            };
            let repetition = if may_repeat { self.repetition()? } else { String::new() };
            // Java and the `regex` crate differ in what a repeated, possibly empty group captures, and in when the
            // repetition stops.
            if !matches!(&*repetition, "" | "?" | "??")
                && atom.starts_with('(')
                && Regex::new(&atom).is_ok_and(|group| group.is_match(""))
            {
                return Err("the repetition of a group that can be empty is not supported".to_owned());
            }
            out.extend([atom, repetition]);
        }
        Ok(out)
    }

    fn repetition(&mut self) -> Result<String, String> {
        let mut out = match ["*", "+", "?"].into_iter().find(|sign| self.skip(sign)) {
            Some(sign) => sign.to_owned(),
            None if self.skip("{") => {
                let bounds = self.until('}')?;
                if bounds.starts_with(',')
                    || !bounds.bytes().all(|byte| byte.is_ascii_digit() || byte == b',')
                {
                    return Err(format!("{{{bounds}}} is no repetition"));
                }
                format!("{{{bounds}}}")
            }
            None => return Ok(String::new()),
        };
        out.extend(self.skip("?").then_some('?'));
        Ok(out)
    }

    /// Translates a group, starting after its `(`. Also returns whether the group may be repeated, which is false for a
    /// bare `(?flags)`.
    fn group(&mut self, depth: usize) -> Result<(String, bool), String> {
        let mut head = "(".to_owned();
        if self.rest.starts_with("?<")
            && self.rest[2..].starts_with(|letter: char| letter.is_ascii_alphabetic())
        {
            let _ = write!(head, "{}>", self.until('>')?);
        } else if self.skip("?") {
            // The `s` and `m` flags have no effect, because texts with line terminators are excluded.
            let end = self.rest.find(|letter| !"ism-".contains(letter)).unwrap_or(self.rest.len());
            let flags = &self.rest[..end];
            self.ignores_case |= flags.contains('i');
            self.rest = &self.rest[end..];
            match self.next()? {
                ')' => return Ok((format!("(?{flags})"), false)),
                ':' => head = format!("(?{flags}:"),
                other => {
                    return Err(format!(
                        "(?{flags}{other} is not supported, nor any other lookaround or atomic group"
                    ));
                }
            }
        }
        if depth > DEPTH_MAX {
            return Err("groups are nested too deeply".to_owned());
        }
        let inner = self.alternatives(depth)?;
        self.next()?;
        Ok((format!("{head}{inner})"), true))
    }

    /// Translates a character class, starting after its `[`.
    fn class(&mut self, depth: usize) -> Result<String, String> {
        if depth > DEPTH_MAX {
            return Err("classes are nested too deeply".to_owned());
        }
        let mut out = if self.skip("^") { "[^" } else { "[" }.to_owned();
        let start = out.len();
        loop {
            let item = match self.next()? {
                ']' if out.len() > start => return Ok(out + "]"),
                '[' => Item::Class(self.class(depth + 1)?),
                // Support only the common form of intersection, `[a-z&&[^b]]`. Java's semantics differ for the others.
                '&' if start == 1 && out.len() > start && self.skip("&[") => {
                    let other = self.class(depth + 1)?;
                    if self.skip("]") {
                        return Ok(format!("{out}&&{other}]"));
                    }
                    return Err("an intersection must be the end of its class".to_owned());
                }
                '&' if self.rest.starts_with('&') => {
                    return Err("this form of `&&` is not supported".to_owned());
                }
                letter => self.item(letter)?,
            };
            match item {
                Item::Class(class) => out.push_str(&class),
                Item::Letter(low) => {
                    out.push_str(&escaped(low));
                    if !self.rest.starts_with("-]") && !self.rest.starts_with("-[") && self.skip("-") {
                        let letter = self.next()?;
                        let Item::Letter(high) = self.item(letter)? else {
                            return Err("a range ends with a class".to_owned());
                        };
                        out.extend(["-", &escaped(high)]);
                    }
                }
            }
        }
    }

    /// Translates a literal character or, if `first` is a backslash, the escape that follows.
    fn item(&mut self, first: char) -> Result<Item, String> {
        let item = if first == '\\' { self.escape()? } else { Item::Letter(first) };
        self.folds_unlike_java |= matches!(item, Item::Letter(letter) if !letter.is_ascii());
        Ok(item)
    }

    fn escape(&mut self) -> Result<Item, String> {
        let letter = self.next()?;
        let unsupported = |name: &str| format!("\\{letter}{name} is not supported");
        let class = |name: &str| {
            let not = if letter.is_ascii_uppercase() { "^" } else { "" };
            let ascii =
                CLASSES.iter().find(|(known, _)| *known == name).map(|(_, class)| format!("[{not}{class}]"));
            let category = || CATEGORIES.contains(&name).then(|| format!(r"[{not}\p{{{name}}}]"));
            ascii.or_else(category).map(Item::Class)
        };
        let mut code = |digits: usize| {
            let text = if digits == 2 && self.skip("{") {
                self.until('}')?
            } else {
                (0..digits).map(|_| self.next()).collect::<Result<String, _>>()?
            };
            u32::from_str_radix(&text, 16)
                .ok()
                .and_then(char::from_u32)
                .map(Item::Letter)
                .ok_or_else(|| unsupported(&text))
        };
        match letter {
            'x' => code(2),
            'u' => code(4),
            't' => Ok(Item::Letter('\t')),
            'n' => Ok(Item::Letter('\n')),
            'r' => Ok(Item::Letter('\r')),
            'd' | 'w' | 's' | 'h' | 'D' | 'W' | 'S' | 'H' => {
                class(&letter.to_ascii_lowercase().to_string()).ok_or_else(|| unsupported(""))
            }
            'p' | 'P' => {
                let name = if self.skip("{") { self.until('}')? } else { self.next()?.to_string() };
                self.folds_unlike_java |= CATEGORIES.contains(&&*name) || matches!(&*name, "Lower" | "Upper");
                match class(&name) {
                    Some(item) if !name.starts_with(char::is_lowercase) => Ok(item),
                    _ => Err(unsupported(&format!("{{{name}}}"))),
                }
            }
            _ if letter.is_ascii_alphanumeric() => Err(unsupported("")),
            _ => Ok(Item::Letter(letter)),
        }
    }
}
