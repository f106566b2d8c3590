//! Payloads: validation, and conversion from and to proto3's JSON mapping.
//!
//! All three work on tables that are compiled once for a schema. As in any Protobuf parser, fields with unknown
//! numbers are skipped; extensions count as such. A known number with the wrong wire type is an error.

pub(super) mod columns;
mod compile;
mod decode;
mod encode;
mod scalar;
mod time;
mod validate;

use std::sync::{Arc, OnceLock};

use chronik_types::SortedMap;
use indexmap::IndexMap;

use super::syntax::Scalar;
use super::wire::{Malformed, WireType, Writer};
use crate::{InvalidPayload, Json};

/// How many messages are tried if a payload's indexes are ambiguous.
const CANDIDATES_MAX: usize = 6;

/// An index into `Codec::messages`.
type MessageId = usize;

#[derive(Debug, Default)]
pub(super) struct Codec {
    messages: Vec<MessageType>,
    enums: Vec<EnumType>,
    /// The messages at the top level of the schema's own file.
    top_level: Vec<MessageId>,
    /// The messages by full name, to find the type of an `Any`.
    by_name: IndexMap<Arc<str>, MessageId>,
}

#[derive(Debug, Default)]
struct MessageType {
    name: Arc<str>,
    /// Sorted by number, each number once.
    fields: Vec<FieldType>,
    /// The `required_bit`s of all fields.
    required: u128,
    well_known: Option<WellKnown>,
    is_map_entry: bool,
    /// The nested messages that the text declares.
    nested: Vec<MessageId>,
    /// How many more nested types a descriptor has than the text: one for each `map` field and each group.
    hidden_entries: usize,
    /// The index of each field by both of its names. Built for the first value that is encoded.
    by_name: OnceLock<IndexMap<String, usize>>,
}

#[derive(Debug)]
struct FieldType {
    name: String,
    json_name: Option<String>,
    number: u32,
    kind: Kind,
    cardinality: Cardinality,
    /// The wire type of a single value.
    wire_type: WireType,
    /// Whether the value may also come as a group. A schema that was registered as a descriptor is stored as text,
    /// which no longer shows which fields were groups.
    may_be_group: bool,
    /// Whether a string must be UTF-8, as in proto3.
    checks_utf8: bool,
    oneof: Option<usize>,
    /// A distinct bit if this is one of the message's first 128 required fields, else 0. Further required fields are
    /// not checked.
    required_bit: u128,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Scalar(Scalar),
    /// An index into `Codec::enums`.
    Enum(usize),
    /// A message or a group.
    Message(MessageId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cardinality {
    /// A single value that is not written if it is the default.
    Implicit,
    Explicit,
    Repeated,
    Packed,
    Map,
}

#[derive(Debug)]
struct EnumType {
    name: Arc<str>,
    names: SortedMap<i32, String>,
    numbers: IndexMap<String, i32>,
}

/// The messages of `google.protobuf` that have a JSON form of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Value,
    /// Written as its only field: `Struct`, `ListValue` and the wrappers of scalars.
    Wrapper,
}

/// An `InvalidPayload` whose path grows from the inside out. Boxed, to keep the results of the fast path small.
struct Fault(Box<InvalidPayload>);

impl Codec {
    pub(super) fn validate(&self, indexes: &[u32], payload: &[u8]) -> Result<(), InvalidPayload> {
        self.choose(indexes, payload).map(drop).map_err(|fault| *fault.0)
    }

    pub(super) fn decode(&self, indexes: &[u32], payload: &[u8]) -> Result<Json, InvalidPayload> {
        self.choose(indexes, payload)
            .and_then(|id| decode::decode(self, id, payload))
            .map_err(|fault| *fault.0)
    }

    /// Returns the names of the messages that a payload fits equally well, if its indexes are ambiguous. The first is
    /// the one that [`Codec::decode`] uses. Empty if there is no ambiguity.
    pub(super) fn readings(&self, indexes: &[u32], payload: &[u8]) -> Vec<Arc<str>> {
        if !self.has_hidden_entries(indexes) {
            return Vec::new();
        }
        let fitting = |wanted: validate::Known| {
            let fits = |id: &MessageId| self.check(*id, payload, 1).is_ok_and(|known| known == wanted);
            let names = self
                .candidates(indexes)
                .into_iter()
                .filter(fits)
                .map(|id| Arc::clone(&self.messages[id].name));
            Some(names.collect::<Vec<_>>()).filter(|names| !names.is_empty())
        };
        let names = fitting(validate::Known::All).or_else(|| fitting(validate::Known::NotAll));
        names.filter(|names| names.len() > 1).unwrap_or_default()
    }

    /// Returns whether a message that encloses the one at these indexes has types that only a descriptor counts.
    fn has_hidden_entries(&self, indexes: &[u32]) -> bool {
        let mut outer = self.outermost(indexes);
        indexes.iter().skip(1).any(|index| {
            let Some(message) = outer.map(|id| &self.messages[id]) else { return false };
            outer = message.nested.get(*index as usize).copied();
            message.hidden_entries > 0
        })
    }

