//! Finds the rows that `chronik table erase` is to remove: those whose record has the given values in the given fields.
//!
//! A value is read as its column's type, so `7.50` finds `7.5`. A list matches if one of its items does. The fields are
//! looked for wherever a row keeps a *version* of its record: in its columns with `_kafka_extra`, in the `before` of a
//! change event, and in JSON that was not made into columns. A text that merely occurs somewhere erases nothing.

use std::sync::Arc;

use chronik_schema::Json;

use crate::cast::cast;
use crate::cell::Cell;
use crate::columns::{self, Column, Columns, OWN_PREFIX, Primitive, Type};
use crate::connect;
use crate::convert::WHOLE;
use crate::place::restore;
use crate::rows::Rows;

const CONDITIONS_MAX: usize = 16;
const CONDITION_BYTES_MAX: usize = 4096;
/// The most names in a path.
const DEPTH_MAX: usize = 16;
/// What is read besides the columns of the conditions.
const OTHERS: [&str; 11] = [
    columns::PARTITION,
    columns::OFFSET,
    columns::KEY,
    columns::DECODED_KEY,
    columns::ERROR,
    columns::VALUE,
    columns::EXTRA,
    columns::EVENT,
    WHOLE,
    "before",
    "op",
];

/// Why conditions do not fit a table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error(
        "give 1 to {CONDITIONS_MAX} conditions, each of at most {CONDITION_BYTES_MAX} bytes and {DEPTH_MAX} names"
    )]
    Size,
    #[error("the table has no column {0} with single values; `chronik table describe` lists its columns")]
    NoColumn(String),
    #[error("the column {0} has the type {1}, which cannot hold that value")]
    OtherType(String, String),
    #[error(
        "two conditions lead through a list or untyped JSON in {0}, and could match different items; give one that is unique"
    )]
    SameList(String),
}

/// Whether a row meets the conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    No,
    /// It has no value for a condition. What is not decoded of its record may have all their texts somewhere.
    Unknown {
        has_texts: bool,
    },
    Yes,
}

/// Conditions that a row must all meet.
pub struct Filter {
    conditions: Vec<Condition>,
    /// The columns that [`Filter::test`] needs, and those of the partition and the offset.
    pub columns: Arc<Columns>,
    /// Why no column can have one of the values. Other versions of a record still can.
    pub misfit: Option<FilterError>,
}

struct Condition {
    /// The names that each field on the way to the value has had.
    path: Vec<Vec<String>>,
    is_in_list: bool,
    value: Option<(Primitive, Cell)>,
    text: String,
}

/// # Errors
/// There are no conditions, or they are too large to be kept while they wait.
pub fn check_size(conditions: &[(String, String)]) -> Result<(), FilterError> {
    let is_small = conditions.iter().all(|(path, text)| {
        path.len() + text.len() <= CONDITION_BYTES_MAX && path.split('.').count() <= DEPTH_MAX
    });
    (is_small && (1..=CONDITIONS_MAX).contains(&conditions.len())).then_some(()).ok_or(FilterError::Size)
}

impl Filter {
    /// Takes pairs of a column, with dots between nested names, and a value.
    ///
    /// # Errors
    /// As [`check_size`]; two of them lead through one list.
    pub fn new(all: &Columns, given: &[(String, String)]) -> Result<Filter, FilterError> {
        check_size(given)?;
        let (conditions, misfits): (Vec<Condition>, Vec<_>) =
            given.iter().map(|(path, text)| Condition::new(all, path, text)).unzip();
        let mut lists = chronik_types::SortedSet::new();
        if let Some(second) =
            conditions.iter().find(|one| one.is_in_list && !lists.insert(one.path[0][0].clone()))
        {
            return Err(FilterError::SameList(second.path[0][0].clone()));
        }
        let is_needed = |column: &&Column| {
            OTHERS.contains(&&*column.name) || conditions.iter().any(|one| one.begins_with(column.source()))
        };
        let ids: Vec<_> = all.fields.iter().filter(is_needed).map(|column| column.id).collect();
        Ok(Filter { conditions, columns: all.select(&ids), misfit: misfits.into_iter().flatten().next() })
    }

