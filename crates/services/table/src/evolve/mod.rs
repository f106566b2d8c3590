//! Gives a table the columns that a writer's schema declares, and those that its values need.
//!
//! A field has one column: that of its name, or else that of its Protobuf number or Avro alias, which is then renamed.
//! A column's type changes only to one that holds all its values. Where Iceberg cannot promote to that, the column gets
//! a new id and lists the old one in [`Column::former`], and the commit has to rewrite the table's files.

mod infer;

use chronik_schema::columns::{Field, Node, NodeId, Shape};
use chronik_types::{SortedMap, SortedSet};

use crate::cast;
use crate::cell::Cell;
use crate::columns::{Column, ColumnId, Columns, OWN_PREFIX, Primitive, Type};
use crate::rows::{Parent, Slot};

/// No column gets another type beyond this id, so that there are always ids for new ones.
const RETYPED_ID_MAX: i32 = 10_000;
/// The most warnings about columns. They leave room for those about rows.
pub(crate) const WARNINGS_MAX: usize = 10;
/// What the subjects of warnings begin with: about rows that Debezium has to send again, about values that do not fit
/// their column, and about a column's type.
pub(crate) const SOURCE_CHANGE: &str = "source ";
pub(crate) const MISFIT: &str = "column ";
pub(crate) const TYPE_OF: &str = "type of ";
/// The most primitive columns of a table.
pub(crate) const WIDTH_MAX: usize = 2000;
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

/// Where fields are, and who has named them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Names {
    /// At the top, from a user's schema.
    Writer,
    /// At the top, beginning with [`OWN_PREFIX`].
    Own,
    Nested,
}

/// Changes a table's columns, and remembers what its user has to know of that.
#[derive(Clone, Default)]
pub(crate) struct Evolver {
    pub(crate) last_id: ColumnId,
    /// The number of primitive columns.
    pub(crate) width: usize,
    /// Whether the rows are those of a database's table, which DDL changes without any event.
    pub(crate) follows_source: bool,
    /// Whether the columns are those of the newest schema, which no other may rename or turn into strings.
    pub(crate) is_replay: bool,
    pub(crate) has_changed: bool,
    /// Counts the changes after which a [`Binding`] is wrong.
    pub(crate) generation: u64,
    pub(crate) warnings: SortedMap<String, String>,
}

/// Where the values of a shape's nodes go.
pub(crate) struct Binding {
    pub(crate) slots: Vec<Option<Slot>>,
    /// The longs whose columns are not yet noted as large.
    pub(crate) small: Vec<NodeId>,
    /// Whether the columns take all values as they are. If not, the slots are of no use.
    pub(crate) is_direct: bool,
}

/// Finds the columns for the fields of one struct, fastest if both have one order.
pub(crate) struct Search {
    names: Names,
    next: usize,
}

impl Names {
    pub(crate) fn has(self, column: &Column) -> bool {
        let is_own = || column.name.starts_with(OWN_PREFIX) && !column.name.ends_with(char::is_numeric);
        self == Names::Nested || is_own() == (self == Names::Own)
    }
}

impl Search {
    pub(crate) fn new(names: Names) -> Search {
        Search { names, next: 0 }
    }

    pub(crate) fn find(
        &mut self,
        columns: &[Column],
        name: &str,
        siblings: &[(String, Cell)],
    ) -> Option<usize> {
        let had_name = |column: &Column| {
            column.sources.iter().skip(1).any(|source| source == name)
                && siblings.iter().all(|(other, _)| other != column.source())
        };
        let mut all = (self.next..columns.len()).chain(0..self.next);
        let named = all.find(|at| columns[*at].source() == name && self.names.has(&columns[*at]));
        named.or_else(|| columns.iter().position(had_name)).inspect(|at| self.next = at + 1)
    }
}

impl Evolver {
    pub(crate) fn new(columns: &Columns) -> Evolver {
        Evolver { last_id: columns.last_id, width: columns.width(), ..Evolver::default() }
    }

    pub(crate) fn warn(&mut self, subject: String, text: String) {
        if self.warnings.len() < WARNINGS_MAX || subject.starts_with(SOURCE_CHANGE) {
            self.warnings.entry(subject).or_insert(text);
        }
    }

    fn warn_of_width(&mut self) {
        let text = "some fields are only in _kafka_extra, because there are too many columns; leave some out with \
                    chronik.table.exclude, or register a schema for plain JSON; then run `chronik table rebuild \
                    --retype '*'`";
        self.warn("columns".to_owned(), text.to_owned());
    }

