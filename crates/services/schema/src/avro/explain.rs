//! Puts the causes of an incompatibility into words: the field, what differs, an example, and the remedy.
//!
//! The kinds are Java's. Whatever is wrong inside a branch of a reader's union has the kind
//! `MISSING_UNION_BRANCH`, but the message still identifies the field that is at fault.

use chronik_types::SortedSet;

use super::Schema;
use super::compatibility::{self, Cause, Causes, Pair, Step};
use super::example::Examples;
use super::name::clip;
use super::types::{Kind, TypeId};
use crate::{Incompatibility, Json};

/// The number of findings after which only those of a new kind are added.
const FINDINGS_MAX: usize = 50;

pub(super) fn incompatibilities(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    let root = Pair { reader: reader.root, writer: writer.root };
    let Ok(causes) = compatibility::compare(&reader.types, &writer.types, root) else {
        return vec![Incompatibility {
            kind: "SCHEMA_TOO_COMPLEX",
            path: String::new(),
            problem: "the schemas have too many or too deeply nested pairs of types to compare".to_owned(),
            example: None,
            remedy: "simplify the schema, or set the subject's compatibility level to NONE".to_owned(),
        }];
    };
    let mut report = Report { reader, writer, trail: Vec::new(), found: Vec::new() };
    report.walk(&causes, root);
    report.found
}

/// Appends a step to the path of a field.
pub(super) fn extend_path(path: &mut String, step: Step<'_>) {
    match step {
        Step::Field { reader, .. } => path.extend([if path.is_empty() { "" } else { "." }, &clip(reader)]),
        Step::Item => path.push_str("[]"),
        Step::Value => path.push_str("{}"),
        Step::WriterBranch | Step::ReaderBranch => {}
    }
}

struct Report<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    /// The steps from the top-level types to the current pair, each with the pair that it starts from.
    trail: Vec<(Pair, Step<'a>)>,
    found: Vec<Incompatibility>,
}

impl<'a> Report<'a> {
    /// Visits each incompatible pair once outside the reader's unions, and once inside.
    fn walk(&mut self, causes: &Causes<'a>, root: Pair) {
        let causes_of = |pair: Pair| causes.get(&pair).into_iter().flatten();
        let mut seen = SortedSet::new();
        let mut kinds = SortedSet::new();
        let mut stack = vec![(root, false, causes_of(root))];
        while let Some((pair, in_union, remaining)) = stack.last_mut() {
            let pair = *pair;
            let in_union = *in_union;
            match remaining.next() {
                None => {
                    stack.pop();
                    self.trail.pop();
                }
                Some(&Cause::Inside(step, inner)) => {
                    let in_union = in_union || matches!(step, Step::ReaderBranch);
                    if seen.insert((inner, in_union)) {
                        self.trail.push((pair, step));
                        stack.push((inner, in_union, causes_of(inner)));
                    }
                }
                Some(&cause) => {
                    let kind = self.kind(cause, in_union);
                    if kinds.insert(kind) || self.found.len() < FINDINGS_MAX {
                        let (problem, remedy) = self.words(pair, cause);
                        let path = self.path(cause);
                        let example = self.example(pair.writer, cause);
                        self.found.push(Incompatibility { kind, path, problem, example, remedy });
                    }
                }
            }
        }
        // Java gives up at an ambiguous alias, and reports nothing else.
        if kinds.contains("") {
            self.found.retain(|found| found.kind.is_empty());
        }
    }

