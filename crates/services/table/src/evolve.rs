//! Finds the column for each field of a writer's schema, and adds or widens those that the table lacks.
//!
//! No column is dropped or renamed, and no name is used twice: readers would filter wrongly. So a field whose type
//! cannot be widened to that of its column, nor the other way round, gets another column, such as `price__string`.

use std::collections::BTreeSet;

use chronik_schema::columns::{Field, Node, NodeId, Shape};

use crate::columns::{Column, ColumnId, Columns, OWN_PREFIX, Primitive, Type};
use crate::rows::{Parent, Slot};

/// The most primitive columns of a table.
const WIDTH_MAX: usize = 2000;
const NAME_CHARS_MAX: usize = 128;
/// The most names and numbers that a column remembers, and their most bytes in a table, whose metadata has them all.
const SOURCES_MAX: usize = 32;
const SOURCE_BYTES_MAX: usize = 1 << 20;
/// The columns that Iceberg's engines add themselves.
const RESERVED: [&str; 10] = [
    "_change_ordinal",
    "_change_type",
    "_commit_snapshot_id",
    "_deleted",
    "_file",
    "_last_updated_sequence_number",
    "_partition",
    "_pos",
    "_row_id",
    "_spec_id",
];

/// Whether top-level fields come from a user's schema, or are Chronik's own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Names {
    Writer,
    /// They begin with [`OWN_PREFIX`].
    Own,
}

/// Binds `fields`, whose nodes are in `shape`, to top-level columns, and notes where their values go in `slots`.
///
/// Errors: the table would be too wide. It is unchanged then.
pub(crate) fn bind(
    columns: &mut Columns,
    shape: &Shape,
    fields: &[Field],
    names: Names,
    slots: &mut [Option<Slot>],
) -> Result<(), String> {
    let too_wide = || Err(format!("the table would have more than {WIDTH_MAX} columns"));
    if fields.len() > WIDTH_MAX {
        return too_wide();
    }
    let mut top = columns.fields.clone();
    let mut binder = Binder { shape, slots, last_id: columns.last_id };
    binder.fields(&mut top, fields, Parent::Row, names);
    let is_wider = binder.last_id != columns.last_id;
    // The columns for bad records are added even if the table is at its limit.
    let is_bounded = names == Names::Writer || fields.len() == 1;
    if is_bounded && is_wider && top.iter().map(Column::width).sum::<usize>() > WIDTH_MAX {
        return too_wide();
    }
    if names == Names::Writer && source_bytes(&top) > SOURCE_BYTES_MAX.max(source_bytes(&columns.fields)) {
        return Err("the names of the table's fields would have more than 1 MiB".to_owned());
    }
    *columns = Columns { fields: top, last_id: binder.last_id };
    Ok(())
}

fn source_bytes(columns: &[Column]) -> usize {
    let own = |column: &Column| column.sources.iter().map(String::len).sum::<usize>();
    columns.iter().map(|column| own(column) + source_bytes(column.children())).sum()
}

struct Binder<'a> {
    shape: &'a Shape,
    slots: &'a mut [Option<Slot>],
    last_id: ColumnId,
}

