//! Finds *hazards*: changes that Confluent's rules allow, but that make a reader get values that were not written.
//!
//! Renaming a field is not reported, since the schema does not show whether the field's meaning has changed too.

use chronik_types::SortedMap;
use indexmap::{IndexMap, IndexSet};

use super::Types;
use super::compare::{by_number, encoding};
use super::syntax::*;
use crate::Hazard;

const HAZARDS_MAX: usize = 20;

pub(super) fn hazards(now: &Types<'_>, before: &Types<'_>) -> Vec<Hazard> {
    let mut found = Hazards(Vec::new());
    for (name, (message, _)) in &now.messages {
        if let Some((previous, _)) = before.messages.get(name) {
            found.message(message, previous);
        }
    }
    for (name, enumeration) in &now.enums {
        if let Some(previous) = before.enums.get(name) {
            found.enumeration(enumeration, previous);
        }
    }
    found.0
}

/// A field of a message, or a value of an enum.
#[derive(Clone, Copy)]
struct Path<'a> {
    scope: &'a str,
    name: &'a str,
}

struct Hazards(Vec<Hazard>);

impl Hazards {
    fn add(&mut self, kind: &'static str, Path { scope, name }: Path<'_>, problem: std::fmt::Arguments<'_>) {
        if self.0.len() < HAZARDS_MAX {
            self.0.push(Hazard { kind, path: format!("{scope}.{name}"), problem: problem.to_string() });
        }
    }

    fn message(&mut self, message: &Message, previous: &Message) {
        let fields = by_number(message);
        let previous_fields = by_number(previous);
        let previous_numbers: IndexMap<&str, i32> =
            previous.all_fields().map(|field| (field.name.as_str(), field.number)).collect();
        let reserved = reserved_ranges(&previous.reserved);
        for (number, field) in &fields {
            let path = Path { scope: &message.full_name, name: &field.name };
            if let Some(old) = previous_numbers
                .get(path.name)
                .filter(|old| *old != number && !is_kept(&fields, **old, path.name))
            {
                let [what, name] =
                    fields.get(old).map_or(["unknown fields", ""], |other| ["the field ", &other.name]);
                let problem =
                    format_args!("its number was {old} and is {number}: old values are read as {what}{name}");
                self.add("FIELD_RENUMBERED", path, problem);
            }
            match previous_fields.get(number) {
                Some(previous) => self.field(path, field, previous),
                None if reserved.range(..=number).next_back().is_some_and(|(_, last)| last >= number) => {
                    let problem = format_args!(
                        "its number {number} was reserved: old records may hold other data there"
                    );
                    self.add("RESERVED_NUMBER_REUSED", path, problem);
                }
                None => {}
            }
        }
    }

    fn field(&mut self, path: Path<'_>, field: &Field, previous: &Field) {
        let is_many =
            |field: &Field| field.label == Some(Label::Repeated) || matches!(field.kind, Type::Map(..));
        if is_many(previous) && !is_many(field) {
            let problem =
                format_args!("it was repeated: of the old values [1, 2, 3], a reader gets the last or none");
            self.add("REPEATED_TO_SINGULAR", path, problem);
        }
        self.types(path, &field.kind, &previous.kind);
    }

    fn types(&mut self, path: Path<'_>, now: &Type, before: &Type) {
        let scalar = |kind: &Type| match kind {
            Type::Scalar(scalar) => Some(*scalar),
            Type::Named(name) => name.is_enum().then_some(Scalar::Int32),
            Type::Map(..) => None,
        };
        if let (Type::Map(key, value), Type::Map(previous_key, previous_value)) = (now, before) {
            self.types(path, &Type::Scalar(*key), &Type::Scalar(*previous_key));
            self.types(path, value, previous_value);
        }
        let (Some(read), Some(written)) = (scalar(now), scalar(before)) else { return };
        if (read, written) == (Scalar::String, Scalar::Bytes) {
            let problem =
                format_args!("it was bytes and is a string: a record that is not UTF-8 there cannot be read");
            self.add("BYTES_TO_STRING", path, problem);
        }
        let (Some((low, high)), Some((written_low, written_high))) = (read.range(), written.range()) else {
            return;
        };
        let (kind, value) = match read {
            _ if encoding(read) != encoding(written) || (low <= written_low && written_high <= high) => {
                return;
            }
            Scalar::Bool => ("INTEGER_TO_BOOL", 2),
            _ if written_high - written_low > high - low => ("INTEGER_NARROWED", 5_000_000_000),
            _ => ("INTEGER_SIGN_CHANGED", if written_low < low { -1 } else { written_high }),
        };
        let wrapped = (value - low).rem_euclid(high - low + 1) + low;
        let result = if read == Scalar::Bool { "true".to_owned() } else { wrapped.to_string() };
        self.add(
            kind,
            path,
            format_args!("it was {before} and is {now}: an old {value} is read as {result}"),
        );
    }

    fn enumeration(&mut self, enumeration: &Enum, previous: &Enum) {
        let values = &enumeration.values;
        let numbers: IndexMap<&str, i32> =
            values.iter().map(|value| (value.name.as_str(), value.number)).collect();
        let names: SortedMap<i32, &str> =
            values.iter().rev().map(|value| (value.number, &*value.name)).collect();
        let is_unchanged = |value: &&EnumValue| numbers.get(value.name.as_str()) == Some(&value.number);
        let unchanged: IndexSet<i32> =
            previous.values.iter().filter(is_unchanged).map(|value| value.number).collect();
        for EnumValue { name, number, .. } in
            previous.values.iter().filter(|value| !unchanged.contains(&value.number))
        {
            let path = Path { scope: &enumeration.full_name, name };
            match (numbers.get(name.as_str()), names.get(number)) {
                (Some(now), other) => {
                    let other = other.unwrap_or(&"an unknown value");
                    let problem = format_args!(
                        "its number was {number} and is {now}: an old {name} is read as {other}"
                    );
                    self.add("ENUM_VALUE_RENUMBERED", path, problem);
                }
                (None, Some(other)) => {
                    let problem = format_args!(
                        "its number {number} has another name: an old {name} is read as {other}"
                    );
                    self.add("ENUM_VALUE_RENAMED", path, problem);
                }
                (None, None) => {}
            }
        }
    }
}

/// Returns whether the field with this number has this name. Confluent lets two fields have the same name.
fn is_kept(fields: &SortedMap<i32, &Field>, number: i32, name: &str) -> bool {
    fields.get(&number).is_some_and(|field| field.name == name)
}

/// Returns the last number of each reserved range, by its first.
fn reserved_ranges(statements: &[Reserved]) -> SortedMap<i32, i32> {
    let range = |reservation: &Reservation| match reservation {
        Reservation::Numbers(range) => Some((range.start, range.last())),
        Reservation::Name(_) => None,
    };
    statements.iter().flatten().filter_map(range).collect()
}
