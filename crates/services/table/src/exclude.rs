//! Leaves out the fields that `chronik.table.exclude` names, from schemas and from values.
//!
//! A path has the names of fields or of their columns, and the keys of maps, in any case. It passes through lists, and
//! need not name the branch of a union.

use std::sync::Arc;

use chronik_schema::columns::{Node, NodeId, Shape};
use chronik_schema::json::{Nesting, TooNested};
use chronik_types::SortedMap;

use crate::cell::Cell;
use crate::columns::{Column, DECODED_KEY, EVENT, HEADERS, OWN_PREFIX, Type};
use crate::evolve::plain_name;

/// Why a string was left out although no path names it.
pub(crate) const TOO_NESTED: &str = "a string holds JSON that is too deep or too large to be searched for the fields of chronik.table.exclude";

/// The rests of the paths that lead through one value.
#[derive(Clone, Default)]
pub(crate) struct Excluded {
    /// All paths as a tree, so that the work for a field does not grow with their number. The first is the root.
    steps: Arc<Vec<Step>>,
    /// The steps that have led to the value, without repetitions.
    reached: Vec<usize>,
}

/// What precedes a dot in a path, or ends the path.
#[derive(Default)]
struct Step {
    is_last: bool,
    next: SortedMap<String, usize>,
}

impl Excluded {
    pub(crate) fn new(paths: &[String]) -> Excluded {
        let with_before = |path: &String| [path.clone(), format!("{EVENT}.before.{path}")];
        // The others of Chronik's own columns say which record a row is.
        let is_optional = |path: &&String| {
            !path.to_lowercase().starts_with(OWN_PREFIX)
                || *path == HEADERS
                || [EVENT, DECODED_KEY].iter().any(|own| path.starts_with(own))
        };
        let mut steps = vec![Step::default()];
        for path in paths.iter().filter(is_optional).flat_map(with_before) {
            let last = path.to_lowercase().split('.').fold(0, |at, name| {
                let count = steps.len();
                let next = *steps[at].next.entry(name.to_owned()).or_insert(count);
                steps.extend((next == count).then(Step::default));
                next
            });
            steps[last].is_last = true;
        }
        Excluded { reached: if steps.len() > 1 { vec![0] } else { Vec::new() }, steps: Arc::new(steps) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reached.is_empty()
    }

    /// Returns what is left out within a field, or `None` if all of it is.
    pub(crate) fn within(&self, name: &str, is_branch: bool) -> Option<Excluded> {
        if self.is_empty() {
            return Some(self.clone());
        }
        let mut reached = if is_branch { self.reached.clone() } else { Vec::new() };
        let name = name.to_lowercase();
        for spelling in [&plain_name(&name), &name] {
            for &from in &self.reached {
                match spelling.split('.').try_fold(from, |at, name| self.steps[at].next.get(name).copied()) {
                    Some(at) if self.steps[at].is_last => return None,
                    found => reached.extend(found),
                }
            }
        }
        reached.sort_unstable();
        reached.dedup();
        Some(Excluded { steps: Arc::clone(&self.steps), reached })
    }

    /// Removes what is left out from a value.
    ///
    /// # Errors
    /// A string could not be searched, and has become null. All else is pruned nevertheless.
    pub(crate) fn prune(&self, cell: &mut Cell, nesting: Nesting) -> Result<(), TooNested> {
        let mut outcome = Ok(());
        let mut keeps = |name: &str, is_branch, part: &mut Cell| {
            let Some(inner) = self.within(name, is_branch) else { return false };
            outcome = inner.prune(part, nesting.deeper()).and(outcome);
            true
        };
        match cell {
            _ if self.is_empty() => {}
            Cell::Struct(fields) => fields.retain_mut(|(name, field)| keeps(name, false, field)),
            Cell::Branch(branch) => {
                let is_kept = keeps(&branch.0, true, &mut branch.1);
                if !is_kept {
                    *cell = Cell::Null;
                }
            }
            Cell::List(items) => {
                for item in items {
                    outcome = self.prune(item, nesting.deeper()).and(outcome);
                }
            }
            Cell::Map(entries) => entries.retain_mut(|(key, value)| keeps(&key.text(), false, value)),
            // A column of strings may hold an object.
            Cell::String(text) if text.starts_with(['{', '[']) => match nesting.parse(text) {
                Ok(Some((json, nesting))) => {
                    let mut inner = Cell::from(json);
                    outcome = self.prune(&mut inner, nesting);
                    *text = inner.text();
                }
                Ok(None) => {}
                Err(error) => (*cell, outcome) = (Cell::Null, Err(error)),
            },
            _ => {}
        }
        outcome
    }

    /// Removes the columns that are left out.
    pub(crate) fn prune_columns(&self, columns: &mut Vec<Column>, is_union: bool) {
        columns.retain_mut(|column| {
            // Every table has that column, if only with nulls.
            column.name == HEADERS
                || self.within(column.source(), is_union).is_some_and(|inner| inner.prune_column(column))
        });
    }

    fn prune_column(&self, column: &mut Column) -> bool {
        match &mut column.ty {
            Type::Struct(fields) => {
                self.prune_columns(fields, column.notes.is_union);
                !fields.is_empty()
            }
            Type::List(element) => self.prune_column(element),
            _ => true,
        }
    }

    /// Returns whether anything is left of the node.
    pub(crate) fn prune_shape(&self, shape: &mut Shape, node: NodeId) -> bool {
        match shape.nodes[node].clone() {
            Node::Struct(mut fields) => {
                let is_union = shape.unions.contains(&node);
                fields.retain(|field| {
                    self.within(&field.name, is_union)
                        .is_some_and(|inner| inner.prune_shape(shape, field.node))
                });
                let is_left = !fields.is_empty();
                shape.nodes[node] = Node::Struct(fields);
                is_left
            }
            Node::List(item) => self.prune_shape(shape, item),
            _ => true,
        }
    }
}
