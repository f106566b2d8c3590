//! Widens columns for the values that they get, and infers columns for JSON without a schema.

use chronik_schema::columns::{DEPTH_MAX, Value};

use super::{Evolver, NAME_CHARS_MAX, Names, Search, insert};
use crate::cast::{self, EXACT_MAX, cast};
use crate::cell::Cell;
use crate::columns::{Column, Primitive, Type};
use crate::place::branch_for;

/// No column is inferred for a table of this many primitive ones.
const WIDTH_MAX: usize = 500;
/// Nor for a struct of this many fields, so that an object with ids as its keys leaves columns for the others.
const FIELDS_MAX: usize = 128;

impl Evolver {
    /// Makes `columns` hold these fields as far as possible. With `infers`, those without a column get one.
    pub(crate) fn grow(
        &mut self,
        columns: &mut Vec<Column>,
        fields: &[(String, Cell)],
        names: Names,
        infers: bool,
    ) {
        self.grow_fields(columns, fields, names, infers.then_some(DEPTH_MAX));
    }

    /// `levels` says how deep columns may still be inferred.
    fn grow_fields(
        &mut self,
        columns: &mut Vec<Column>,
        fields: &[(String, Cell)],
        names: Names,
        levels: Option<usize>,
    ) {
        let mut search = Search::new(names);
        for (name, cell) in fields.iter().filter(|(_, cell)| *cell != Cell::Null) {
            let is_full = name.len() > NAME_CHARS_MAX
                || (names != Names::Own && self.width >= WIDTH_MAX)
                || (names == Names::Nested && columns.len() >= FIELDS_MAX);
            match (search.find(columns, name, fields), levels) {
                (Some(at), _) => self.grow_column(&mut columns[at], cell, levels),
                (None, None) => {}
                (None, Some(_)) if is_full => self.warn_of_width(),
                (None, Some(levels)) => {
                    let Some(column) = self.infer(name, cell, levels) else { continue };
                    let at = insert(columns, column, names);
                    let is_gone =
                        |old: &Column| names.has(old) && fields.iter().all(|(name, _)| name != old.source());
                    if names == Names::Writer && self.follows_source && columns.iter().any(is_gone) {
                        self.warn_of_source(&columns[at].name);
                    }
                }
            }
        }
    }

    fn grow_column(&mut self, column: &mut Column, cell: &Cell, levels: Option<usize>) {
        let inner = levels.map(|levels| levels.saturating_sub(1));
        let is_union = column.notes.is_union;
        match (&mut column.ty, cell) {
            (Type::Struct(own), Cell::Branch(branch)) if is_union => {
                self.grow_fields(own, std::slice::from_ref(branch), Names::Nested, None);
            }
            (_, Cell::Branch(branch)) => self.grow_column(column, &branch.1, levels),
            (Type::Struct(own), _) if is_union => {
                if let Some(at) = branch_for(own, cell) {
                    self.grow_column(&mut own[at], cell, inner);
                }
            }
            (Type::Struct(own), Cell::Struct(fields)) => self.grow_fields(own, fields, Names::Nested, inner),
            (Type::List(element), Cell::List(items)) => {
                for item in items {
                    self.grow_column(element, item, inner);
                }
            }
            (Type::Map(entry), Cell::Map(entries)) => {
                for (_, value) in entries {
                    self.grow_column(&mut entry[1], value, inner);
                }
            }
            (
                &mut Type::Primitive(
                    own @ (Primitive::Int | Primitive::Long | Primitive::Float | Primitive::Decimal { .. }),
                ),
                _,
            ) => {
                self.grow_number(column, own, cell);
            }
            // Nothing says whether such a string is base64.
            (Type::Primitive(Primitive::Binary), Cell::String(_)) if levels.is_some() => {
                self.warn_of_type(column, "holds the strings of plain JSON as their bytes");
            }
            _ => {}
        }
    }

    fn grow_number(&mut self, column: &mut Column, own: Primitive, cell: &Cell) {
        if cast(cell, own).is_none()
            && let Some(wider) =
                cast::types_for(cell).find_map(|ty| cast::common(own, column.notes.is_large, ty))
        {
            self.retype(column, own, wider);
        }
        let is_large =
            |value: Value<'_>| matches!(value, Value::Integer(own) if own.unsigned_abs() > EXACT_MAX);
        if column.ty == Type::Primitive(Primitive::Long)
            && !column.notes.is_large
            && cast(cell, Primitive::Long).is_some_and(|long| is_large(long.value()))
        {
            column.notes.is_large = true;
            self.has_changed = true;
            self.generation += 1;
        }
    }

    /// Returns a column for a value of JSON, or `None` if that is too empty to tell its type.
    fn infer(&mut self, name: &str, cell: &Cell, levels: usize) -> Option<Column> {
        let ty = match cell {
            Cell::Null => return None,
            Cell::Boolean(_) => Type::Primitive(Primitive::Boolean),
            Cell::Number(text) if text.contains(['.', 'e', 'E']) => Type::Primitive(Primitive::Double),
            Cell::Integer(_) | Cell::Number(_) => {
                Type::Primitive(cast::types_for(cell).next().unwrap_or(Primitive::String))
            }
            Cell::Struct(fields) if levels > 0 => {
                let mut columns = Vec::new();
                self.grow_fields(&mut columns, fields, Names::Nested, Some(levels - 1));
                Type::Struct(Some(columns).filter(|columns| !columns.is_empty())?)
            }
            Cell::List(items) if levels > 0 => {
                let kind = |item: &Cell| {
                    (!matches!(item, Cell::Integer(_) | Cell::Number(_)))
                        .then(|| std::mem::discriminant(item))
                };
                let mut kinds = items.iter().filter(|item| **item != Cell::Null).map(kind);
                let first = kinds.next()?;
                let text = [Cell::String(String::new())];
                let samples = if kinds.all(|kind| kind == first) { items.as_slice() } else { &text };
                Type::List(Box::new(samples.iter().find_map(|item| self.infer("element", item, levels - 1))?))
            }
            _ => Type::Primitive(Primitive::String),
        };
        self.width += usize::from(matches!(ty, Type::Primitive(_)));
        let mut column = Column::new(self.next_id(), name, ty);
        if !matches!(column.ty, Type::Struct(_)) {
            self.grow_column(&mut column, cell, Some(levels));
        }
        Some(column)
    }
}
