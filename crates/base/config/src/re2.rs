//! Translates patterns in RE2 syntax, which Kafka uses (RE2/J's `Parser`), into the syntax of the `regex` crate.
//!
//! Each syntax has constructs that the other rejects or reads differently: `\Qa.b\E`, `a{,5}`, `[a&&b]`, `\<`, `a**`.
//! So the pattern is parsed by RE2's rules, and every literal character is escaped.
//!
//! Patterns come from clients, so compiling and matching are bounded. Matching uses only a lazy DFA, which takes one
//! step per byte and gives up when its state cache is full. The fallback engines of `regex` can take seconds.

use std::fmt::Write;

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input, MatchKind};

/// The largest count in a repetition such as `{2,5}`.
const REPEAT_MAX: u32 = 1000;
/// The classes that have a name, as in `[[:alpha:]]`.
const NAMED: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "word", "xdigit",
];

/// The longest pattern.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// The memory that a compiled pattern may take.
const NFA_BYTES_MAX: usize = 512 << 10;
/// The memory for the states that matching builds, over all texts.
const DFA_BYTES_MAX: usize = 2 << 20;
/// The budget for large (Unicode) character classes, which are slow to build. Each costs 1, or [`FOLDED_CLASS_COST`].
const CLASS_COST_MAX: u32 = 16;
/// The cost of a large class that follows an `i` flag: case folding visits each of its characters.
const FOLDED_CLASS_COST: u32 = 8;

/// Why a pattern cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// It is not in RE2's syntax.
    #[error("does not follow the syntax of RE2")]
    Invalid,
    /// It exceeds a limit.
    #[error("is too complex: use at most 8192 bytes, and fewer repetitions and Unicode classes")]
    TooComplex,
}

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern {
    dfa: DFA,
    cache: Cache,
}

impl Pattern {
    /// Compiles a pattern in RE2's syntax, which must match a whole text.
    ///
    /// # Errors
    /// `Invalid` if it is not in that syntax, `TooComplex` if it exceeds a limit.
    pub fn new(pattern: &str) -> Result<Pattern, PatternError> {
        Pattern::compile("", pattern, r"\z")
    }

    /// Compiles a pattern in RE2's syntax, which may match any part of a text.
    ///
    /// # Errors
    /// `Invalid` if it is not in that syntax, `TooComplex` if it exceeds a limit.
    pub fn anywhere(pattern: &str) -> Result<Pattern, PatternError> {
        Pattern::compile("(?s:.*)", pattern, "")
    }

    fn compile(before: &str, pattern: &str, after: &str) -> Result<Pattern, PatternError> {
        if pattern.len() > TEXT_BYTES_MAX {
            return Err(PatternError::TooComplex);
        }
        let translated = translate(pattern).ok_or(PatternError::Invalid)?;
        if translated.class_cost > CLASS_COST_MAX {
            return Err(PatternError::TooComplex);
        }
        let nfa =
            thompson::Config::new().nfa_size_limit(Some(NFA_BYTES_MAX)).which_captures(WhichCaptures::None);
        let nfa =
            thompson::Compiler::new().configure(nfa).build(&format!("{before}(?:{}){after}", translated.out));
        let nfa = nfa.map_err(|error| {
            error.size_limit().map_or(PatternError::Invalid, |_| PatternError::TooComplex)
        })?;
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(DFA_BYTES_MAX)
            .minimum_cache_clear_count(Some(0));
        let dfa =
            DFA::builder().configure(config).build_from_nfa(nfa).map_err(|_| PatternError::TooComplex)?;
        Ok(Pattern { cache: dfa.create_cache(), dfa })
    }

    /// Whether the text matches.
    ///
    /// # Errors
    /// `TooComplex` if the DFA's state cache, which all calls share, is full.
    pub fn is_match(&mut self, text: &str) -> Result<bool, PatternError> {
        let found = self
            .dfa
            .try_search_fwd(&mut self.cache, &Input::new(text).anchored(Anchored::Yes).earliest(true));
        found.map(|found| found.is_some()).map_err(|_| PatternError::TooComplex)
    }
}