    fn warn_of_type(&mut self, Column { name, .. }: &Column, problem: &str) {
        let text = format!(
            "the column {name} {problem}; `chronik table rebuild --retype {name}` gives it the type of the newest \
             record; for a nested field, name its outermost column"
        );
        self.warn(format!("{TYPE_OF}{name}"), text);
    }

    fn warn_of_source(&mut self, name: &str) {
        let text = format!(
            "the source's column {name} was renamed, replaced, added with a default, or added again, and no event says \
             what earlier rows have in it; have Debezium take a snapshot, and then run `chronik table rebuild`"
        );
        self.warn(format!("{SOURCE_CHANGE}column {name}"), text);
    }

    /// Binds the fields of a shape's root to top-level columns. A schema of a higher `age` is newer. Nothing changes
    /// if the table would be too wide.
    pub(crate) fn declare(
        &mut self,
        top: &mut Vec<Column>,
        shape: &Shape,
        age: i32,
        names: Names,
    ) -> Binding {
        let Node::Struct(fields) = &shape.nodes[shape.root] else { unreachable!("a row is a struct") };
        let binding = Binding { slots: vec![None; shape.nodes.len()], small: Vec::new(), is_direct: true };
        let mut binder = Binder { shape, age, binding, evolver: self.clone() };
        let mut changed = top.clone();
        binder.fields(&mut changed, fields, Parent::Row, names);
        let Binder { binding, evolver, .. } = binder;
        let width = changed.iter().map(Column::width).sum();
        let is_too_wide = width > WIDTH_MAX.max(self.width)
            || source_bytes(&changed) > SOURCE_BYTES_MAX.max(source_bytes(top));
        // The columns that no schema declares are added even if the table is at its limit.
        if is_too_wide && (names, age) != (Names::Own, 0) {
            self.warn_of_width();
            return Binding { is_direct: false, ..binding };
        }
        *self = Evolver { width, has_changed: self.has_changed || changed != *top, ..evolver };
        *top = changed;
        binding
    }

    fn next_id(&mut self) -> ColumnId {
        self.has_changed = true;
        self.last_id.0 += 1;
        self.last_id
    }

    /// Gives a primitive column a type that holds all its values.
    fn retype(&mut self, column: &mut Column, from: Primitive, to: Primitive) {
        if !cast::promotes(from, to) {
            if column.is_required || self.last_id.0 >= RETYPED_ID_MAX {
                return;
            }
            column.former.push((std::mem::replace(&mut column.id, self.next_id()), from));
            self.generation += 1;
        }
        self.has_changed |= from != to;
        column.ty = Type::Primitive(to);
    }
}

fn source_bytes(columns: &[Column]) -> usize {
    let own = |column: &Column| column.sources.iter().map(String::len).sum::<usize>();
    columns.iter().map(|column| own(column) + source_bytes(column.children())).sum()
}

struct Binder<'a> {
    shape: &'a Shape,
    age: i32,
    binding: Binding,
    evolver: Evolver,
}

