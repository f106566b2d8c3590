//! Confluent's compatibility rules for JSON Schema: the reader must accept what the writer does, keyword by keyword.
//!
//! The rules are neither sound nor complete; `hazards` reports what they miss. The verdict for a pair of subschemas is
//! cached. A pair counts as compatible while it is being compared, which ends recursion.

mod combined;
mod containers;
mod example;
mod scalars;
mod shape;

use std::fmt::{self, Arguments};

use indexmap::{IndexMap, IndexSet};

use self::shape::{Part, Shape};
use super::budget::{Budget, Exhausted, VISIT};
use super::graph::*;
use crate::findings::Findings;
use crate::{Incompatibility, Policy};

const STEPS_MAX: usize = 8_000_000;
const EXAMPLE_STEPS_MAX: usize = 500_000;
/// The most pairs of subschemas that are compared inside each other.
const DEPTH_MAX: usize = 400;

/// The kinds that `Policy::Lenient` allows.
const LENIENT: [&str; 9] = [
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "ADDITIONAL_PROPERTIES_NARROWED",
    "UNEVALUATED_PROPERTIES_REMOVED",
    "UNEVALUATED_PROPERTIES_NARROWED",
];

pub(super) fn incompatibilities(reader: &Graph, writer: &Graph, policy: Policy) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        policy,
        budget: Budget(STEPS_MAX),
        example_budget: Budget(EXAMPLE_STEPS_MAX),
        findings: Findings::default(),
        failures: 0,
        is_trial: false,
        depth: 0,
        path: Vec::new(),
        here: (reader.root, writer.root),
        compatible: IndexSet::new(),
        incompatible: IndexMap::new(),
    };
    if comparison.nodes(reader.root, writer.root).is_err() {
        comparison.findings.add("SCHEMA_TOO_COMPLEX", || Incompatibility {
            kind: "",
            path: String::new(),
            problem: "the schemas are too deeply nested, or have too many alternatives, to be compared"
                .to_owned(),
            example: None,
            remedy: "simplify the schema, or set the subject's compatibility to NONE".to_owned(),
        });
    }
    comparison.findings.into_vec()
}

type Compared = Result<(), Exhausted>;

/// A step from a value to one inside it.
#[derive(Clone, Copy)]
enum Step<'a> {
    Property(&'a str),
    OtherProperties,
    Item(usize),
    Items,
}

impl fmt::Display for Step<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Property(name) => write!(out, ".{name:.100}"),
            Step::OtherProperties => out.write_str(".*"),
            Step::Item(index) => write!(out, "[{index}]"),
            Step::Items => out.write_str("[]"),
        }
    }
}

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    policy: Policy,
    budget: Budget,
    example_budget: Budget,
    findings: Findings,
    /// The number of incompatibilities found, including those that are not reported.
    failures: usize,
    /// Whether this is a trial, as for a branch of `oneOf`: only the verdict is needed, and nothing is reported.
    is_trial: bool,
    depth: usize,
    /// Where the comparison is, with the writer's subschema from which each step starts.
    path: Vec<(NodeId, Step<'a>)>,
    /// The reader's and the writer's subschema at the end of the path.
    here: (NodeId, NodeId),
    /// The pairs that are compatible or being compared.
    compatible: IndexSet<Pair>,
    /// The incompatible pairs, each with whether it was reported.
    incompatible: IndexMap<Pair, bool>,
}

/// The reader's part, the writer's part, and the address of the reader's graph: inside `not` the two swap.
type Pair = (Part, Part, *const Graph);

impl<'a> Comparison<'a> {
    fn report(&mut self, kind: &'static str, problem: Arguments<'_>, remedy: &str) {
        if self.policy == Policy::Lenient && LENIENT.contains(&kind) {
            return;
        }
        self.failures += 1;
        if self.is_trial {
            return;
        }
        self.findings.add(kind, || {
            let (read, written) = self.here;
            let example = example::find(
                self.reader,
                self.writer,
                &self.path,
                read,
                written,
                kind,
                &mut self.example_budget,
            );
            let path: String = self.path.iter().map(|(_, step)| step.to_string()).collect();
            let path = path.strip_prefix('.').unwrap_or(&path).to_owned();
            Incompatibility { kind, path, problem: problem.to_string(), example, remedy: remedy.to_owned() }
        });
    }

