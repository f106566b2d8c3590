//! Recognizes the placeholder that Debezium sends for a large value which an UPDATE has not touched, and replaces it.
//!
//! PostgreSQL leaves such a value out of its log. The placeholder has a form for each type of column.

use std::ops::Range;

use chronik_schema::columns::Value;

use crate::columns::{Column, Columns, ERROR, OWN_PREFIX, Type};
use crate::rows::{Buffer, Parent, Rows};

/// What `_kafka_error` says of a placeholder whose value is unknown.
pub const UNAVAILABLE: &str = "the event leaves this value out, and the table does not have it";

const PLACEHOLDER: &[u8] = b"__debezium_unavailable_value";
/// As it is, in base64, in hexadecimal, as an `hstore`, and as a UUID.
const SPELLINGS: [&[u8]; 5] = [
    PLACEHOLDER,
    b"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    b"5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    br#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
    b"b68a35a7-17ad-35b3-af2a-ae46edb4545a",
];

/// Returns the position of the value that belongs to `parent`, unless that is null.
fn position(buffer: &Buffer, parent: usize) -> Option<usize> {
    match buffer.parents.last() {
        Some(last) if *last as usize == parent => Some(buffer.parents.len() - 1),
        _ => buffer.parents.binary_search(&(parent as u32)).ok(),
    }
}

fn items(buffer: &Buffer, at: usize) -> Range<usize> {
    let before = |list: usize| buffer.items.partition_point(|own| (*own as usize) < list);
    before(at)..before(at + 1)
}

/// Returns the value of a primitive column.
fn value<'a>(rows: &'a Rows, column: &Column, parent: usize) -> Option<Value<'a>> {
    let Type::Primitive(primitive) = column.ty else { return None };
    let buffer = rows.buffer(column.id);
    position(buffer, parent).map(|at| buffer.value(primitive, at))
}

fn is_placeholder(rows: &Rows, column: &Column, parent: usize) -> bool {
    let buffer = rows.buffer(column.id);
    match (&column.ty, column.children()) {
        (Type::List(_) | Type::Map(_), [first, ..]) => {
            let items = position(buffer, parent).map_or(0..0, |at| items(buffer, at));
            let numbers = PLACEHOLDER.iter().map(|byte| Some(Value::Integer((*byte).into())));
            (items.len() == 1 && is_placeholder(rows, first, items.start))
                || items.map(|item| value(rows, first, item)).eq(numbers)
        }
        _ => matches!(value(rows, column, parent), Some(Value::Bytes(bytes)) if SPELLINGS.contains(&bytes)),
    }
}

/// Returns the names of the columns that have a placeholder in the last row.
pub fn in_last_row(columns: &Columns, rows: &Rows) -> Vec<String> {
    let found = columns.fields.iter().filter(|column| {
        !column.name.starts_with(OWN_PREFIX) && is_placeholder(rows, column, rows.count() - 1)
    });
    found.map(|column| column.name.clone()).collect()
}

/// Copies a value with all its parts to the last parent in `to`. Returns `false` if it is null.
fn copy(column: &Column, (from, parent): (&Rows, usize), (to, target): (&mut Rows, Parent)) -> bool {
    let buffer = from.buffer(column.id);
    let Some(at) = position(buffer, parent) else { return false };
    let own = to.count_of(Parent::Struct(column.id));
    to.push_at(column.id, to.count_of(target) - 1, value(from, column, parent));
    if let Type::Struct(fields) = &column.ty {
        for field in fields {
            copy(field, (from, at), (to, Parent::Struct(column.id)));
        }
    }
    for item in items(buffer, at) {
        to.push_item_at(column.id, own, 1);
        for part in column.children() {
            copy(part, (from, item), (to, Parent::Item(column.id)));
        }
    }
    true
}

/// Adds a row of `from` to `to`. Each column that `sources` names gets its value from the first of the rows there that
/// has one. Returns `false` if none has: the column is then null, and `_kafka_error` says so.
pub fn fill(
    columns: &Columns,
    (from, row): (&Rows, usize),
    sources: &[(String, Vec<usize>)],
    to: &mut Rows,
) -> bool {
    to.add_rows(1, columns.fields.len());
    let mut errors = Vec::new();
    for column in columns.fields.iter().filter(|column| column.name != ERROR) {
        let mut take = |row: &usize| copy(column, (from, *row), (to, Parent::Row));
        let Some((name, rows)) = sources.iter().find(|(name, _)| *name == column.name) else {
            take(&row);
            continue;
        };
        if !rows.iter().any(take) {
            errors.push(format!("{name}: {UNAVAILABLE}"));
        }
    }
    let is_complete = errors.is_empty();
    if let Some(column) = columns.fields.iter().find(|column| column.name == ERROR) {
        if let Some(Value::Bytes(own)) = value(from, column, row) {
            errors.push(String::from_utf8_lossy(own).into_owned());
        }
        if !errors.is_empty() {
            to.push_at(column.id, to.count() as u32 - 1, Some(Value::Bytes(errors.join("; ").as_bytes())));
        }
    }
    is_complete
}
