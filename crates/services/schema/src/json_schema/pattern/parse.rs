//! Compiles a pattern to a program, in one pass.

use regex_syntax::hir::{self, HirKind};

use super::*;

type Parsed<T> = Result<T, &'static str>;

const NESTING_MAX: usize = 32;
const PROPERTIES_MAX: usize = 64;

const DIGITS: &[(char, char)] = &[('0', '9')];
const WORD: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];
const LINE_ENDS: &[(char, char)] = &[('\n', '\n'), ('\r', '\r'), ('\u{2028}', '\u{2029}')];
const SPACES: &[(char, char)] = &[
    ('\t', '\r'),
    (' ', ' '),
    ('\u{a0}', '\u{a0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{2000}', '\u{200a}'),
    ('\u{2028}', '\u{2029}'),
    ('\u{202f}', '\u{202f}'),
    ('\u{205f}', '\u{205f}'),
    ('\u{3000}', '\u{3000}'),
    ('\u{feff}', '\u{feff}'),
];

pub(super) fn parse(source: &str, properties: &mut Properties) -> Parsed<Pattern> {
    let mut parser = Parser {
        rest: source,
        properties,
        flags: Flags::default(),
        groups: Vec::new(),
        names: IndexMap::new(),
        slots: 0,
    };
    let program = parser.alternatives(0)?;
    if !parser.rest.is_empty() {
        return Err("a ')' that closes no group");
    }
    Ok(Pattern { source: source.to_owned(), program, slots: parser.slots })
}

/// Set by `(?i)`, `(?m)` and `(?s)`.
#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    multiline: bool,
    dot_is_all: bool,
}

struct Parser<'a> {
    rest: &'a str,
    properties: &'a mut Properties,
    flags: Flags,
    /// The first slot of each capturing group, indexed by group number minus one. `names` has the slots by group name.
    groups: Vec<usize>,
    names: IndexMap<&'a str, usize>,
    slots: usize,
}

/// The meaning of an escape sequence, or of a character in brackets.
enum Member {
    Char(char),
    /// A table of characters, with whether its complement is meant.
    Table(Ranges, bool),
}

