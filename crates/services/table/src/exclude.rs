//! Leaves out the fields that `chronik.table.exclude` names, from schemas and from values.
//!
//! A path has the names of fields or of their columns, and the keys of maps, in any case. It passes through lists, and
//! need not name the branch of a union.

use chronik_schema::columns::{Node, NodeId, Shape};

use crate::cell::Cell;
use crate::columns::{DECODED_KEY, EVENT, HEADERS, OWN_PREFIX};
use crate::evolve::plain_name;

/// The rests of the paths that lead through one value.
#[derive(Clone, Default)]
pub(crate) struct Excluded(Vec<String>);

impl Excluded {
    pub(crate) fn new(paths: &[String]) -> Excluded {
        let with_before = |path: &String| [path.clone(), format!("{EVENT}.before.{path}")];
        // The others of Chronik's own columns say which record a row is.
        let is_optional = |path: &&String| {
            !path.to_lowercase().starts_with(OWN_PREFIX)
                || *path == HEADERS
                || [EVENT, DECODED_KEY].iter().any(|own| path.starts_with(own))
        };
        Excluded(
            paths.iter().filter(is_optional).flat_map(with_before).map(|path| path.to_lowercase()).collect(),
        )
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns what is left out within a field, or `None` if all of it is.
    pub(crate) fn within(&self, name: &str, is_branch: bool) -> Option<Excluded> {
        let mut inner = if is_branch { self.clone() } else { Excluded::default() };
        for path in &self.0 {
            let name = name.to_lowercase();
            match path.strip_prefix(&name).or_else(|| path.strip_prefix(&plain_name(&name))) {
                Some("") => return None,
                rest => inner.0.extend(rest.and_then(|rest| rest.strip_prefix('.')).map(str::to_owned)),
            }
        }
        Some(inner)
    }

    pub(crate) fn prune(&self, cell: &mut Cell) {
        let keeps = |name: &str, is_branch, part: &mut Cell| {
            self.within(name, is_branch).map(|inner| inner.prune(part)).is_some()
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
            Cell::List(items) => items.iter_mut().for_each(|item| self.prune(item)),
            Cell::Map(entries) => entries.retain_mut(|(key, value)| keeps(&key.text(), false, value)),
            // A column of strings may hold an object.
            Cell::String(text) if text.starts_with(['{', '[']) => {
                if let Ok(mut inner) = chronik_schema::Json::parse(text).map(Cell::from) {
                    self.prune(&mut inner);
                    *text = inner.text();
                }
            }
            _ => {}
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