impl Binder<'_> {
    fn fields(&mut self, columns: &mut Vec<Column>, fields: &[Field], parent: Parent, names: Names) {
        let is_own = |column: &Column| {
            parent == Parent::Row
                && column.name.starts_with(OWN_PREFIX)
                && !column.name.ends_with(char::is_numeric)
        };
        // Fields match columns first by Protobuf number, then by name, then by alias. A column holds one field of a
        // schema.
        let mut chosen: Vec<Option<ColumnId>> = vec![None; fields.len()];
        for rank in 0..3 {
            for (at, field) in fields.iter().enumerate() {
                let sources =
                    [field.number.as_slice(), std::slice::from_ref(&field.name), &field.aliases][rank];
                let suits = |column: &&Column| {
                    sources.iter().any(|source| column.sources.contains(source))
                        && is_own(column) == (names == Names::Own)
                        && !chosen.contains(&Some(column.id))
                        && self.fits(&column.ty, field.node)
                };
                chosen[at] = chosen[at].or_else(|| columns.iter().find(suits).map(|column| column.id));
            }
        }
        for (field, id) in fields.iter().zip(chosen) {
            let at = columns.iter().position(|column| Some(column.id) == id).unwrap_or_else(|| {
                let mut column = self.create("", field.node);
                column.name = new_name(columns, field, column.ty.keyword(), (parent, names));
                column.sources.clear();
                let before = columns.iter().position(|other| names == Names::Writer && is_own(other));
                let at = before.unwrap_or(columns.len());
                columns.insert(at, column);
                at
            });
            let column = &mut columns[at];
            for source in [&field.name].into_iter().chain(&field.number).chain(&field.aliases) {
                if !column.sources.contains(source) && column.sources.len() < SOURCES_MAX {
                    column.sources.push(source.clone());
                }
            }
            self.widen(column, field.node, parent);
        }
    }

    /// Whether a column of this type takes the node's values, if need be after it is widened.
    fn fits(&self, ty: &Type, node: NodeId) -> bool {
        match (ty, &self.shape.nodes[node]) {
            (Type::Primitive(own), Node::Primitive(other)) => wider(*own, *other).is_some(),
            (Type::Struct(_), Node::Struct(_)) => true,
            (Type::List(element), Node::List(item)) => self.fits(&element.ty, *item),
            (Type::Map(entry), Node::Map(key, value)) => {
                matches!((&entry[0].ty, &self.shape.nodes[*key]), (Type::Primitive(own), Node::Primitive(other)) if own == other)
                    && self.fits(&entry[1].ty, *value)
            }
            _ => false,
        }
    }

    /// Returns a column that the node fits. Its structs have no fields yet.
    fn create(&mut self, name: &str, node: NodeId) -> Column {
        self.last_id.0 += 1;
        let id = self.last_id;
        let ty = match self.shape.nodes[node] {
            Node::Primitive(primitive) => Type::Primitive(primitive),
            Node::Struct(_) => Type::Struct(Vec::new()),
            Node::List(item) => Type::List(Box::new(self.create("element", item))),
            Node::Map(key, value) => {
                let key = Column { is_required: true, ..self.create("key", key) };
                Type::Map(Box::new([key, self.create("value", value)]))
            }
        };
        Column::new(id, name, ty)
    }

    /// Gives a column that the node fits all that it needs.
    fn widen(&mut self, column: &mut Column, node: NodeId, parent: Parent) {
        let id = column.id;
        let shape = self.shape;
        match (&mut column.ty, &shape.nodes[node]) {
            (Type::Primitive(own), Node::Primitive(other)) => {
                *own = wider(*own, *other).expect("the node fits");
            }
            (Type::Struct(own), Node::Struct(fields)) => {
                self.fields(own, fields, Parent::Struct(id), Names::Writer);
            }
            (Type::List(element), Node::List(item)) => self.widen(element, *item, Parent::Item(id)),
            (Type::Map(entry), Node::Map(key, value)) => {
                self.widen(&mut entry[0], *key, Parent::Item(id));
                self.widen(&mut entry[1], *value, Parent::Item(id));
            }
            _ => unreachable!("the node fits"),
        }
        self.slots[node] = Some(Slot { id, parent, width: column.width() });
    }
}

/// Returns the type that holds the values of both, if Iceberg can widen one to the other.
fn wider(one: Primitive, other: Primitive) -> Option<Primitive> {
    use Primitive::{Decimal, Double, Float, Int, Long};
    match (one, other) {
        (Int, Long) | (Long, Int) => Some(Long),
        (Float, Double) | (Double, Float) => Some(Double),
        (Decimal { precision, scale }, Decimal { precision: its, scale: its_scale })
            if scale == its_scale =>
        {
            Some(Decimal { precision: precision.max(its), scale })
        }
        _ => (one == other).then_some(one),
    }
}

/// Returns a name of letters, digits and underscores that differs from those of `siblings` in more than case. One that
/// only looks like an own name ends with a digit.
fn new_name(siblings: &[Column], field: &Field, keyword: &str, (parent, names): (Parent, Names)) -> String {
    let plain =
        field.name.chars().take(NAME_CHARS_MAX).map(|one| if one.is_alphanumeric() { one } else { '_' });
    let mut stem: String = plain.collect();
    if stem.is_empty() {
        stem.push('_');
    }
    let is_variant = siblings.iter().any(|other| other.name == stem && other.sources.contains(&field.name));
    if is_variant && stem.starts_with(OWN_PREFIX) == (names == Names::Own) {
        stem = format!("{stem}__{keyword}");
    }
    let taken: BTreeSet<_> = siblings.iter().map(|other| other.name.to_lowercase()).collect();
    let lower = stem.to_lowercase();
    let is_reserved = parent == Parent::Row
        && names == Names::Writer
        && (lower.starts_with(OWN_PREFIX) || RESERVED.contains(&&*lower));
    let ending = if names == Names::Own { "_" } else { "" };
    let numbered = (1..=siblings.len() + 1).map(|number| format!("{stem}_{number}{ending}"));
    let mut candidates = (!is_reserved).then(|| stem.clone()).into_iter().chain(numbered);
    candidates
        .find(|name| !taken.contains(&name.to_lowercase()))
        .expect("there are more candidates than siblings")
}
