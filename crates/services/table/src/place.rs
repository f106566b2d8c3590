//! Puts a [`Cell`] into the columns of the last row. What they do not hold exactly is collected for `_kafka_extra`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_schema::Json;
use chronik_schema::columns::TooLarge;
use chronik_schema::json::Members;
use chronik_types::SortedSet;

use crate::cast::{Cast, cast};
use crate::cell::Cell;
use crate::columns::{Column, Primitive, Type};
use crate::evolve::{Names, Search};
use crate::rows::{Allowance, Parent, Rows};

/// How the error about a value that does not fit its column ends.
pub(crate) const SEE_EXTRA: &str = "see _kafka_extra";
const MISFITS_MAX: usize = 4;

pub(crate) struct Placer<'a> {
    rows: &'a mut Rows,
    allowance: Allowance,
    /// What leads to the current value, as in `.lines[2].price`.
    path: String,
    /// The same in the names of columns, which are no data.
    names: Vec<&'a str>,
    /// By path.
    extra: Members,
    /// The first columns that are null although they should have a value, and why.
    misfits: Vec<(String, String)>,
}

impl<'a> Placer<'a> {
    pub(crate) fn new(rows: &'a mut Rows, allowance: Allowance) -> Placer<'a> {
        Placer {
            rows,
            allowance,
            path: String::new(),
            names: Vec::new(),
            extra: Members::new(),
            misfits: Vec::new(),
        }
    }

    /// Returns the members of `_kafka_extra`, and the misfits.
    pub(crate) fn finish(self) -> (Members, Vec<(String, String)>) {
        (self.extra, self.misfits)
    }

    pub(crate) fn fields(
        &mut self,
        columns: &'a [Column],
        fields: &[(String, Cell)],
        parent: Parent,
        names: Names,
    ) -> Result<(), TooLarge> {
        let mut search = Search::new(names);
        let position = self.rows.count_of(parent) - 1;
        for (name, cell) in fields.iter().filter(|(_, cell)| *cell != Cell::Null) {
            let outer = self.enter(name);
            let found = search.find(columns, name, fields).map(|at| &columns[at]);
            match found.filter(|column| self.rows.buffer(column.id).parents.last() != Some(&position)) {
                Some(column) => {
                    self.names.push(&column.name);
                    self.value(column, cell, position)?;
                    self.names.pop();
                }
                None => self.keep(cell)?,
            }
            self.path.truncate(outer);
        }
        Ok(())
    }

    /// Adds a name to the path, and returns the length of the path before.
    fn enter(&mut self, name: &str) -> usize {
        let outer = self.path.len();
        self.path.push('.');
        // Otherwise two members could have one path.
        if name.contains(['.', '[', '"']) {
            self.path.push_str(&Json::from(name).to_string());
        } else {
            self.path.push_str(name);
        }
        outer
    }

    fn keep(&mut self, cell: &Cell) -> Result<(), TooLarge> {
        self.extra.insert(self.path[1..].to_owned(), cell.to_json());
        self.allowance.spend(self.path.len())
    }

    fn misfit(&mut self, column: &Column, cell: &Cell) -> Result<(), TooLarge> {
        let name = self.names.join(".");
        if self.misfits.len() < MISFITS_MAX && self.misfits.iter().all(|(known, _)| *known != name) {
            let why = match column.ty {
                Type::Primitive(Primitive::Timestamp { is_utc: true }) => {
                    "is no time of the years 1 to 9999 with an offset".into()
                }
                Type::Primitive(Primitive::Timestamp { .. }) => {
                    "is no local time of the years 1 to 9999".into()
                }
                Type::Primitive(Primitive::Date) => "is no date of the years 1 to 9999".into(),
                _ => format!("does not fit the type {}", column.ty.keyword()),
            };
            self.misfits.push((name, why));
        }
        self.keep(cell)
    }

    fn value(&mut self, column: &'a Column, cell: &Cell, position: u32) -> Result<(), TooLarge> {
        let is_union = column.notes.is_union;
        match (&column.ty, cell) {
            (_, Cell::Null) => Ok(()),
            (Type::Struct(_), Cell::Branch(branch)) if is_union => {
                self.record(column, std::slice::from_ref(branch), position)
            }
            (_, Cell::Branch(branch)) => self.value(column, &branch.1, position),
            (Type::Struct(branches), _) if is_union => match branch_for(branches, cell) {
                Some(at) => {
                    self.record(column, &[(branches[at].source().to_owned(), cell.clone())], position)
                }
                None if *cell == Cell::Struct(Vec::new()) => self.record(column, &[], position),
                None => self.misfit(column, cell),
            },
            (Type::Primitive(primitive), _) => {
                let Some(cast) = cast(cell, *primitive) else { return self.misfit(column, cell) };
                self.rows.push_at(column.id, position, Some(cast.value()));
                if matches!(cast, Cast::Near(_)) { self.keep(cell) } else { Ok(()) }
            }
            (Type::Struct(_), Cell::Struct(fields)) => self.record(column, fields, position),
            (Type::List(element), Cell::List(items)) => {
                self.rows.push_at(column.id, position, None);
                let outer = self.path.len();
                for (at, item) in items.iter().enumerate() {
                    self.path.extend(["[", &at.to_string(), "]"]);
                    let position = self.item(column)?;
                    self.value(element, item, position)?;
                    self.path.truncate(outer);
                }
                Ok(())
            }
            (Type::Map(entry), Cell::Map(entries))
                if entries.iter().all(|(key, _)| holds(&entry[0], key)) =>
            {
                self.rows.push_at(column.id, position, None);
                let mut seen = SortedSet::new();
                let last: Vec<_> = entries.iter().rev().filter(|(key, _)| seen.insert(key.text())).collect();
                for (key, value) in last.into_iter().rev() {
                    let outer = self.enter(&key.text());
                    let position = self.item(column)?;
                    self.value(&entry[0], key, position)?;
                    self.value(&entry[1], value, position)?;
                    self.path.truncate(outer);
                }
                Ok(())
            }
            _ => self.misfit(column, cell),
        }
    }

    fn record(
        &mut self,
        column: &'a Column,
        fields: &[(String, Cell)],
        position: u32,
    ) -> Result<(), TooLarge> {
        self.rows.push_at(column.id, position, None);
        self.fields(column.children(), fields, Parent::Struct(column.id), Names::Nested)
    }

    /// Begins an item of the last list or map, and returns its position.
    fn item(&mut self, column: &Column) -> Result<u32, TooLarge> {
        let width = column.width();
        self.rows.push_item_at(column.id, self.rows.count_of(Parent::Struct(column.id)) - 1, width);
        self.allowance.spend(width).map(|()| self.rows.count_of(Parent::Item(column.id)) - 1)
    }
}

/// Whether a column is of a value's own kind.
fn holds(column: &Column, cell: &Cell) -> bool {
    match (&column.ty, cell) {
        (_, Cell::Null) => false,
        (Type::Primitive(primitive), _) => matches!(cast(cell, *primitive), Some(Cast::Exact(_))),
        (Type::Struct(columns), Cell::Struct(fields)) => {
            !fields.is_empty()
                && fields.iter().all(|(name, _)| columns.iter().any(|one| one.sources.contains(name)))
        }
        pair => matches!(pair, (Type::List(_), Cell::List(_)) | (Type::Map(_), Cell::Map(_))),
    }
}

/// Returns the only branch that suits a value whose schema is from before the field became a union.
pub(crate) fn branch_for(branches: &[Column], cell: &Cell) -> Option<usize> {
    let mut suitable = (0..branches.len()).filter(|at| holds(&branches[*at], cell));
    suitable.next().filter(|_| !matches!(cell, Cell::Struct(_)) || suitable.next().is_none())
}

/// Puts a member of `_kafka_extra` back at its path, which begins with a dot. Returns `None` if it has no place.
pub(crate) fn restore(cell: &mut Cell, path: &str, value: &Json) -> Option<()> {
    if path.is_empty() {
        let only =
            value.as_object().filter(|members| members.len() == 1).and_then(|members| members.get("base64"));
        let bytes = only.and_then(|text| STANDARD.decode(text.as_str()?).ok());
        *cell = bytes.map_or_else(|| value.clone().into(), Cell::Binary);
        return Some(());
    }
    if let (Cell::List(items), Some((at, rest))) =
        (&mut *cell, path.strip_prefix('[').and_then(|rest| rest.split_once(']')))
    {
        return restore(items.get_mut(at.parse::<usize>().ok()?)?, rest, value);
    }
    let path = path.strip_prefix('.')?;
    let (name, rest) = match Json::parse_first(path) {
        Ok((Json::String(name), rest)) => (name, rest),
        _ => {
            let (name, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
            (name.to_owned(), rest)
        }
    };
    let part = match cell {
        Cell::Struct(fields) => {
            let at = fields.iter().position(|(own, _)| *own == name).unwrap_or(fields.len());
            fields.extend((at == fields.len()).then_some((name, Cell::Null)));
            &mut fields[at].1
        }
        Cell::Branch(branch) if branch.0 == name => &mut branch.1,
        Cell::Map(entries) => &mut entries.iter_mut().find(|(key, _)| key.text() == name)?.1,
        _ => return None,
    };
    restore(part, rest, value)
}