    pub fn test(&self, rows: &Rows, row: usize) -> Match {
        let stored = Cell::Struct(rows.fields(self.columns.fields.iter(), row));
        let versions = self.versions(&stored);
        let (own, fields): (Vec<_>, Vec<_>) =
            self.conditions.iter().partition(|one| one.path[0][0].starts_with(OWN_PREFIX));
        let is_met = |one: &&Condition| one.is_in(&versions[0]) || one.is_key_of(&stored);
        if own.iter().all(is_met)
            && versions.iter().any(|version| fields.iter().all(|one| one.is_in(version)))
        {
            return Match::Yes;
        }
        let raw = [columns::VALUE, columns::EXTRA, WHOLE].map(|name| stored.get(name).and_then(bytes));
        let is_opaque =
            stored.get(columns::ERROR).is_some() || stored.get(WHOLE).is_some_and(|it| parse(it).is_none());
        let is_binary =
            |key: &&[u8]| str::from_utf8(key).ok().is_none_or(|text| text.contains(char::is_control));
        let key = stored.get(columns::KEY).and_then(bytes).filter(is_binary);
        let key = key.filter(|_| {
            stored
                .get(columns::DECODED_KEY)
                .is_none_or(|decoded| bytes(decoded).is_some_and(|it| is_binary(&it)))
        });
        let mut has_texts = true;
        for one in self.conditions.iter().filter(|one| !is_met(one)) {
            let encloses = |cell: &Cell| {
                let text = cell.text();
                text.starts_with(['[', '{']) && text.contains(&format!("\"{}\"", one.text))
            };
            let undecoded: Vec<_> = match key {
                Some(key) if one.begins_with(columns::KEY) => vec![key],
                _ if versions.iter().any(|version| any_at(version, &one.path, &encloses)) => continue,
                _ if versions.iter().any(|version| any_at(version, &one.path, &|_| true)) => {
                    return Match::No;
                }
                _ => raw.into_iter().flatten().filter(|_| is_opaque).collect(),
            };
            has_texts &= undecoded.iter().any(|bytes| String::from_utf8_lossy(bytes).contains(&one.text));
        }
        Match::Unknown { has_texts }
    }

    /// Returns the versions of a row's record, that of its columns first.
    fn versions(&self, stored: &Cell) -> Vec<Cell> {
        let mut own = stored.clone();
        let extra = stored.get(columns::EXTRA).and_then(|extra| Json::parse(&extra.text()).ok());
        for (path, member) in extra.iter().filter_map(Json::as_object).flatten() {
            restore(&mut own, &format!(".{path}"), member);
        }
        let is_unwrapped = self.columns.named(columns::EVENT).is_some();
        let event = own.get(columns::EVENT).cloned();
        // A field of a record may have that name too.
        let has_fields = self
            .conditions
            .iter()
            .flat_map(|one| &one.path[0])
            .any(|name| !name.starts_with(OWN_PREFIX) && own.get(name).is_some());
        let whole = own.get(WHOLE).filter(|whole| !has_fields && bytes(whole).is_some());
        let texts: Vec<Cell> =
            whole.into_iter().chain(stored.get(columns::VALUE)).filter_map(parse).collect();
        let mut versions = vec![own];
        for text in texts {
            if let Cell::List(items) = text { versions.extend(items) } else { versions.push(text) }
        }
        let mut rows = Vec::new();
        for event in versions.iter().chain(&event).filter(|version| version.get("op").is_some()) {
            for row in ["before", "after"].iter().filter_map(|name| event.get(name)).cloned() {
                rows.push(if is_unwrapped { row } else { Cell::Struct(vec![("after".to_owned(), row)]) });
            }
        }
        // The key of a change event has columns of its row.
        if is_unwrapped {
            rows.extend(
                stored
                    .get(columns::KEY)
                    .and_then(parse)
                    .or_else(|| stored.get(columns::DECODED_KEY).cloned()),
            );
        }
        versions.extend(rows);
        versions
    }
}