    /// Runs `compare` one step further inside, where the reader's and the writer's subschemas are `here`.
    fn at(
        &mut self,
        step: Step<'a>,
        here: (NodeId, NodeId),
        compare: impl FnOnce(&mut Self) -> Compared,
    ) -> Compared {
        let outer = std::mem::replace(&mut self.here, here);
        self.path.push((outer.1, step));
        let compared = compare(self);
        self.path.pop();
        self.here = outer;
        compared
    }

    /// Compares two subschemas, and returns whether they are compatible.
    fn nodes(&mut self, read: NodeId, written: NodeId) -> Result<bool, Exhausted> {
        self.parts(Part::whole(read), Part::whole(written))
    }

    /// Like `parts`, but reports nothing.
    fn try_parts(&mut self, read: Part, written: Part) -> Result<bool, Exhausted> {
        let was_trial = std::mem::replace(&mut self.is_trial, true);
        let failures = self.failures;
        let is_compatible = self.parts(read, written);
        self.is_trial = was_trial;
        self.failures = failures;
        is_compatible
    }

    fn parts(&mut self, read: Part, written: Part) -> Result<bool, Exhausted> {
        self.budget.spend(8 * VISIT)?;
        let read = read.resolve(self.reader, &mut self.budget)?;
        let written = written.resolve(self.writer, &mut self.budget)?;
        let pair = (read, written, std::ptr::from_ref(self.reader));
        if self.incompatible.get(&pair).is_some_and(|is_reported| *is_reported || self.is_trial) {
            self.failures += 1;
            return Ok(false);
        }
        let (index, is_new) = self.compatible.insert_full(pair);
        if !is_new {
            return Ok(true);
        }
        if self.depth == DEPTH_MAX {
            return Err(Exhausted);
        }
        let failures = self.failures;
        let outer = std::mem::replace(&mut self.here, (read.node, written.node));
        self.depth += 1;
        self.shapes(read, written)?;
        self.depth -= 1;
        self.here = outer;
        if self.failures > failures {
            // Forget the pairs that were found compatible since this one was entered, since they may have assumed that
            // it is compatible.
            while self.compatible.len() > index {
                self.compatible.pop();
            }
            self.incompatible.insert(pair, !self.is_trial);
        }
        Ok(self.failures == failures)
    }

    fn shapes(&mut self, read_part: Part, written_part: Part) -> Compared {
        let read = read_part.shape(self.reader);
        let written = written_part.shape(self.writer);
        for shape in [&read, &written] {
            self.budget.spend(if let Shape::Combined(_, parts) = shape { parts.len() } else { 0 })?;
        }
        match (&read, &written) {
            (Shape::Anything, _) | (_, Shape::Nothing) | (Shape::Condition, Shape::Condition) => Ok(()),
            (Shape::Combined(a, read), Shape::Combined(b, written)) => self.combined(*a, read, *b, written),
            (Shape::Enum(read), Shape::Enum(written)) | (Shape::Const(read), Shape::Const(written)) => {
                self.values(read, written)
            }
            (Shape::Not(read), Shape::Not(written)) => self.negations(*read, *written),
            (Shape::Type(a, read), Shape::Type(b, written)) if a.widened() == b.widened() => match a {
                Type::Null | Type::Boolean => Ok(()),
                Type::Integer | Type::Number => self.numbers(*a, read, *b, written),
                Type::String => self.strings(read, written),
                Type::Array => self.arrays(read, written),
                Type::Object => self.objects(read, written),
            },
            _ => self.different_shapes(read_part, &read, written_part, &written),
        }
    }
}