impl Binder<'_> {
    fn fields(&mut self, columns: &mut Vec<Column>, fields: &[Field], parent: Parent, names: Names) {
        let chosen = self.choose(columns, fields, names);
        let follows = names == Names::Writer
            && self.evolver.follows_source
            && self.age > 0
            && columns.iter().all(|column| !names.has(column) || self.is_newer(column));
        if follows {
            self.follow_source(columns, fields, &chosen);
        }
        for (position, (field, id)) in fields.iter().zip(chosen).enumerate() {
            let at = columns.iter().position(|column| Some(column.id) == id);
            let at = at.unwrap_or_else(|| insert(columns, self.create(&field.name, field.node), names));
            let has_alias = field.aliases.iter().any(|alias| alias == columns[at].source());
            if !columns[at].sources.contains(&field.name)
                && (self.is_newer(&columns[at]) || has_alias && self.age > 0)
            {
                columns[at].name.clear();
                columns[at].name = new_name(columns, &field.name, names);
                columns[at].sources.insert(0, field.name.clone());
                columns[at].sources.truncate(SOURCES_MAX);
            }
            let column = &mut columns[at];
            for source in [&field.name].into_iter().chain(&field.number).chain(&field.aliases) {
                if !column.sources.contains(source) && column.sources.len() < SOURCES_MAX {
                    column.sources.push(source.clone());
                }
            }
            if follows {
                column.notes.position = Some(position);
            }
            self.widen(column, field.node, parent);
        }
    }

    /// Returns the column of each field that has one. A column holds one field of a schema.
    fn choose(&self, columns: &[Column], fields: &[Field], names: Names) -> Vec<Option<ColumnId>> {
        let matches = |rank, field: &Field, column: &Column| match rank {
            0 => column.source() == field.name,
            1 => column.sources.contains(&field.name),
            _ => {
                // A number that is used again for another type is another field.
                let number = field.number.iter().filter(|_| self.is_akin(column, field.node));
                number.chain(&field.aliases).any(|source| column.sources.contains(source))
            }
        };
        let mut chosen = vec![None; fields.len()];
        for rank in 0..3 {
            for (at, field) in fields.iter().enumerate() {
                let suits = |column: &&Column| {
                    matches(rank, field, column) && names.has(column) && !chosen.contains(&Some(column.id))
                };
                chosen[at] = chosen[at].or_else(|| columns.iter().find(suits).map(|column| column.id));
            }
        }
        chosen
    }

    fn is_akin(&self, column: &Column, node: NodeId) -> bool {
        match (&column.ty, &self.shape.nodes[node]) {
            (Type::Primitive(own), Node::Primitive(other)) => cast::common(*own, true, *other).is_some(),
            (Type::List(element), Node::List(item)) => self.is_akin(element, *item),
            pair => matches!(pair, (Type::Struct(_), Node::Struct(_)) | (Type::Map(_), Node::Map(..))),
        }
    }

    fn is_newer(&self, column: &Column) -> bool {
        self.age > 0 && self.age >= column.notes.age && !self.evolver.is_replay
    }

    /// Warns of the DDL that gives rows values which no event has.
    fn follow_source(&mut self, columns: &mut [Column], fields: &[Field], chosen: &[Option<ColumnId>]) {
        let known: Vec<_> = columns.iter_mut().filter(|column| Names::Writer.has(column)).collect();
        if known.is_empty() {
            return;
        }
        let position = |column: &Column| chosen.iter().position(|id| *id == Some(column.id));
        let lost: Vec<_> =
            known.iter().filter(|one| !one.notes.is_dropped && position(one).is_none()).collect();
        let has_lost_one = !lost.is_empty();
        for column in &known {
            let Some(at) = position(column) else { continue };
            // A column that has taken another's name shows by its place or by its type, or else by its former name.
            let has_moved = known.iter().any(|other| {
                other.notes.position > column.notes.position && position(other).is_some_and(|its| its < at)
            });
            let is_replaced = lost.iter().any(|gone| match (&gone.ty, &self.shape.nodes[fields[at].node]) {
                (Type::Primitive(its), Node::Primitive(now)) if gone.ty != column.ty => its == now,
                _ => gone.notes.position == Some(at + 1) && gone.name.contains(&column.name),
            });
            if column.notes.is_dropped || has_moved || is_replaced {
                self.evolver.warn_of_source(&column.name);
            }
        }
        for column in known {
            column.notes.is_dropped = position(column).is_none();
            column.notes.position = None;
        }
        for (field, _) in
            fields.iter().zip(chosen).filter(|(field, id)| id.is_none() && (field.is_filled || has_lost_one))
        {
            self.evolver.warn_of_source(&plain_name(&field.name));
        }
    }

    /// Returns a column that the node fits. Its structs have no fields yet.
    fn create(&mut self, name: &str, node: NodeId) -> Column {
        let id = self.evolver.next_id();
        let ty = match self.shape.nodes[node] {
            Node::Primitive(primitive) => Type::Primitive(primitive),
            Node::Struct(_) => Type::Struct(Vec::new()),
            Node::List(item) => Type::List(Box::new(self.create("element", item))),
            Node::Map(key, value) => {
                let key = Column { is_required: true, ..self.create("key", key) };
                Type::Map(Box::new([key, self.create("value", value)]))
            }
        };
        let mut column = Column::new(id, name, ty);
        column.notes.is_union = self.shape.unions.contains(&node);
        column
    }

    /// Makes a column hold as many of the node's values as it can.
    fn widen(&mut self, column: &mut Column, node: NodeId, parent: Parent) {
        let id = column.id;
        let shape = self.shape;
        let is_union = shape.unions.contains(&node);
        match (&mut column.ty, &shape.nodes[node]) {
            (_, Node::Struct(branches)) if is_union && !column.notes.is_union => {
                if branches
                    .iter()
                    .filter(|branch| matches!(shape.nodes[branch.node], Node::Struct(_)))
                    .count()
                    > 1
                {
                    self.evolver.warn_of_type(column, "does not say which branch of a union it holds");
                }
                for branch in branches {
                    self.widen(column, branch.node, parent);
                }
                self.binding.is_direct = false;
            }
            _ if column.notes.is_union && !is_union => self.binding.is_direct = false,
            (&mut Type::Primitive(own), Node::Primitive(other)) => {
                self.widen_primitive(column, own, (node, *other));
            }
            (Type::Struct(own), Node::Struct(fields)) => {
                self.fields(own, fields, Parent::Struct(id), Names::Nested);
            }
            (Type::List(element), Node::List(item)) => self.widen(element, *item, Parent::Item(id)),
            (Type::Map(entry), Node::Map(key, value)) => {
                self.widen(&mut entry[0], *key, Parent::Item(id));
                self.widen(&mut entry[1], *value, Parent::Item(id));
            }
            _ => {
                if column.ty == Type::Primitive(Primitive::String) && self.is_newer(column) {
                    self.evolver.warn_of_type(column, "holds objects or arrays as strings of JSON");
                }
                self.binding.is_direct = false;
            }
        }
        column.notes.age = column.notes.age.max(self.age);
        self.binding.slots[node] = Some(Slot { id: column.id, parent, width: column.width() });
    }

    fn widen_primitive(&mut self, column: &mut Column, own: Primitive, (node, other): (NodeId, Primitive)) {
        // A time has several spellings, so its old values would differ from the new ones.
        let is_printed = match other {
            Primitive::String => !matches!(own, Primitive::Binary | Primitive::Timestamp { .. }),
            _ => (own, other) == (Primitive::String, Primitive::Binary) && column.former.is_empty(),
        };
        if (own, other) == (Primitive::Binary, Primitive::String) && self.is_newer(column) {
            self.evolver.warn_of_type(column, "holds the text of a field that is no longer binary");
        }
        let printed = (is_printed && self.is_newer(column)).then_some(other);
        if let Some(wider) = cast::common(own, column.notes.is_large, other).or(printed) {
            self.evolver.retype(column, own, wider);
        }
        self.binding.is_direct &= matches!(column.ty, Type::Primitive(now) if cast::promotes(other, now));
        self.binding.small.extend((other == Primitive::Long && !column.notes.is_large).then_some(node));
    }
}

