//! Turns the bytes of keys and values into something readable, and keeps track of how certain that is.
//!
//! Unless the visitor has chosen a format, the first of these applies: a record of an internal topic; a schema that the
//! registry has and that the payload matches to the last byte; text; a number, which is only a guess; binary.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;

use chronik_admin::records::{InternalRecord, without_schema};
use chronik_admin::schemas::framed;
use chronik_records::batch::Record;
use chronik_registry::Version;
use chronik_registry::framing::{Framed, Identifier, Part, Reading};
use chronik_schema::{Json, Notation, Payloads};
use chronik_types::SortedMap;
use chronik_types::sorted::Entry;

use super::format::{Format, notation};
use crate::node::{LocalSchemas, ParsedVersion};
use crate::registry::Registry;
use crate::visit::Visit;

/// The highest plausible schema id. Bytes that seem to carry a higher id, unknown to the registry, are assumed to have
/// no schema and are shown without a note.
const LIKELY_ID_MAX: i32 = 1_000_000;

/// A key, a value or the value of a header, decoded and truncated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Decoded {
    pub content: Content,
    pub basis: Basis,
    /// A note for the visitor: why the bytes were not decoded with their apparent schema or in the chosen format, or
    /// why the result may be wrong.
    pub note: Option<String>,
    /// The size of the undecoded bytes.
    pub bytes: usize,
    pub is_cut: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Content {
    #[default]
    Null,
    Text(String),
    Binary(Vec<u8>),
}

/// How the content was derived from the bytes.
#[derive(Clone, Debug, Default)]
pub(crate) enum Basis {
    /// The bytes themselves, as text or as a hex dump.
    #[default]
    Bytes,
    Schema(Arc<Version>),
    Internal,
    Guess(Format),
    Choice(Format),
}

impl Decoded {
    /// Estimates the memory that this value takes.
    pub(super) fn size_bytes(&self) -> usize {
        size_of::<Decoded>()
            + match &self.content {
                Content::Null => 0,
                Content::Text(text) => text.len(),
                Content::Binary(bytes) => bytes.len(),
            }
    }

    fn text(mut text: String, basis: Basis, bytes: usize, limit: usize) -> Decoded {
        let is_cut = text.len() > limit;
        text.truncate(text.floor_char_boundary(limit));
        text.shrink_to_fit();
        Decoded { content: Content::Text(text), basis, note: None, bytes, is_cut }
    }

    fn binary(bytes: &[u8], limit: usize) -> Decoded {
        let content = Content::Binary(bytes[..bytes.len().min(limit)].to_vec());
        Decoded { content, bytes: bytes.len(), is_cut: bytes.len() > limit, ..Decoded::default() }
    }

    /// Decodes bytes that have no schema. At most `limit` bytes of the result are kept.
    pub(super) fn plain(bytes: Option<&[u8]>, format: Format, limit: usize) -> Decoded {
        let Some(bytes) = bytes else { return Decoded::default() };
        let text = |text, basis| Decoded::text(text, basis, bytes.len(), limit);
        match format {
            Format::Hex => Decoded::binary(bytes, limit),
            Format::Auto => match (
                str::from_utf8(bytes).ok().filter(|text| is_readable(text, limit)),
                Format::guess(bytes),
            ) {
                (Some(readable), _) => text(readable.to_owned(), Basis::Bytes),
                (None, Some((format, number))) => text(number, Basis::Guess(format)),
                (None, None) => Decoded::binary(bytes, limit),
            },
            _ => match format.decode(bytes) {
                Some(decoded) => text(decoded, Basis::Choice(format)),
                None => Decoded {
                    note: Some(format!("These bytes are not {}.", format.noun())),
                    ..Decoded::binary(bytes, limit)
                },
            },
        }
    }
}

fn is_readable(text: &str, limit: usize) -> bool {
    !text.chars().take(limit).any(|letter| letter.is_control() && !letter.is_whitespace())
}

/// A decoded key or value. Data with a schema is kept as JSON and not yet formatted, because a filter expression does
/// not need the text.
enum Read {
    WithSchema(Reading, Arc<Version>),
    Other(Decoded),
}

/// Decodes the records of one page.
pub(crate) struct Decoder<'a> {
    pub visit: &'a Visit,
    topic: &'a str,
    key_as: (Format, Notation),
    value_as: (Format, Notation),
    /// The most bytes that are kept of a key, of a value, and of the headers together.
    pub limit: usize,
    /// The registry's schemas, loaded when the first record appears to use one. The error says why they are
    /// unavailable.
    schemas: OnceCell<Result<Box<dyn LocalSchemas>, String>>,
    /// The schemas that the records have used so far.
    named: RefCell<SortedMap<(Part, Identifier), ParsedVersion>>,
}