    pub(super) fn encode(
        &self,
        indexes: &[u32],
        value: &Json,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        let id = *self.candidates(indexes).first().ok_or_else(|| *no_message(indexes).0)?;
        let start = out.len();
        self.encode_message(&mut Writer(out), id, value, 1).map_err(|fault| {
            out.truncate(start);
            *fault.0
        })
    }

    /// Validates a payload, and returns its message.
    ///
    /// If the indexes are ambiguous, the result is the first candidate that declares all of the payload's fields, or
    /// else the first for which it is valid.
    fn choose(&self, indexes: &[u32], payload: &[u8]) -> Result<MessageId, Fault> {
        if indexes.len() <= 1 {
            let id = self.outermost(indexes).ok_or_else(|| no_message(indexes))?;
            return self.check(id, payload, 1).map(|_| id);
        }
        let mut best = None;
        for id in self.candidates(indexes) {
            match (self.check(id, payload, 1), &best) {
                (Ok(validate::Known::All), _) => return Ok(id),
                (Ok(_), None | Some(Err(_))) => best = Some(Ok(id)),
                (Err(fault), None) => best = Some(Err(fault)),
                _ => {}
            }
        }
        best.unwrap_or_else(|| Err(no_message(indexes)))
    }

    fn outermost(&self, indexes: &[u32]) -> Option<MessageId> {
        self.top_level.get(indexes.first().map_or(0, |index| *index as usize)).copied()
    }

    /// Returns the messages that `indexes` may refer to. The message at that position in the stored text comes first.
    ///
    /// Writers that work from a descriptor count a map's entry type among the nested messages, at the place of
    /// its field, and the stored text has lost that place. Writers that work from a text never count it.
    fn candidates(&self, indexes: &[u32]) -> Vec<MessageId> {
        let mut candidates = Vec::from_iter(self.outermost(indexes));
        for index in indexes.iter().skip(1).map(|index| *index as usize) {
            for outer in std::mem::take(&mut candidates) {
                let MessageType { nested, hidden_entries, .. } = &self.messages[outer];
                let is_payload = |id: &&MessageId| !self.messages[**id].is_map_entry;
                let shifted = (1..=index.min(*hidden_entries)).rev().map(|before| nested.get(index - before));
                let meant = [nested.get(index), nested.iter().filter(is_payload).nth(index)]
                    .into_iter()
                    .chain(shifted);
                for id in meant.flatten().filter(is_payload).take(CANDIDATES_MAX) {
                    if candidates.len() < CANDIDATES_MAX && !candidates.contains(id) {
                        candidates.push(*id);
                    }
                }
            }
        }
        candidates
    }
}

fn no_message(indexes: &[u32]) -> Fault {
    Fault::new(format!("the schema has no message at the indexes {:?}", &indexes[..indexes.len().min(32)]))
}

impl MessageType {
    /// Returns the index of a field.
    #[inline]
    fn position(&self, number: u32) -> Option<usize> {
        // Most messages number their fields from 1 without gaps.
        let guess = number as usize - 1;
        if self.fields.get(guess).is_some_and(|field| field.number == number) {
            return Some(guess);
        }
        self.fields.binary_search_by_key(&number, |field| field.number).ok()
    }

    /// Returns a standard field of a well-known type or a map entry. Fails if the schema redefines the type without it.
    fn field(&self, number: u32) -> Result<&FieldType, Fault> {
        let position = self
            .position(number)
            .ok_or_else(|| Fault::new(format!("{} has no field {number}", self.name)))?;
        Ok(&self.fields[position])
    }

    fn check_required(&self, seen: u128) -> Result<(), Fault> {
        if seen == self.required {
            return Ok(());
        }
        let missing = self.fields.iter().find(|field| field.required_bit & !seen != 0);
        Err(Fault::from("it is required, but missing").within(missing.map_or("", |field| &field.name)))
    }
}

impl FieldType {
    fn is_list(&self) -> bool {
        matches!(self.cardinality, Cardinality::Repeated | Cardinality::Packed)
    }

    /// Returns whether the values may be packed. Parsers accept the packed form even if the schema does not declare it.
    fn is_packable(&self) -> bool {
        self.is_list() && !matches!(self.wire_type, WireType::Delimited | WireType::StartGroup)
    }
}

impl Fault {
    #[cold]
    fn new(problem: String) -> Fault {
        Fault(Box::new(InvalidPayload { path: String::new(), problem }))
    }

    /// Puts a field's name, or an index in brackets, before the path.
    #[cold]
    fn within(mut self, step: &str) -> Fault {
        let path = &mut self.0.path;
        let dot = if path.is_empty() || path.starts_with('[') { "" } else { "." };
        *path = format!("{step:.100}{dot}{path}");
        self
    }
}

impl From<Malformed> for Fault {
    fn from(problem: Malformed) -> Fault {
        Fault::new(problem.to_owned())
    }
}