/// Names a new column after its field, and adds it. Returns its position, which is before Chronik's own columns.
fn insert(columns: &mut Vec<Column>, mut column: Column, names: Names) -> usize {
    column.name = new_name(columns, &column.name, names);
    let own = columns.iter().rev().take_while(|other| names == Names::Writer && Names::Own.has(other));
    let at = columns.len() - own.count();
    columns.insert(at, column);
    at
}

/// Returns a name of letters, digits and underscores.
pub(crate) fn plain_name(name: &str) -> String {
    let name = if name.is_empty() { "_" } else { name };
    name.chars().take(NAME_CHARS_MAX).map(|one| if one.is_alphanumeric() { one } else { '_' }).collect()
}

/// Returns a name that differs from those of `siblings` in more than case. One that only looks like an own name ends
/// with a digit.
fn new_name(siblings: &[Column], field: &str, names: Names) -> String {
    let stem = plain_name(field);
    let lower = stem.to_lowercase();
    let is_reserved =
        names == Names::Writer && (lower.starts_with(OWN_PREFIX) || RESERVED.contains(&&*lower));
    // A table may get thousands of columns at once, so the usual case allocates nothing for each sibling.
    let differs = |Column { name, .. }: &Column| {
        !name.eq_ignore_ascii_case(&stem) && (name.len() <= stem.len() || name.is_ascii())
    };
    if !is_reserved && stem.is_ascii() && siblings.iter().all(differs) {
        return stem;
    }
    let taken: SortedSet<_> = siblings.iter().map(|other| other.name.to_lowercase()).collect();
    let ending = if names == Names::Own { "_" } else { "" };
    let numbered = (1..=siblings.len() + 1).map(|number| format!("{stem}_{number}{ending}"));
    let mut candidates = (!is_reserved).then(|| stem.clone()).into_iter().chain(numbered);
    candidates
        .find(|name| !taken.contains(&name.to_lowercase()))
        .expect("there are more candidates than siblings")
}