impl<'a> Decoder<'a> {
    /// Creates a decoder with the formats that the request has chosen.
    pub(crate) fn new(visit: &'a Visit, topic: &'a str, limit: usize) -> Decoder<'a> {
        let [key_as, value_as] =
            [Part::Key, Part::Value].map(|part| (Format::chosen(visit, part), notation(visit, part)));
        Decoder { visit, topic, key_as, value_as, limit, schemas: OnceCell::new(), named: RefCell::default() }
    }

    /// Returns a record's key and value.
    pub(super) fn decode(&self, record: &Record<'_>) -> [Decoded; 2] {
        [Part::Key, Part::Value].map(|part| self.part(record, part, self.limit))
    }

    /// Decodes a record's key or value without truncating it.
    pub(super) fn whole(&self, record: &Record<'_>, part: Part) -> Content {
        self.part(record, part, usize::MAX).content
    }

    /// Returns the payloads that decode to `key` under the schema `identifier`.
    pub(super) fn key_payloads(&self, identifier: Identifier, key: &Json) -> Payloads {
        let schemas = self.schemas.get_or_init(|| self.load()).as_ref().ok();
        let found = schemas.and_then(|schemas| schemas.of_record(self.topic, Part::Key, identifier));
        found.map_or(Payloads::None, |(_, schema)| schema.payloads_of(key))
    }

    /// Returns a record's key or value as the JSON that filter expressions and columns work on.
    pub(super) fn data(&self, record: &Record<'_>, part: Part) -> Json {
        match self.read(record, part, usize::MAX) {
            Read::WithSchema(reading, _) => reading.data,
            Read::Other(decoded) => match decoded.content {
                Content::Text(text) => without_schema(Some(text.as_bytes())),
                Content::Null | Content::Binary(_) => without_schema(part.of(record.key, record.value)),
            },
        }
    }

    fn part(&self, record: &Record<'_>, part: Part, limit: usize) -> Decoded {
        match self.read(record, part, limit) {
            Read::WithSchema(reading, version) => {
                let bytes = part.of(record.key, record.value).map_or(0, <[u8]>::len);
                let text = Decoded::text(reading.data.to_string(), Basis::Schema(version), bytes, limit);
                Decoded { note: reading.doubt(), ..text }
            }
            Read::Other(decoded) => decoded,
        }
    }

    fn read(&self, record: &Record<'_>, part: Part, limit: usize) -> Read {
        let internal = InternalRecord::decode(self.topic, record.key, record.value);
        let internal = internal.and_then(|internal| part.of(Some(internal.key), internal.value));
        let bytes = part.of(record.key, record.value);
        let (format, _) = part.of(self.key_as, self.value_as);
        let plain = || Decoded::plain(bytes, format, limit);
        Read::Other(match (format, internal, framed(record, part)) {
            (Format::Auto, Some(internal), _) => {
                Decoded::text(internal, Basis::Internal, bytes.map_or(0, <[u8]>::len), limit)
            }
            (Format::Auto, None, Some(framed)) => match self.with_schema(part, &framed) {
                Ok((reading, version)) => return Read::WithSchema(reading, version),
                Err(note) => Decoded { note, ..plain() },
            },
            _ => plain(),
        })
    }

    /// Decodes bytes that seem to carry a schema identifier, and returns the result with that schema's version. On
    /// failure, returns a note for the visitor if the identifier is plausible, and `None` otherwise.
    fn with_schema(
        &self,
        part: Part,
        framed: &Framed<'_>,
    ) -> Result<(Reading, Arc<Version>), Option<String>> {
        let identifier = framed.identifier;
        let is_likely = match identifier {
            // Schema ids are positive. Any small 64-bit integer begins with zeros, and so looks like schema id 0.
            Identifier::Id(id) if id.0 <= 0 => return Err(None),
            Identifier::Id(id) => id.0 <= LIKELY_ID_MAX,
            Identifier::Guid(_) => true,
        };
        let note = |reason: &str| {
            format!("It may have been written with schema {identifier} (a guess), but {reason}.")
        };
        let schemas = self.schemas.get_or_init(|| self.load());
        let schemas = schemas.as_ref().map_err(|reason| is_likely.then(|| note(reason)))?;
        let mut named = self.named.borrow_mut();
        let (version, schema) = match named.entry((part, identifier)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(schemas.of_record(self.topic, part, identifier).ok_or_else(|| {
                    is_likely.then(|| note("the registry has no such schema that you may read"))
                })?)
            }
        };
        match framed.decode(schema, part.of(self.key_as, self.value_as).1) {
            Ok(reading) => Ok((reading, Arc::clone(version))),
            Err(error) => Err(Some(note(&format!("it does not match that schema: {error}")))),
        }
    }

    fn load(&self) -> Result<Box<dyn LocalSchemas>, String> {
        if !Registry::is_enabled(self.visit) {
            return Err("this node has no schema registry".to_owned());
        }
        let schemas =
            Registry::open(self.visit, &mut self.visit.client()).and_then(|registry| registry.schemas());
        schemas.map_err(|error| format!("the schemas are not available ({error})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auto(bytes: &[u8]) -> Decoded {
        Decoded::plain(Some(bytes), Format::Auto, 16)
    }

    #[test]
    fn a_number_is_a_guess_and_text_is_not() {
        let count = auto(&42_i64.to_be_bytes());
        assert_eq!(count.content, Content::Text("42".into()));
        assert!(matches!(count.basis, Basis::Guess(Format::Int64)));
        assert!(matches!(auto(b"12345678").basis, Basis::Bytes));
        assert_eq!(auto(b"a\0b").content, Content::Binary(b"a\0b".into()));
    }

    #[test]
    fn truncation_keeps_the_size_and_whole_characters() {
        let long = auto(format!("x{}", "ä".repeat(100)).as_bytes());
        assert_eq!(
            (long.content, long.bytes, long.is_cut),
            (Content::Text(format!("x{}", "ä".repeat(7))), 201, true)
        );
        assert_eq!(auto(&[0xff; 900]).bytes, 900);
    }

    #[test]
    fn a_chosen_format_that_does_not_fit_is_not_forced() {
        let decoded = Decoded::plain(Some(b"abc"), Format::Int32, 16);
        assert_eq!(decoded.content, Content::Binary(b"abc".into()));
        assert_eq!(decoded.note.unwrap(), "These bytes are not a 32-bit integer.");
    }
}