impl<'a> Parser<'a> {
    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self, missing: &'static str) -> Parsed<char> {
        let next = self.rest.chars().next().ok_or(missing)?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    /// Takes the text before `end`, and `end`.
    fn until(&mut self, end: char) -> Parsed<&'a str> {
        let (before, rest) = self.rest.split_once(end).ok_or("a name that does not end")?;
        self.rest = rest;
        Ok(before)
    }

    fn two_slots(&mut self) -> usize {
        self.slots += 2;
        self.slots - 2
    }

    fn alternatives(&mut self, depth: usize) -> Parsed<Vec<Step>> {
        let mut program = Vec::new();
        let mut jumps = Vec::new();
        loop {
            let start = program.len();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                let atom = program.len();
                self.atom(&mut program, depth)?;
                self.quantify(&mut program, atom)?;
            }
            if !self.take("|") {
                break;
            }
            program.insert(start, Step::Fork(program.len() - start + 2));
            jumps.push(program.len());
            program.push(Step::Jump(0));
        }
        for jump in jumps {
            program[jump] = Step::Jump(program.len() - jump);
        }
        Ok(program)
    }

    fn atom(&mut self, program: &mut Vec<Step>, depth: usize) -> Parsed<()> {
        let step = match self.next("no atom")? {
            '(' => return self.group(program, depth + 1),
            '*' | '+' | '?' => return Err("a quantifier with nothing to repeat"),
            '^' => Step::Assert(if self.flags.multiline { Anchor::LineStart } else { Anchor::Start }),
            '$' => Step::Assert(if self.flags.multiline { Anchor::LineEnd } else { Anchor::End }),
            '.' => {
                let ranges = if self.flags.dot_is_all { Vec::new() } else { LINE_ENDS.to_vec() };
                one_of(Class { ranges, negated: true, ..Class::default() })
            }
            '[' => one_of(self.brackets()?),
            '\\' if self.take("Q") => {
                let (quoted, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
                self.rest = rest;
                program.extend(quoted.chars().map(|next| self.literal(next)));
                return Ok(());
            }
            '\\' => self.escape()?,
            next => self.literal(next),
        };
        program.push(step);
        Ok(())
    }

    fn literal(&self, next: char) -> Step {
        if self.flags.ignores_case && next.is_ascii_alphabetic() {
            return one_of(Class { ranges: vec![(next, next)], ignores_case: true, ..Class::default() });
        }
        Step::Char(next)
    }

    /// Reads `{min}`, `{min,}` or `{min,max}`. Any other brace is an ordinary character.
    fn braces(&mut self) -> Option<(usize, usize)> {
        let rest = self.rest.strip_prefix('{')?;
        let (inside, rest) = rest.split_at(rest.bytes().take(24).position(|byte| byte == b'}')?);
        let (min, max) = inside.split_once(',').unwrap_or((inside, inside));
        let bounds = (min.parse().ok()?, if max.is_empty() { usize::MAX } else { max.parse().ok()? });
        self.rest = &rest[1..];
        Some(bounds)
    }

    /// Applies a quantifier, if one follows, to the steps from `start` on.
    fn quantify(&mut self, program: &mut Vec<Step>, start: usize) -> Parsed<()> {
        let signs = [("*", (0, usize::MAX)), ("+", (1, usize::MAX)), ("?", (0, 1))];
        let bounds = signs.into_iter().find(|(sign, _)| self.take(sign)).map(|(_, bounds)| bounds);
        let Some((min, max)) = bounds.or_else(|| self.braces()) else { return Ok(()) };
        if min > max {
            return Err("a quantifier whose minimum exceeds its maximum");
        }
        let is_lazy = self.take("?");
        match &mut program[start..] {
            [Step::Run { min: low @ 1, max: high @ 1, .. }] if !is_lazy => (*low, *high) = (min, max),
            [step @ Step::Char(_)] if !is_lazy => {
                let ranges = if let Step::Char(only) = *step { vec![(only, only)] } else { Vec::new() };
                *step = Step::Run { class: Box::new(Class { ranges, ..Class::default() }), min, max };
            }
            body => {
                let slot = self.two_slots();
                let length = body.len() + 1;
                program.splice(
                    start..start,
                    [Step::Enter(slot), Step::Loop { slot, min, max, is_lazy, length }],
                );
                program.push(Step::Again(length));
            }
        }
        if !is_lazy && self.take("+") {
            program.insert(start, Step::Inner { kind: Inner::Atomic, length: program.len() - start });
        }
        Ok(())
    }

    fn group(&mut self, program: &mut Vec<Step>, depth: usize) -> Parsed<()> {
        if depth > NESTING_MAX {
            return Err("groups nested more than 32 levels deep");
        }
        let outer_flags = self.flags;
        let kinds = [
            ("?=", Inner::Ahead(true)),
            ("?!", Inner::Ahead(false)),
            ("?<=", Inner::Behind(true)),
            ("?<!", Inner::Behind(false)),
            ("?>", Inner::Atomic),
        ];
        let kind = kinds.into_iter().find(|(prefix, _)| self.take(prefix)).map(|(_, kind)| kind);
        let mut slot = None;
        if kind.is_none() {
            let name = if self.take("?<") || self.take("?P<") { Some(self.until('>')?) } else { None };
            if name.is_some() || !self.take("?") {
                slot = Some(self.two_slots());
                self.groups.extend(slot);
                self.names.extend(name.zip(slot));
            } else if self.set_flags()? == ')' {
                return Ok(());
            }
        }
        let body = self.alternatives(depth)?;
        self.next("a group that is not closed")?;
        self.flags = outer_flags;
        program.extend(kind.map(|kind| Step::Inner { kind, length: body.len() }));
        program.extend(
            slot.map(Step::Save).into_iter().chain(body).chain(slot.map(|slot| Step::Save(slot + 1))),
        );
        Ok(())
    }

    /// Reads the letters after `(?`, and returns the `:` or `)` that ends them.
    fn set_flags(&mut self) -> Parsed<char> {
        let mut on = true;
        loop {
            match self.next("a group that is not closed")? {
                end @ (':' | ')') => return Ok(end),
                '-' => on = false,
                'i' => self.flags.ignores_case = on,
                'm' => self.flags.multiline = on,
                's' => self.flags.dot_is_all = on,
                'u' | 'U' | 'd' => {}
                _ => return Err("a flag other than i, m and s"),
            }
        }
    }

    fn brackets(&mut self) -> Parsed<Class> {
        let mut class =
            Class { negated: self.take("^"), ignores_case: self.flags.ignores_case, ..Class::default() };
        let mut ranges = Vec::new();
        while !self.take("]") {
            let first = self.member()?;
            let is_range = matches!(first, Member::Char(_)) && !self.rest.starts_with("-]") && self.take("-");
            match (first, if is_range { Some(self.member()?) } else { None }) {
                (Member::Char(first), Some(Member::Char(last))) if first > last => {
                    return Err("a range that is reversed");
                }
                (Member::Char(first), Some(Member::Char(last))) => ranges.push((first, last)),
                (Member::Char(first), Some(Member::Table(table, lacks))) => {
                    ranges.extend([(first, first), ('-', '-')]);
                    class.tables.push((table, lacks));
                }
                (Member::Char(only), None) => ranges.push((only, only)),
                (Member::Table(table, lacks), _) => class.tables.push((table, lacks)),
            }
        }
        ranges.sort_unstable();
        for (first, last) in ranges {
            match class.ranges.last_mut() {
                Some((_, end)) if first <= *end => *end = last.max(*end),
                _ => class.ranges.push((first, last)),
            }
        }
        Ok(class)
    }

    fn member(&mut self) -> Parsed<Member> {
        match self.next("a '[' that is not closed")? {
            '\\' => self.escaped_member(),
            next => Ok(Member::Char(next)),
        }
    }

    /// Reads what follows a backslash outside of brackets.
    fn escape(&mut self) -> Parsed<Step> {
        let anchors = [
            ("b", Anchor::WordBoundary(true)),
            ("B", Anchor::WordBoundary(false)),
            ("A", Anchor::Start),
            ("z", Anchor::End),
            ("Z", Anchor::End),
        ];
        if let Some((_, anchor)) = anchors.into_iter().find(|(letter, _)| self.take(letter)) {
            return Ok(Step::Assert(anchor));
        }
        let unknown = "a back-reference to no earlier group";
        if self.take("k<") {
            let name = self.until('>')?;
            return self.names.get(name).map(|slot| Step::Repeated(*slot)).ok_or(unknown);
        }
        if self.rest.starts_with(|next| matches!(next, '1'..='9')) {
            let index = self.next(unknown)? as usize - '1' as usize;
            return self.groups.get(index).map(|slot| Step::Repeated(*slot)).ok_or(unknown);
        }
        Ok(match self.escaped_member()? {
            Member::Char(next) => self.literal(next),
            Member::Table(table, lacks) => one_of(Class { tables: vec![(table, lacks)], ..Class::default() }),
        })
    }

    fn escaped_member(&mut self) -> Parsed<Member> {
        let letter = self.next("a backslash at its end")?;
        let table = |ranges: Ranges| Ok(Member::Table(ranges, letter.is_ascii_uppercase()));
        Ok(Member::Char(match letter {
            'd' | 'D' => return table(DIGITS.into()),
            'w' | 'W' => return table(WORD.into()),
            's' | 'S' => return table(SPACES.into()),
            'p' | 'P' => return table(self.property()?),
            'x' | 'u' => self.code_point(if letter == 'x' { 2 } else { 4 })?,
            'c' => char::from(self.next("a backslash at its end")? as u8 % 32),
            '0' => '\0',
            _ => "abtnvfr".find(letter).map_or(letter, |index| char::from(7 + index as u8)),
        }))
    }

    /// Reads `count` hexadecimal digits, or any number of them in braces. Also reads a following low surrogate.
    fn code_point(&mut self, count: usize) -> Parsed<char> {
        let invalid = "an invalid hexadecimal escape";
        let digits = if self.take("{") {
            self.until('}')?
        } else {
            let (digits, rest) = self.rest.split_at_checked(count).ok_or(invalid)?;
            self.rest = rest;
            digits
        };
        let code = u32::from_str_radix(digits, 16).map_err(|_| invalid)?;
        let second =
            self.rest.strip_prefix("\\u").and_then(|rest| u32::from_str_radix(rest.get(..4)?, 16).ok());
        Ok(match (code, second) {
            (0xd800..=0xdbff, Some(second @ 0xdc00..=0xdfff)) => {
                self.rest = &self.rest[6..];
                char::from_u32(0x1_0000 + ((code - 0xd800) << 10) + (second - 0xdc00)).ok_or(invalid)?
            }
            // A lone surrogate occurs in no string, but may end a range. The nearest valid character has the same
            // effect there.
            (0xd800..=0xdfff, _) => '\u{d7ff}',
            _ => char::from_u32(code).ok_or(invalid)?,
        })
    }

    /// Reads the name after `\p`: a Unicode property, or one of Java's names for the POSIX classes.
    fn property(&mut self) -> Parsed<Ranges> {
        let unknown = "an unknown Unicode property";
        let name = if self.take("{") { self.until('}')?.to_owned() } else { self.next(unknown)?.to_string() };
        if let Some(known) = self.properties.0.get(&name) {
            return Ok(known.clone());
        }
        if self.properties.0.len() == PROPERTIES_MAX || name.len() > 64 {
            return Err("too many Unicode properties");
        }
        let posix = [
            "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space",
            "Upper", "XDigit",
        ];
        let is_posix = posix.contains(&name.as_str());
        let class =
            if is_posix { format!("[[:{}:]]", name.to_ascii_lowercase()) } else { format!("\\p{{{name}}}") };
        let ranges: Ranges = match regex_syntax::parse(&class).map_err(|_| unknown)?.kind() {
            HirKind::Class(hir::Class::Unicode(class)) => {
                class.iter().map(|range| (range.start(), range.end())).collect()
            }
            HirKind::Literal(only) => {
                String::from_utf8_lossy(&only.0).chars().map(|only| (only, only)).collect()
            }
            _ => Arc::new([]),
        };
        self.properties.0.insert(name, ranges.clone());
        Ok(ranges)
    }
}

fn one_of(class: Class) -> Step {
    Step::Run { class: Box::new(class), min: 1, max: 1 }
}
