//! Finds the numbers whose unit changes, in schemas that Kafka Connect's converter has annotated.
//!
//! A place in a value is described by a set of subschemas: the branches of `oneOf`, `anyOf` and `allOf`, and the
//! targets of references. The search compares the sets, so it does not matter how a type is wrapped or where it is
//! defined. It stops when its steps are used up.

use std::ptr;

use chronik_types::{SortedMap, SortedSet};

use super::Schema;
use crate::json::DEPTH_MAX;
use crate::unit::Unit;
use crate::{Hazard, Json};

const STEPS_MAX: usize = 1_000_000;
const HAZARDS_MAX: usize = 20;

/// A subschema, and the document that its references start from.
type Part<'a> = (&'a Json, &'a Json);

pub(super) fn changes(new: &Schema, old: &Schema) -> Vec<Hazard> {
    let mut search = Search { schemas: [new, old], seen: SortedSet::new(), steps: 0, found: Vec::new() };
    search.place([new, old].map(|schema| vec![(&schema.document, &schema.document)]), "", 0);
    search.found
}

struct Search<'a> {
    schemas: [&'a Schema; 2],
    /// The addresses of the sets that were compared.
    seen: SortedSet<[Vec<*const Json>; 2]>,
    steps: usize,
    found: Vec<Hazard>,
}

impl<'a> Search<'a> {
    fn place(&mut self, [new, old]: [Vec<Part<'a>>; 2], path: &str, depth: usize) {
        let is_over = depth == DEPTH_MAX || self.steps > STEPS_MAX || self.found.len() == HAZARDS_MAX;
        if is_over || new.is_empty() || old.is_empty() {
            return;
        }
        let sides = [self.expand(self.schemas[0], new), self.expand(self.schemas[1], old)];
        if !self
            .seen
            .insert(sides.each_ref().map(|parts| parts.iter().map(|part| ptr::from_ref(part.0)).collect()))
        {
            return;
        }
        let [read, written] = sides.each_ref().map(|parts| {
            parts.iter().filter_map(|(part, _)| Unit::of(|name| part.get(name), "title")).collect::<Vec<_>>()
        });
        self.steps += read.len() * written.len();
        let mut gone = written.iter().filter(|unit| self.steps <= STEPS_MAX && !read.contains(unit));
        if let Some((kind, problem)) = gone.find_map(|old| read.iter().find_map(|new| old.change_to(*new))) {
            self.found.push(Hazard { kind, path: path.trim_start_matches('.').to_owned(), problem });
        }
        let mut inner = SortedMap::<String, [Vec<Part<'a>>; 2]>::new();
        for (side, parts) in sides.into_iter().enumerate() {
            for (part, document) in parts {
                for (step, child) in children(part) {
                    self.steps += 1 + (path.len() + step.len()) / 32;
                    inner.entry(step).or_default()[side].push((child, document));
                }
            }
        }
        for (step, sides) in inner {
            if self.steps <= STEPS_MAX {
                self.place(sides, &format!("{path}{step}"), depth + 1);
            }
        }
    }

    /// Adds the branches and the targets of the parts, and theirs in turn.
    fn expand(&mut self, schema: &'a Schema, mut open: Vec<Part<'a>>) -> Vec<Part<'a>> {
        let mut all = Vec::new();
        let mut known = SortedSet::new();
        while let Some((part, document)) = open.pop() {
            self.steps += 1;
            if known.insert(ptr::from_ref(part)) {
                all.push((part, document));
                let branches =
                    ["oneOf", "anyOf", "allOf"].into_iter().filter_map(|key| part.get(key)?.as_array());
                open.extend(branches.flatten().map(|branch| (branch, document)));
                open.extend(part.get("$ref").and_then(|to| target(schema, document, to.as_str()?)));
            }
        }
        all
    }
}

/// Resolves a reference that consists of a dependency's name, a JSON pointer, or both.
fn target<'a>(schema: &'a Schema, document: &'a Json, reference: &str) -> Option<Part<'a>> {
    let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
    let named = schema.dependencies.iter().find(|(known, _)| known == name);
    let document = named.map(|(_, document)| document).or(name.is_empty().then_some(document))?;
    let step = |at: &'a Json, step: &str| {
        at.get(&step.replace("~1", "/").replace("~0", "~"))
            .or_else(|| at.as_array()?.get(step.parse::<usize>().ok()?))
    };
    Some((pointer.split('/').skip(1).try_fold(document, step)?, document))
}

/// Returns the subschemas for the members and the items of a value, each with its step of a path.
fn children(part: &Json) -> Vec<(String, &Json)> {
    let mut all = Vec::new();
    for key in ["properties", "patternProperties"] {
        let named = part.get(key).and_then(Json::as_object).into_iter().flatten();
        all.extend(named.map(|(name, child)| (format!(".{name}"), child)));
    }
    all.extend(part.get("additionalProperties").map(|child| (".*".to_owned(), child)));
    for items in ["items", "prefixItems", "additionalItems"].into_iter().filter_map(|key| part.get(key)) {
        match items.as_array() {
            Some(tuple) => all.extend(tuple.iter().enumerate().map(|(at, child)| (format!("[{at}]"), child))),
            None => all.push(("[]".to_owned(), items)),
        }
    }
    all
}