    fn kind(&self, cause: Cause<'_>, in_union: bool) -> &'static str {
        match cause {
            Cause::Ambiguous(_) => "",
            _ if in_union => "MISSING_UNION_BRANCH",
            Cause::Branch => "MISSING_UNION_BRANCH",
            Cause::Type | Cause::Inside(..) => "TYPE_MISMATCH",
            Cause::Name => "NAME_MISMATCH",
            Cause::Size { .. } => "FIXED_SIZE_MISMATCH",
            Cause::Symbols(..) => "MISSING_ENUM_SYMBOLS",
            Cause::NoDefault(_, field) => match self.reader.types.kind(field.ty) {
                // If the missing field is an enum with a default symbol, Java compares that enum with the writer's
                // whole record, and so reports a type mismatch.
                Kind::Enum(values) if values.default.is_some() => "TYPE_MISMATCH",
                _ => "READER_FIELD_MISSING_DEFAULT_VALUE",
            },
        }
    }

    fn path(&self, cause: Cause<'_>) -> String {
        let mut path = self.reader.types.root_path(self.reader.root);
        self.trail.iter().take(crate::json::DEPTH_MAX).for_each(|&(_, step)| extend_path(&mut path, step));
        if let Cause::NoDefault(name, _) | Cause::Ambiguous(name) = cause {
            extend_path(&mut path, Step::Field { reader: name, writer: name });
        }
        path
    }

    /// Returns the problem and the remedy.
    fn words(&self, pair: Pair, cause: Cause<'_>) -> (String, String) {
        let read = self.reader.types.describe(pair.reader);
        let written = self.writer.types.describe(pair.writer);
        let label = clip(self.writer.types[pair.writer].label());
        match cause {
            Cause::Type | Cause::Inside(..) => (
                format!("the writer's schema allows {written}, which the reader's {read} cannot read"),
                format!(
                    "keep the type, use a union that includes {label}, or add a new field with a default"
                ),
            ),
            Cause::Branch => (
                format!(
                    "the writer's schema allows {written}, and no branch of the reader's {read} reads it"
                ),
                format!("add {label} to the reader's union"),
            ),
            Cause::Name => (
                format!("the writer's schema has {written}, and the reader's has {read}"),
                format!("keep the name, or add \"aliases\": [\"{label}\"] to the reader's type"),
            ),
            Cause::Size { reader, writer } => (
                format!("the writer's {written} has {writer} bytes, and the reader's has {reader}"),
                "keep the size, or add a new field with a default".to_owned(),
            ),
            Cause::Symbols(first, others) => (
                match others {
                    0 => format!("the reader's {read} lacks the writer's symbol {}", clip(first)),
                    _ => format!(
                        "the reader's {read} lacks the writer's symbols {} and {others} more",
                        clip(first)
                    ),
                },
                "keep the symbols, or give the reader's enum a \"default\" symbol".to_owned(),
            ),
            Cause::NoDefault(name, _) => (
                format!(
                    "the reader's field {} has no default, and the writer's {written} lacks it",
                    clip(name)
                ),
                "give the field a \"default\"; if it was renamed, list its other name in \"aliases\""
                    .to_owned(),
            ),
            Cause::Ambiguous(name) => (
                format!(
                    "the name and aliases of the reader's field {} match the writer's {written} twice",
                    clip(name)
                ),
                "remove an alias, so that only one of the writer's fields matches".to_owned(),
            ),
        }
    }

    /// Returns a value of the writer's whole schema that leads along the trail to the cause.
    fn example(&self, writer: TypeId, cause: Cause<'_>) -> Option<String> {
        let mut examples = Examples::of(&self.writer.types);
        let mut value = match cause {
            Cause::Symbols(symbol, _) => examples.string(symbol)?,
            _ => examples.value(writer)?,
        };
        let mut inner = writer;
        for &(outer, step) in self.trail.iter().rev() {
            value = match step {
                Step::Field { writer, .. } => examples.record(outer.writer, Some((writer, value)))?,
                Step::Item => examples.nest(Json::Array(vec![value]))?,
                Step::Value => examples.nest(Json::object([("key", value)]))?,
                Step::WriterBranch => examples.branch(inner, value)?,
                Step::ReaderBranch => value,
            };
            inner = outer.writer;
        }
        Some(value.to_string())
    }
}
