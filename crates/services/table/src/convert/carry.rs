//! Moves rows into the columns of a table that is written anew.

use chronik_config::matches_pattern;
use chronik_schema::Json;
use chronik_schema::columns::{Field, Node, NodeId, Shape};

use super::{Converter, Row, add};
use crate::cell::Cell;
use crate::columns::{Column, Columns, DECODED_KEY, ERROR, EVENT, EXTRA, Notes, Type, VALUE, primitive};
use crate::evolve::Names;
use crate::exclude::Excluded;
use crate::place::{SEE_EXTRA, restore};
use crate::rows::{Allowance, Rows};

/// Why a column cannot get another type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RetypeError {
    #[error(
        "the table has no column {0:.128} whose type can change; `chronik table describe` lists its columns"
    )]
    NoColumn(String),
    #[error(
        "{0:.128} is not one of boolean, int, long, float, double, decimal(P,S), string, binary, date, timestamp and \
         timestamptz"
    )]
    NoType(String),
}

impl Columns {
    /// Returns the columns with which a rebuild begins. It lacks the `excluded` ones. Each of `retyped` is a pattern
    /// with `=TYPE`, or without that for columns that are left to the records.
    ///
    /// # Errors
    /// A pattern matches no column, or a type is unknown.
    pub fn anew(&self, excluded: &[String], retyped: &[String]) -> Result<Columns, RetypeError> {
        let mut new = self.clone();
        Excluded::new(excluded).prune_columns(&mut new.fields, false);
        for change in retyped {
            let (pattern, ty) =
                change.split_once('=').map_or((&**change, None), |(pattern, ty)| (pattern, Some(ty)));
            let is_named = |column: &Column| {
                (Names::Writer.has(column) || [DECODED_KEY, EVENT].contains(&&*column.name))
                    && matches_pattern(pattern, &column.name)
            };
            if !self.fields.iter().any(is_named) {
                return Err(RetypeError::NoColumn(pattern.to_owned()));
            }
            let Some(ty) = ty else {
                new.fields.retain(|column| !is_named(column));
                continue;
            };
            let ty = primitive(ty).ok_or_else(|| RetypeError::NoType(ty.to_owned()))?;
            for column in new.fields.iter_mut().filter(|column| is_named(column)) {
                new.last_id.0 += i32::from(column.id <= self.last_id);
                column.id = if column.id <= self.last_id { new.last_id } else { column.id };
                column.ty = Type::Primitive(ty);
                column.notes.is_union = false;
            }
        }
        Ok(new)
    }

    /// Returns `start` with the types that these columns have for the `old` ones that it lacks. Those keep their names,
    /// their fields and their places.
    #[must_use]
    pub fn complete(&self, start: &Columns, old: &Columns) -> Columns {
        let column = |former: &Column| {
            start.named(&former.name).cloned().or_else(|| {
                let holds_it = |one: &&Column| {
                    start.named(&one.name).is_none() && former.sources.iter().any(|name| name == one.source())
                };
                let new = self.fields.iter().find(holds_it)?.clone();
                let notes =
                    Notes { is_union: new.notes.is_union, is_large: new.notes.is_large, ..former.notes };
                Some(Column { id: new.id, ty: new.ty, notes, ..former.clone() })
            })
        };
        Columns { fields: old.fields.iter().filter_map(column).collect(), last_id: self.last_id }
    }
}

impl Converter {
    /// Says that the records are read again for a rebuild, so that none counts as newer than the columns.
    pub fn begin_replay(&mut self) {
        self.layout.evolver.is_replay = true;
    }

    /// Returns `rows`, which have the columns `old`, in this converter's. It adds the columns that have values. A value
    /// that fits no longer moves to `_kafka_extra`, and one that fits now moves back from there.
    pub fn carry(&mut self, old: &Columns, rows: &Rows) -> Rows {
        let layout = &mut self.layout;
        let of = |names: Names| old.fields.iter().filter(move |column| names.has(column));
        for names in [Names::Writer, Names::Own] {
            let mut shape = Shape::default();
            let fields = fields(&mut shape, of(names), rows);
            shape.root = add(&mut shape, Node::Struct(fields));
            layout.declare(shape, 0, names);
        }
        let mut carried = Rows::default();
        for at in 0..rows.count() {
            let [fields, own] =
                [Names::Writer, Names::Own].map(|names| Cell::Struct(rows.fields(of(names), at)));
            let mut row = Row { fields, own, ..Row::default() };
            let [error, value, extra] = [ERROR, VALUE, EXTRA].map(|name| row.own.take(name));
            if let Cell::String(error) = error {
                row.errors
                    .extend(error.split("; ").filter(|one| !one.ends_with(SEE_EXTRA)).map(str::to_owned));
            }
            for (path, member) in Json::parse(&extra.text()).iter().filter_map(Json::as_object).flatten() {
                let is_own = [DECODED_KEY, EVENT].iter().any(|name| path.starts_with(name));
                let cell = if is_own { &mut row.own } else { &mut row.fields };
                if restore(cell, &format!(".{path}"), member).is_none() {
                    restore(&mut row.fields, &format!(".{}", Json::from(path.as_str())), member);
                }
            }
            layout.grow(&mut row, Names::Writer, false);
            layout.grow(&mut row, Names::Own, false);
            carried.add_rows(1, layout.evolver.width);
            layout.place(&mut carried, &mut row, Allowance::UNLIMITED).expect("there is no limit");
            layout.add_errors(
                &mut carried,
                &row.errors,
                if let Cell::Binary(bytes) = &value { Some(bytes) } else { None },
            );
        }
        layout.publish();
        carried.settle(&layout.columns);
        carried
    }
}

/// Describes those columns that have values as a schema would.
fn fields<'a>(shape: &mut Shape, columns: impl Iterator<Item = &'a Column>, rows: &Rows) -> Vec<Field> {
    let filled = columns.filter(|column| !rows.buffer(column.id).parents.is_empty());
    filled.map(|column| field(shape, column, rows)).collect()
}

fn field(shape: &mut Shape, column: &Column, rows: &Rows) -> Field {
    Field::new(column.source(), node(shape, column, rows))
}

fn node(shape: &mut Shape, column: &Column, rows: &Rows) -> NodeId {
    let described = match &column.ty {
        Type::Primitive(primitive) => Node::Primitive(*primitive),
        Type::Struct(columns) => match fields(shape, columns.iter(), rows) {
            none if none.is_empty() => Node::Struct(vec![field(shape, &columns[0], rows)]),
            some => Node::Struct(some),
        },
        Type::List(element) => Node::List(node(shape, element, rows)),
        Type::Map(entry) => Node::Map(node(shape, &entry[0], rows), node(shape, &entry[1], rows)),
    };
    let id = add(shape, described);
    shape.unions.extend(column.notes.is_union.then_some(id));
    id
}