impl Condition {
    fn new(all: &Columns, dotted: &str, text: &str) -> (Condition, Option<FilterError>) {
        let top = Type::Struct(all.fields.clone());
        let mut ty = Some(&top);
        let mut path = Vec::new();
        let mut is_in_list = false;
        for name in dotted.split('.') {
            let mut names = vec![name.to_owned()];
            ty = match ty {
                Some(Type::Struct(fields)) => {
                    let named = fields.iter().find(|field| field.name == name);
                    let field =
                        named.or_else(|| fields.iter().find(|field| field.sources.contains(&names[0])));
                    names = field
                        .filter(|field| !field.sources.is_empty())
                        .map_or(names, |field| field.sources.clone());
                    field.map(|field| &field.ty)
                }
                Some(Type::Map(entry)) => Some(&entry[1].ty),
                _ => {
                    // JSON that has not become columns may be a list.
                    is_in_list = true;
                    None
                }
            };
            while let Some(Type::List(element)) = ty {
                ty = Some(&element.ty);
                is_in_list = true;
            }
            path.push(names);
        }
        let value = match ty {
            Some(&Type::Primitive(primitive)) => {
                let given = text.parse().ok().filter(|_| primitive == Primitive::Boolean);
                let given = given.map_or_else(|| Cell::String(text.to_owned()), Cell::Boolean);
                let misfit =
                    || FilterError::OtherType(dotted.to_owned(), Type::Primitive(primitive).describe());
                read_as(&given, primitive).map(|value| (primitive, value)).ok_or_else(misfit)
            }
            _ => Err(FilterError::NoColumn(dotted.to_owned())),
        };
        (Condition { path, is_in_list, value: value.clone().ok(), text: text.to_owned() }, value.err())
    }

    fn begins_with(&self, field: &str) -> bool {
        self.path[0].iter().any(|name| name == field)
    }

    fn is_in(&self, version: &Cell) -> bool {
        any_at(version, &self.path, &|cell| match &self.value {
            Some((primitive, value)) => cell == value || read_as(cell, *primitive).as_ref() == Some(value),
            None => cell.text() == self.text,
        })
    }

    /// Whether it names a row's key in another encoding.
    fn is_key_of(&self, row: &Cell) -> bool {
        self.path.len() == 1 && self.begins_with(columns::KEY) && {
            let wanted = Json::parse(&self.text).ok();
            let keys = [row.get(columns::DECODED_KEY).cloned(), row.get(columns::KEY).and_then(parse)];
            keys.iter().flatten().any(|key| key.text() == self.text || Some(key.to_json()) == wanted)
        }
    }
}

fn read_as(cell: &Cell, primitive: Primitive) -> Option<Cell> {
    cast(cell, primitive).map(|cast| Cell::of(primitive, cast.value()))
}

fn bytes(cell: &Cell) -> Option<&[u8]> {
    match cell {
        Cell::Binary(bytes) => Some(bytes),
        Cell::String(text) => Some(text.as_bytes()),
        _ => None,
    }
}

/// Reads JSON, also if it is encoded twice, or wrapped by Kafka Connect.
fn parse(cell: &Cell) -> Option<Cell> {
    let json = Json::parse(str::from_utf8(bytes(cell)?).ok()?).ok()?;
    let inner =
        json.as_str().filter(|text| text.starts_with(['{', '['])).and_then(|text| Json::parse(text).ok());
    Some(connect::split(inner.unwrap_or(json)).1.into())
}

/// Whether a value at the end of `path` passes a test.
fn any_at(cell: &Cell, path: &[Vec<String>], passes: &dyn Fn(&Cell) -> bool) -> bool {
    match (cell, path.split_first()) {
        (Cell::Null, _) => false,
        (Cell::List(items), _) => items.iter().any(|item| any_at(item, path, passes)),
        (Cell::Branch(branch), Some((names, rest))) if names.contains(&branch.0) => {
            any_at(&branch.1, rest, passes)
        }
        (Cell::Branch(branch), _) => any_at(&branch.1, path, passes),
        (_, None) => passes(cell),
        (Cell::Map(entries), Some((names, rest))) => {
            entries.iter().any(|(key, cell)| names.contains(&key.text()) && any_at(cell, rest, passes))
        }
        (Cell::Struct(_), Some((names, rest))) => {
            names.iter().find_map(|name| cell.get(name)).is_some_and(|field| any_at(field, rest, passes))
        }
        // A column of strings may hold objects.
        _ => {
            let items = match parse(cell) {
                Some(Cell::List(items)) => items,
                other => Vec::from_iter(other),
            };
            items.iter().any(|item| matches!(item, Cell::Struct(_)) && any_at(item, path, passes))
        }
    }
}
