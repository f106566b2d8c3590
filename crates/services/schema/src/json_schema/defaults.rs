//! Fills in the `default` of each property that is missing from a document, as Confluent's REST Proxy does.
//!
//! Subschemas under `anyOf`, `oneOf` or `if` are ignored, since they may not apply. A default is inserted unchanged.

use super::budget::{Budget, Exhausted, VISIT};
use super::graph::{Combinator, Graph, NodeId};
use crate::Json;
use crate::json::DEPTH_MAX;

pub(super) struct Filler<'a> {
    pub graph: &'a Graph,
    pub budget: Budget,
}

impl Filler<'_> {
    pub(super) fn fill(&mut self, id: NodeId, value: &mut Json, depth: usize) -> Result<(), Exhausted> {
        self.budget.spend(VISIT)?;
        if depth > DEPTH_MAX {
            return Err(Exhausted);
        }
        let node = &self.graph[id];
        match (&mut *value, &node.array, &node.object) {
            (Json::Array(items), Some(array), _) => {
                let rest = if array.tuple.is_some() { array.additional } else { array.items };
                let schemas = array.tuple.iter().flatten().copied().chain(rest.into_iter().cycle());
                schemas.zip(items).try_for_each(|(id, item)| self.fill(id, item, depth + 1))?;
            }
            (Json::Object(members), _, Some(object)) => {
                for (name, id) in &object.properties {
                    self.budget.spend_on(name)?;
                    if let Some(member) = members.get_mut(name) {
                        self.fill(*id, member, depth + 1)?;
                    } else if let Some(default) = self.graph[*id].default.as_deref() {
                        self.budget.spend(name.len() + default.memory())?;
                        members.insert(name.clone(), default.clone());
                    }
                }
            }
            _ => {}
        }
        let all_of = node.combinations.iter().filter(|(combinator, _)| *combinator == Combinator::All);
        let mut applied = all_of.flat_map(|(_, branches)| branches).chain(&node.reference);
        applied.try_for_each(|id| self.fill(*id, value, depth + 1))
    }
}
