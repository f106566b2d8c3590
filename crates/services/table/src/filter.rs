//! Finds the rows that `chronik table erase` is to remove.
//!
//! A value is read as its column's type, so `7.50` finds `7.5`, and one that the column cannot hold is refused. A list
//! matches if one of its items does.

use std::sync::Arc;

use crate::cast::cast;
use crate::cell::Cell;
use crate::columns::{self, Column, Columns, Primitive, Type};
use crate::rows::Rows;

const CONDITIONS_MAX: usize = 16;
const CONDITION_BYTES_MAX: usize = 4096;
/// The columns that have the parts of a record which are not in the columns of its fields.
const UNDECODED: [&str; 3] = [columns::VALUE, columns::EXTRA, columns::EVENT];

/// Why conditions do not fit a table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error("give 1 to {CONDITIONS_MAX} conditions, each of at most {CONDITION_BYTES_MAX} bytes")]
    Size,
    #[error("the table has no column {0} with single values; `chronik table describe` lists its columns")]
    NoColumn(String),
    #[error("the column {0} has the type {1}, which cannot hold that value")]
    OtherType(String, String),
}

/// Whether a row meets the conditions, from the least certain to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
    No,
    /// Some value is not in its column, but its text is somewhere in the rest of the record.
    Undecoded,
    Yes,
}

/// Conditions that a row must all meet.
pub struct Filter {
    conditions: Vec<Condition>,
    /// The columns that [`Filter::test`] needs, and those of the partition and the offset.
    pub columns: Arc<Columns>,
}

struct Condition {
    column: Column,
    /// The fields and map keys that lead from there to the value.
    path: Vec<String>,
    value: Cell,
    text: String,
}

/// # Errors
/// There are no conditions, or they are too large to be kept while they wait.
pub fn check_size(conditions: &[(String, String)]) -> Result<(), FilterError> {
    let is_small = conditions.iter().all(|(path, text)| path.len() + text.len() <= CONDITION_BYTES_MAX);
    (is_small && (1..=CONDITIONS_MAX).contains(&conditions.len())).then_some(()).ok_or(FilterError::Size)
}

impl Filter {
    /// Takes pairs of a column, with dots between nested names, and a value.
    ///
    /// # Errors
    /// A column does not exist, or cannot hold its value.
    pub fn new(all: &Columns, conditions: &[(String, String)]) -> Result<Filter, FilterError> {
        check_size(conditions)?;
        let conditions = conditions.iter().map(|(path, text)| Condition::new(all, path, text));
        let conditions: Vec<_> = conditions.collect::<Result<_, _>>()?;
        let own =
            UNDECODED.iter().chain(&[columns::PARTITION, columns::OFFSET]).flat_map(|name| all.own(name));
        let ids: Vec<_> = own.chain(conditions.iter().map(|one| one.column.id)).collect();
        Ok(Filter { conditions, columns: all.select(&ids) })
    }

    pub fn test(&self, rows: &Rows, row: usize) -> Match {
        let test = |one: &Condition| {
            let mut rest = UNDECODED.iter().filter_map(|name| self.columns.named(name));
            if has(&rows.cell(&one.column, row), &one.path, &one.value) {
                Match::Yes
            } else if one.column.name != columns::KEY
                && rest.any(|column| mentions(&rows.cell(column, row), &one.text))
            {
                Match::Undecoded
            } else {
                Match::No
            }
        };
        self.conditions.iter().map(test).min().unwrap_or(Match::No)
    }
}

impl Condition {
    fn new(all: &Columns, dotted: &str, text: &str) -> Result<Condition, FilterError> {
        let missing = || FilterError::NoColumn(dotted.to_owned());
        let mut names = dotted.split('.');
        let column = names.next().and_then(|name| all.named(name)).ok_or_else(missing)?;
        let mut leaf = column;
        let mut path = Vec::new();
        let primitive = loop {
            while let Type::List(element) = &leaf.ty {
                leaf = element;
            }
            match (&leaf.ty, names.next()) {
                (Type::Primitive(primitive), None) => break *primitive,
                (Type::Struct(fields), Some(name)) => {
                    leaf = fields.iter().find(|field| field.name == name).ok_or_else(missing)?;
                    path.push(leaf.source().to_owned());
                }
                (Type::Map(entry), Some(key)) => {
                    leaf = &entry[1];
                    path.push(key.to_owned());
                }
                _ => return Err(missing()),
            }
        };
        let value = match primitive {
            Primitive::Boolean => text.parse().ok().map(Cell::Boolean),
            _ => {
                cast(&Cell::String(text.to_owned()), primitive).map(|cast| Cell::of(primitive, cast.value()))
            }
        };
        let value = value.ok_or_else(|| FilterError::OtherType(dotted.to_owned(), leaf.ty.describe()))?;
        Ok(Condition { column: column.clone(), path, value, text: text.to_owned() })
    }
}

fn has(cell: &Cell, path: &[String], value: &Cell) -> bool {
    match (cell, path.split_first()) {
        (Cell::List(items), _) => items.iter().any(|item| has(item, path, value)),
        (_, None) => cell == value,
        (Cell::Branch(branch), Some((name, rest))) => branch.0 == *name && has(&branch.1, rest, value),
        (Cell::Map(entries), Some((name, rest))) => {
            entries.iter().any(|(key, cell)| key.text() == *name && has(cell, rest, value))
        }
        (_, Some((name, rest))) => cell.get(name).is_some_and(|field| has(field, rest, value)),
    }
}

fn mentions(cell: &Cell, text: &str) -> bool {
    match cell {
        _ if text.is_empty() => false,
        Cell::Null => false,
        Cell::Binary(bytes) => String::from_utf8_lossy(bytes).contains(text),
        other => other.text().contains(text),
    }
}