/// Translates a pattern to `regex` syntax, or returns `None` if it is invalid. The result has balanced groups, so it
/// can be embedded in another pattern.
fn translate(pattern: &str) -> Option<Translation<'_>> {
    let mut translation =
        Translation { rest: pattern, out: String::new(), depth: 0, ignores_case: false, class_cost: 0 };
    let mut repeated = false;
    while !translation.rest.is_empty() {
        let repeats = translation.repetition()?;
        if repeats && repeated {
            return None;
        }
        repeated = repeats;
        if !repeats {
            translation.token()?;
        }
    }
    (translation.depth == 0).then_some(translation)
}

struct Translation<'a> {
    rest: &'a str,
    out: String,
    /// The groups that are open.
    depth: usize,
    /// Whether the pattern has had an `i` flag so far.
    ignores_case: bool,
    /// The cost of the large classes so far, limited by [`CLASS_COST_MAX`].
    class_cost: u32,
}

impl<'a> Translation<'a> {
    fn count_large_class(&mut self) {
        self.class_cost += if self.ignores_case { FOLDED_CLASS_COST } else { 1 };
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Consumes and returns the text before `end`, and consumes `end` too.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (before, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(before)
    }

    fn copy(&mut self, bytes: usize) {
        let (copied, rest) = self.rest.split_at(bytes);
        self.out.push_str(copied);
        self.rest = rest;
    }

    /// Writes a literal character, escaped unless it is an ASCII letter or digit.
    fn literal(&mut self, literal: char) {
        if literal.is_ascii_alphanumeric() {
            self.out.push(literal);
        } else {
            write!(self.out, r"\x{{{:X}}}", u32::from(literal)).expect("a string takes everything");
        }
    }

    /// Translates a repetition operator if one is next, and returns whether it did. Returns `None` for invalid or
    /// excessive bounds.
    fn repetition(&mut self) -> Option<bool> {
        let bytes = match self.rest.as_bytes()[0] {
            b'*' | b'+' | b'?' => 1,
            b'{' => match bounds(self.rest) {
                Some((_, least, most)) if least > most || most > REPEAT_MAX => return None,
                Some((bytes, ..)) => bytes,
                None => return Some(false),
            },
            _ => return Some(false),
        };
        self.copy(bytes);
        if self.rest.starts_with('?') {
            self.copy(1);
        }
        Some(true)
    }

    /// Translates the next token, which is not a repetition.
    fn token(&mut self) -> Option<()> {
        match self.next()? {
            '(' => self.open()?,
            ')' => {
                self.depth = self.depth.checked_sub(1)?;
                self.out.push(')');
            }
            special @ ('|' | '^' | '$' | '.') => self.out.push(special),
            '[' => self.class()?,
            '\\' if self.skip("Q") => {
                let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                quoted.chars().for_each(|quoted| self.literal(quoted));
            }
            // In RE2, word boundaries are ASCII-only.
            '\\' if self.rest.starts_with(['A', 'b', 'B', 'z']) => {
                self.out.push_str(r"(?-u:\");
                self.copy(1);
                self.out.push(')');
            }
            '\\' if self.escaped_class()? => {}
            '\\' => {
                let escaped = self.escaped()?;
                self.literal(escaped);
            }
            literal => self.literal(literal),
        }
        Some(())
    }

    /// Translates what follows a `(`: a group, whose name is dropped, or flags.
    fn open(&mut self) -> Option<()> {
        let is_named = self.skip("?P<") || self.skip("?<");
        if is_named {
            let name = self.until(">")?;
            let is_good = |name: char| name.is_ascii_alphanumeric() || name == '_';
            if name.is_empty() || !name.chars().all(is_good) {
                return None;
            }
        }
        if is_named || !self.skip("?") {
            self.depth += 1;
            self.out.push('(');
            return Some(());
        }
        let end = self.rest.find([':', ')'])?;
        let flags = &self.rest[..end];
        let opens = self.rest[end..].starts_with(':');
        let (_, off) = flags.split_once('-').unwrap_or(("", "i"));
        if off.is_empty() || off.contains('-') || !flags.chars().all(|flag| "imsU-".contains(flag)) {
            return None;
        }
        self.depth += usize::from(opens);
        self.ignores_case |= flags.contains('i');
        if flags.is_empty() && !opens {
            self.rest = &self.rest[1..];
        } else {
            self.out.push_str("(?");
            self.copy(end + 1);
        }
        Some(())
    }

    /// Translates a character class, starting after its `[`.
    fn class(&mut self) -> Option<()> {
        self.out.push('[');
        if self.skip("^") {
            self.out.push('^');
        }
        let mut is_first = true;
        while is_first || !self.skip("]") {
            is_first = false;
            if self.rest.starts_with("[:")
                && let Some((name, _)) = self.rest[2..].split_once(":]")
            {
                if !NAMED.contains(&name.strip_prefix('^').unwrap_or(name)) {
                    return None;
                }
                if self.ignores_case && name.starts_with('^') {
                    self.count_large_class();
                }
                self.copy(name.len() + 4);
                continue;
            }
            let is_escape = self.skip("\\");
            if is_escape && self.ignores_case && self.rest.starts_with(['D', 'S', 'W']) {
                self.count_large_class();
            }
            if is_escape && self.escaped_class()? {
                continue;
            }
            let from = if is_escape { self.escaped()? } else { self.next()? };
            self.literal(from);
            if self.rest.starts_with('-') && !self.rest.starts_with("-]") {
                self.copy(1);
                let to = if self.skip("\\") { self.escaped()? } else { self.next()? };
                self.literal(to);
                if self.ignores_case && !to.is_ascii() {
                    self.count_large_class();
                }
            }
        }
        self.out.push(']');
        Some(())
    }

    /// After a backslash: translates a class escape (`\d`, `\pL`) if one is next, and returns whether it did.
    fn escaped_class(&mut self) -> Option<bool> {
        for (letter, members) in [('d', "0-9"), ('s', r"\t\n\f\r "), ('w', "0-9A-Za-z_")] {
            if self.rest.starts_with([letter, letter.to_ascii_uppercase()]) {
                let negation = if self.next()? == letter { "" } else { "^" };
                write!(self.out, "[{negation}{members}]").expect("a string takes everything");
                return Some(true);
            }
        }
        let mut is_not = self.rest.starts_with('P');
        if !self.skip("p") && !self.skip("P") {
            return Some(false);
        }
        self.count_large_class();
        let mut letter = [0; 4];
        let mut name =
            if self.skip("{") { self.until("}")? } else { &*self.next()?.encode_utf8(&mut letter) };
        if let Some(negated) = name.strip_prefix('^') {
            (name, is_not) = (negated, !is_not);
        }
        if !name.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '_') {
            return None;
        }
        write!(self.out, r"\{}{{{name}}}", if is_not { 'P' } else { 'p' })
            .expect("a string takes everything");
        Some(true)
    }

    /// After a backslash: parses the escape and returns the character that it denotes.
    fn escaped(&mut self) -> Option<char> {
        let is_octal = |rest: &str| rest.starts_with(|digit: char| digit.is_digit(8));
        match self.next()? {
            // A single non-zero digit would be a backreference, which RE2 does not support.
            first @ '0'..='7' if first == '0' || is_octal(self.rest) => {
                let mut code = first.to_digit(8)?;
                for _ in 0..2 {
                    if is_octal(self.rest) {
                        code = code * 8 + self.next()?.to_digit(8)?;
                    }
                }
                char::from_u32(code)
            }
            'x' => {
                let digits = if self.skip("{") {
                    self.until("}")?
                } else {
                    let (digits, rest) = self.rest.split_at_checked(2)?;
                    self.rest = rest;
                    digits
                };
                // Check the digits ourselves, because `from_str_radix` also accepts a sign.
                if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                    return None;
                }
                char::from_u32(u32::from_str_radix(digits, 16).ok()?)
            }
            'a' => Some('\x07'),
            'f' => Some('\x0c'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\x0b'),
            other => Some(other).filter(|other| !other.is_ascii_alphanumeric()),
        }
    }
}

/// Parses a leading `{2}`, `{2,}` or `{2,3}` into its length in bytes and its bounds; a missing upper bound equals the
/// lower. Returns `None` if it is not a repetition, so that the brace is literal.
fn bounds(rest: &str) -> Option<(usize, u32, u32)> {
    let number = |text: &str| {
        let is_number = text.bytes().all(|digit| digit.is_ascii_digit());
        let is_good = is_number && !text.is_empty() && (text == "0" || !text.starts_with('0'));
        is_good.then(|| text.parse().unwrap_or(u32::MAX))
    };
    let (braced, _) = rest.strip_prefix('{')?.split_once('}')?;
    let (least, most) = braced.split_once(',').unwrap_or((braced, braced));
    let least = number(least)?;
    Some((braced.len() + 2, least, if most.is_empty() { least } else { number(most)? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RE2/J's result: whether a pattern matches a whole topic name, or is invalid.
    #[test]
    fn patterns_mean_what_they_mean_to_kafka() {
        let cases = [
            (r"\Qa.b\E.*", "a.b-c", Some(true)),
            (r"\Qa.b\E.*", "a-b-c", Some(false)),
            (r"\Qa.b", "a.b", Some(true)),
            (r"a{1}b{0,}[^c-]?", "ab", Some(true)),
            (r"a[[:digit:]\pL]\x2D\x{2E}\056", "a0-..", Some(true)),
            (r"(?P<1>a)|(?<b>b)", "b", Some(true)),
            (r"(?i:A)(?-s)b", "ab", Some(true)),
            (r"[a&&b]", "a", Some(true)),
            (r"[a--]", "-", None),
            (r"a{,5}", "a", Some(false)),
            (r"a**", "a", None),
            (r"a{1001}", "a", None),
            (r"a{2,1}", "a", None),
            (r"(?x)a", "a", None),
            (r"(?=a)a", "a", None),
            (r"\u0061", "a", None),
            (r"[[:none:]]", "a", None),
            (r"a)(b", "ab", None),
            (r"(a", "a", None),
            (r"[a", "a", None),
            (r"a\", "a", None),
        ];
        for (pattern, name, expected) in cases {
            let matches = Pattern::new(pattern).and_then(|mut pattern| pattern.is_match(name));
            assert_eq!(matches, expected.ok_or(PatternError::Invalid), "{pattern}");
        }
    }

    #[test]
    fn a_pattern_cannot_cost_much() {
        let topics: Vec<String> = (0..400).map(|number| format!("orders-{number}")).collect();
        for usual in [&*topics.join("|"), r"(?i)\w{1,200}-\d+", r".{1,249}", r"\pL+-\B?\b\pN+", r"o|orders-7"]
        {
            assert_eq!(Pattern::new(usual).unwrap().is_match("orders-7"), Ok(true), "{usual}");
        }
        for expensive in [
            "a".repeat(9000),
            r"\pL".repeat(17),
            r"(?i)[\x{80}-\x{10FFFF}]".repeat(5),
            "((){1000}.){1000}".repeat(9),
        ] {
            assert_eq!(Pattern::new(&expensive).err(), Some(PatternError::TooComplex), "{expensive}");
        }
        // Each position of the text needs a state of its own.
        let text: String =
            (0..8000).map(|number: u32| format!("{:b}", number.pow(2))).collect::<Vec<_>>().concat();
        assert_eq!(Pattern::new(".*1.{40}").unwrap().is_match(&text), Err(PatternError::TooComplex));
    }
}
