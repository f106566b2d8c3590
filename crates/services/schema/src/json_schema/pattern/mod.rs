//! The regular expressions of `pattern` and `patternProperties`: ECMA-262, and Java's common additions.
//!
//! Schemas use look-around and back-references, which need backtracking. The matcher here draws every step from the
//! caller's budget, and a program's size is linear in that of its source, so neither a pattern nor a string can take
//! unbounded time. The `regex` crates offer no such bound across many patterns and strings.

mod parse;
mod run;

use std::sync::Arc;

use indexmap::IndexMap;

use super::budget::{Budget, Exhausted};

#[derive(Debug)]
pub(super) struct Pattern {
    pub source: String,
    program: Vec<Step>,
    /// How many positions and counters the program keeps.
    slots: usize,
}

/// The Unicode properties that a schema's patterns use, such as `\p{L}`, so that they share the tables.
#[derive(Default)]
pub(super) struct Properties(IndexMap<String, Ranges>);

/// Ranges of characters: sorted and disjoint, with both ends included.
type Ranges = Arc<[(char, char)]>;

/// A set of characters.
#[derive(Debug, Default)]
struct Class {
    /// Sorted and disjoint, both ends included.
    ranges: Vec<(char, char)>,
    /// Shared tables of characters. With `true`, the set has the table's complement.
    tables: Vec<(Ranges, bool)>,
    negated: bool,
    /// Whether case is ignored, for ASCII letters only, as in Java.
    ignores_case: bool,
}

/// An instruction of the matcher. Distances are relative to it, so code can be wrapped without relocation.
#[derive(Debug)]
enum Step {
    Char(char),
    /// Takes from `min` to `max` characters of a class, as many as possible first.
    Run {
        class: Box<Class>,
        min: usize,
        max: usize,
    },
    Assert(Anchor),
    /// Continues with the next step. On backtracking, jumps forward by this distance instead.
    Fork(usize),
    Jump(usize),
    /// Stores the position in a slot.
    Save(usize),
    /// A back-reference: matches the text between the positions in this slot and the next.
    Repeated(usize),
    /// Resets the counter of the `Loop` that follows.
    Enter(usize),
    /// The head of a repetition with `length` steps up to and including its `Again`. The slot has the
    /// counter, and the next one the position at which the current round began.
    Loop {
        slot: usize,
        min: usize,
        max: usize,
        is_lazy: bool,
        length: usize,
    },
    Again(usize),
    /// Matches the next `length` steps on their own, without backtracking into them later.
    Inner {
        kind: Inner,
        length: usize,
    },
}

#[derive(Clone, Copy, Debug)]
enum Anchor {
    Start,
    End,
    LineStart,
    LineEnd,
    WordBoundary(bool),
}

#[derive(Clone, Copy, Debug)]
enum Inner {
    Atomic,
    /// A look-ahead, with whether it must match or must not.
    Ahead(bool),
    Behind(bool),
}

impl Pattern {
    /// Compiles a pattern. The error is a phrase that completes "the pattern has".
    pub(super) fn parse(source: &str, properties: &mut Properties) -> Result<Pattern, &'static str> {
        parse::parse(source, properties)
    }

    /// Returns whether the pattern matches anywhere in `text`.
    pub(super) fn is_match(&self, text: &str, budget: &mut Budget) -> Result<bool, Exhausted> {
        run::is_match(self, text, budget)
    }
}

impl Class {
    fn contains(&self, next: char) -> bool {
        let is_in = |ranges: &[(char, char)], next| {
            ranges
                .get(ranges.partition_point(|(_, last)| *last < next))
                .is_some_and(|(first, _)| *first <= next)
        };
        let has = |next| {
            is_in(&self.ranges, next) || self.tables.iter().any(|(table, lacks)| is_in(table, next) != *lacks)
        };
        let other_case = || char::from(next as u8 ^ 0x20);
        (has(next) || (self.ignores_case && next.is_ascii_alphabetic() && has(other_case()))) != self.negated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_match(source: &str, text: &str) -> Result<bool, Exhausted> {
        Pattern::parse(source, &mut Properties::default()).unwrap().is_match(text, &mut Budget(2_000_000))
    }

    #[test]
    fn matches_anywhere() {
        for (source, matching, other) in [
            (r"b+c", "abbc", "ac"),
            (r"^(ab|a){2,3}?c$", "aabc", "abc"),
            (r"^[^\s\d-]\W[a-c\]]$", "é ]", "- a"),
            (r"^(?=.*\d)(?!x).{3}$", "a1b", "x1b"),
            (r"(?<=a|bc)(?<!xa)d\b", "bcd", "xad"),
            (r"^(?<q>['x]).*\1\k<q>$", "'a''", "'axx"),
            (r"^\p{Lu}\P{L}\u00e4\x41\p{XDigit}$", "Ä1äAf", "ä1äAf"),
            (r"(?i)^[a-c]x$", "BX", "DX"),
            (r"^(a*)*b{,$", "aab{,", "aa"),
            (r"^a*+[ab]\Q.*\E", "aab.*", "aa.*"),
        ] {
            assert_eq!(
                (is_match(source, matching), is_match(source, other)),
                (Ok(true), Ok(false)),
                "{source}"
            );
        }
    }

    #[test]
    fn refuses_mistakes() {
        for source in
            ["(", "a)", "[a", "*", "a**", "[z-a]", "a{2,1}", "\\", r"\p{Nothing}", &"(".repeat(100_000)]
        {
            assert!(Pattern::parse(source, &mut Properties::default()).is_err(), "{source:.20}");
        }
    }

    #[test]
    fn long_strings_need_no_stack_and_backtracking_ends() {
        assert_eq!(is_match("^(ab)*$", &"ab".repeat(30_000)), Ok(true));
        assert_eq!(is_match("^(a|a)*$", &format!("{}b", "a".repeat(50))), Err(Exhausted));
        assert_eq!(is_match("((){999999}){999999}", ""), Err(Exhausted));
    }
}
