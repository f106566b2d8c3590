//! The rules for numbers, strings, `enum` and `const`, and for limits in general.

use std::fmt::Display;

use super::*;
use crate::json_schema::document::Numbers;

/// A keyword that sets a limit.
pub(super) struct Bound {
    keyword: &'static str,
    /// The kind of incompatibility if only the reader's schema has the limit.
    added: &'static str,
    /// The kind of incompatibility if the reader's limit is stricter.
    tightened: &'static str,
}

/// Builds a lower and an upper `Bound` from their keywords and the prefixes of their incompatibility kinds.
macro_rules! bounds {
    ($min:literal, $max:literal, $low:literal, $high:literal) => {
        [
            Bound { keyword: $min, added: concat!($low, "_ADDED"), tightened: concat!($low, "_INCREASED") },
            Bound { keyword: $max, added: concat!($high, "_ADDED"), tightened: concat!($high, "_DECREASED") },
        ]
    };
}

pub(super) const ITEMS: [Bound; 2] = bounds!("minItems", "maxItems", "MIN_ITEMS", "MAX_ITEMS");
pub(super) const CONTAINS: [Bound; 2] = bounds!("minContains", "maxContains", "MIN_CONTAINS", "MAX_CONTAINS");
pub(super) const PROPERTIES: [Bound; 2] =
    bounds!("minProperties", "maxProperties", "MIN_PROPERTIES", "MAX_PROPERTIES");
const LENGTH: [Bound; 2] = bounds!("minLength", "maxLength", "MIN_LENGTH", "MAX_LENGTH");
const INCLUSIVE: [Bound; 2] = bounds!("minimum", "maximum", "MINIMUM", "MAXIMUM");
const EXCLUSIVE: [Bound; 2] =
    bounds!("exclusiveMinimum", "exclusiveMaximum", "EXCLUSIVE_MINIMUM", "EXCLUSIVE_MAXIMUM");

impl Comparison<'_> {
    pub(super) fn counts(&mut self, bounds: &[Bound; 2], read: Count, written: Count) {
        self.limits(bounds, [read.min, read.max], [written.min, written.max]);
    }

    fn limits<T: PartialOrd + Display + Copy>(
        &mut self,
        bounds: &[Bound; 2],
        read: [Option<T>; 2],
        written: [Option<T>; 2],
    ) {
        for (index, Bound { keyword, added, tightened }) in bounds.iter().enumerate() {
            let is_minimum = index == 0;
            let is_stricter = |read: T, written: T| if is_minimum { read > written } else { read < written };
            match (read[index], written[index]) {
                (Some(read), None) => {
                    let problem =
                        format_args!("the reader's schema has {keyword} {read}, and the writer's has none");
                    self.report(added, problem, "leave the limit out");
                }
                (Some(read), Some(written)) if is_stricter(read, written) => {
                    let problem = format_args!(
                        "{keyword} is {read} in the reader's schema, and {written} in the writer's"
                    );
                    self.report(tightened, problem, "keep the limit, or relax it");
                }
                _ => {}
            }
        }
    }

    #[inline(never)]
    pub(super) fn numbers(&mut self, reads: Type, read: &Node, writes: Type, written: &Node) -> Compared {
        if (reads, writes) == (Type::Integer, Type::Number) {
            let problem =
                format_args!("the reader's schema has the type integer, where the writer's has number");
            self.report("TYPE_NARROWED", problem, "keep the type number");
        }
        let none = NumberKeywords::default();
        let [read, written] = [read, written].map(|node| node.number.as_deref().unwrap_or(&none));
        let rounded =
            |limits: [&Option<Limit>; 2]| limits.map(|limit| limit.as_ref().map(|limit| limit.rounded));
        let [a, b] = [read, written].map(|number| rounded([&number.minimum, &number.maximum]));
        self.limits(&INCLUSIVE, a, b);
        let [a, b] =
            [read, written].map(|number| rounded([&number.exclusive_minimum, &number.exclusive_maximum]));
        self.limits(&EXCLUSIVE, a, b);
        let Some(read) = &read.multiple_of else { return Ok(()) };
        let was = written.multiple_of.as_ref().map_or("absent", |written| &written.spelled);
        self.budget.spend(4 * (read.spelled.len() + was.len()))?;
        if let Some(kind) = multiple_of_change(read, written.multiple_of.as_ref()) {
            let problem = format_args!(
                "multipleOf is {} in the reader's schema, and {was} in the writer's",
                read.spelled
            );
            self.report(kind, problem, "keep multipleOf, use an integer that divides it, or leave it out");
        }
        Ok(())
    }

    #[inline(never)]
    pub(super) fn strings(&mut self, read: &Node, written: &Node) -> Compared {
        let none = StringKeywords::default();
        let [read, written] = [read, written].map(|node| node.string.as_deref().unwrap_or(&none));
        self.counts(&LENGTH, read.length, written.length);
        let Some(pattern) = read.pattern.as_ref().map(|pattern| &pattern.source) else { return Ok(()) };
        self.budget.spend_on(pattern)?;
        let (kind, was) = match &written.pattern {
            None => ("PATTERN_ADDED", "absent"),
            Some(written) if written.source != *pattern => ("PATTERN_CHANGED", written.source.as_str()),
            Some(_) => return Ok(()),
        };
        let problem = format_args!(
            "the pattern is {pattern:.200} in the reader's schema, and {was:.200} in the writer's"
        );
        self.report(kind, problem, "keep the pattern as it was, or leave it out");
        Ok(())
    }

    #[inline(never)]
    pub(super) fn values(&mut self, read: &Values, written: &Values) -> Compared {
        let read = read.keys(Numbers::BySpelling);
        let written = written.keys(Numbers::BySpelling);
        let Some(lost) = self.first_missing(written, read)? else { return Ok(()) };
        let kind = if self.first_missing(read, written)?.is_none() {
            "ENUM_ARRAY_NARROWED"
        } else {
            "ENUM_ARRAY_CHANGED"
        };
        let lost = lost.strip_suffix(',').unwrap_or("an array or an object");
        let problem = format_args!("the writer's schema allows {lost:.100}, and the reader's does not");
        self.report(kind, problem, "keep every value, spelled as it was");
        Ok(())
    }

    /// Returns the first of `wanted` that is not in `set`.
    pub(super) fn first_missing<'s>(
        &mut self,
        wanted: &'s IndexSet<String>,
        set: &IndexSet<String>,
    ) -> Result<Option<&'s str>, Exhausted> {
        for item in wanted {
            self.budget.spend_on(item)?;
            if !set.contains(item) {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }
}

/// Returns the kind of incompatibility, if any, for a change of `multipleOf`. Confluent truncates both divisors to
/// integers, so it refuses a change from 6 to 0.5. Its behaviour for a writer's divisor below 1 is unknown, so that
/// case uses exact arithmetic.
fn multiple_of_change(read: &Limit, written: Option<&Limit>) -> Option<&'static str> {
    let Some(written) = written else { return Some("MULTIPLE_OF_ADDED") };
    let (is_multiple, is_divisor) = match (read.rounded.abs() as u64, written.rounded.abs() as u64) {
        _ if read.exact == written.exact => return None,
        (_, 0) => (read.exact.is_multiple_of(&written.exact), written.exact.is_multiple_of(&read.exact)),
        (read, written) => (read.is_multiple_of(written), written.is_multiple_of(read)),
    };
    match (is_multiple, is_divisor) {
        (true, _) => Some("MULTIPLE_OF_EXPANDED"),
        (false, true) => None,
        (false, false) => Some("MULTIPLE_OF_CHANGED"),
    }
}
