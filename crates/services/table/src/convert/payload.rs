//! Finds out how a key or a value is encoded, and reads it.

use std::sync::Arc;

use chronik_config::Decoding;
use chronik_records::batch::Record;
use chronik_registry::framing::{Framed, Identifier, Part};
use chronik_schema::columns::{DEPTH_MAX, Node, Shape, Sink, TooLarge, TooWide, Value};
use chronik_schema::{Format, Json, Plan, Schema};
use chronik_types::SortedMap;
use siphasher::sip128::SipHasher13;

use super::{Halt, Lookup, Named, Schemas};
use crate::cell::{Cell, CellSink, Parents};
use crate::checksum;
use crate::columns::Primitive;
use crate::connect::{self, Connect};
use crate::evolve::{Binding, WIDTH_MAX};

/// The most readers that are kept.
const READERS_MAX: usize = 256;
/// The columns that a schema leaves for Chronik's own.
const OWN_WIDTH: usize = 20;
const NAME_CHARS_MAX: usize = 256;

/// What decides the columns of a key or a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Binary,
    String,
    Json,
    /// With a hash of the schema.
    Connect(u128),
    /// With the number of the Protobuf message.
    Schema(Identifier, usize),
}

enum Encoding {
    /// A value that is a column as it is.
    Plain(Shape),
    Connect(Connect),
    Schema(Arc<Schema>, Plan),
}

/// Checksums of what two schemas of keys must share for their keys to be compared: the full name of their type, and the
/// types of their fields besides numbers. Each is `None` if the payloads do not tell.
pub(crate) type Signature = [Option<u32>; 2];

/// Reads the payloads of one [`Source`].
pub(super) struct Reader {
    source: Source,
    encoding: Encoding,
    parents: Parents,
    /// What tells this schema from those of other types of event.
    pub(super) name: Option<String>,
    pub(super) signature: Signature,
    /// With its generation. `None` until a record has matched.
    pub(super) binding: Option<(u64, Binding)>,
}

/// The readers for the keys or for the values of a topic.
pub(super) struct Readers {
    part: Part,
    subject: Option<Arc<str>>,
    /// Those of the subject, the newest first, once they were needed.
    versions: Vec<Identifier>,
    readers: SortedMap<Source, Result<Reader, TooWide>>,
}

pub(super) struct Payload<'a> {
    pub(super) reader: &'a mut Reader,
    pub(super) bytes: &'a [u8],
    /// The same, if they had to be parsed to find their reader.
    json: Option<Json>,
    part: Part,
}

/// A payload that matches a schema as far as its message is known, with that message and its own length.
type Matched = (Identifier, Arc<Schema>, (usize, usize));

fn bad(part: Part, problem: impl std::fmt::Display) -> Halt {
    Halt::Bad(format!("the {}: {problem}", part.name()))
}

/// The deeper fields of a schema that has too many become strings of JSON.
fn plan(schema: &Schema, message: usize) -> Result<Plan, TooWide> {
    let width =
        |plan: &Plan| plan.shape.nodes.iter().filter(|node| matches!(node, Node::Primitive(_))).count();
    let mut plans =
        [DEPTH_MAX, 10, 8, 6, 5, 4, 3, 2, 1].into_iter().filter_map(|depth| schema.plan(message, depth).ok());
    plans.find(|plan| width(plan) + OWN_WIDTH <= WIDTH_MAX).ok_or(TooWide)
}

fn signature(shape: &Shape) -> Signature {
    let kinds = shape.nodes.iter().filter_map(|node| match node {
        Node::Primitive(Primitive::Date) => Some(1),
        Node::Primitive(Primitive::Timestamp { is_utc }) => Some(2 + u8::from(*is_utc)),
        Node::Primitive(Primitive::Binary) => Some(4),
        Node::Primitive(Primitive::String) => Some(5),
        Node::Primitive(Primitive::Boolean) => Some(6),
        _ => None,
    });
    let mut kinds: Vec<u8> = kinds.collect();
    kinds.sort_unstable();
    [shape.name.as_ref().map(|name| checksum(name.as_bytes())), Some(checksum(&kinds))]
}

impl Readers {
    pub(super) fn new(part: Part, subject: Option<Arc<str>>) -> Readers {
        Readers { part, subject, versions: Vec::new(), readers: SortedMap::new() }
    }

    /// Returns `None` if the key or the value is null.
    pub(super) fn find<'a>(
        &'a mut self,
        decoding: Decoding,
        record: &Record<'a>,
        schemas: Schemas<'_>,
    ) -> Result<Option<Payload<'a>>, Halt> {
        let part = self.part;
        let Some(mut bytes) = part.of(record.key, record.value) else { return Ok(None) };
        if self.readers.len() >= READERS_MAX {
            self.readers.clear();
        }
        let plain = |primitive| move || Ok(Encoding::Plain(Shape::of(primitive)));
        let mut json = None;
        let reader = if decoding == Decoding::String {
            self.reader(Source::String, plain(Primitive::String))
        } else if decoding == Decoding::Binary {
            self.reader(Source::Binary, plain(Primitive::Binary))
        } else if let Some((identifier, schema, (message, length))) = self.matched(record, bytes, schemas)? {
            bytes = &bytes[bytes.len() - length..];
            self.reader(Source::Schema(identifier, message), || {
                plan(&schema, message).map(|plan| Encoding::Schema(schema, plan))
            })
        } else if let Some((schema, payload)) = self.object(bytes)?.map(connect::split) {
            if json.insert(payload).is_null() {
                return Ok(None);
            }
            match schema {
                Some(schema) => {
                    let hash = SipHasher13::new().hash(schema.to_string().as_bytes()).as_u128();
                    self.reader(Source::Connect(hash), || Connect::of(&schema).map(Encoding::Connect))
                }
                None => self.reader(Source::Json, plain(Primitive::String)),
            }
        } else {
            self.reader(Source::Binary, plain(Primitive::Binary))
        };
        Ok(Some(Payload { reader: reader.as_mut().map_err(|error| bad(part, error))?, bytes, json, part }))
    }

    fn reader(
        &mut self,
        source: Source,
        compile: impl FnOnce() -> Result<Encoding, TooWide>,
    ) -> &mut Result<Reader, TooWide> {
        self.readers.entry(source).or_insert_with(|| {
            let encoding = compile()?;
            let id =
                if let Source::Schema(identifier, _) = source { Some(identifier.to_string()) } else { None };
            let name = encoding.shape().name.as_ref().map(|name| format!("{name:.NAME_CHARS_MAX$}")).or(id);
            let signature =
                if source == Source::Json { Signature::default() } else { signature(encoding.shape()) };
            Ok(Reader {
                source,
                parents: Parents::of(encoding.shape()),
                encoding,
                name,
                signature,
                binding: None,
            })
        })
    }

    /// Parses an object of JSON. A text that only begins like one is bad: a query would silently miss its fields.
    fn object(&self, bytes: &[u8]) -> Result<Option<Json>, Halt> {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        let Some(rest) = bytes.trim_ascii_start().strip_prefix(b"{") else { return Ok(None) };
        let has_member = rest.trim_ascii_start().starts_with(b"\"");
        match str::from_utf8(bytes).map(Json::parse) {
            Ok(Ok(object)) => Ok(Some(object)),
            Ok(Err(error)) if has_member => Err(bad(self.part, format_args!("it is not JSON: {error}"))),
            Err(_) if has_member && rest.trim_ascii_end().ends_with(b"}") => {
                Err(bad(self.part, "it is not UTF-8"))
            }
            _ => Ok(None),
        }
    }

    /// Finds the schema that a payload names, or else the newest version of the topic's subject that it matches.
    fn matched(
        &mut self,
        record: &Record<'_>,
        bytes: &[u8],
        schemas: Schemas<'_>,
    ) -> Result<Option<Matched>, Halt> {
        let named = self.named(record, schemas);
        // Avro without an id may begin like one.
        let (Some(subject), Ok(None) | Err(Halt::Bad(_))) = (&self.subject, &named) else { return named };
        if self.versions.is_empty() {
            self.versions = match schemas(self.part, Named::Subject(subject)) {
                Lookup::Versions(versions) if !versions.is_empty() => versions,
                Lookup::Unknown => return Err(Halt::UnknownSchema),
                _ => return Err(Halt::NoSubject(Arc::clone(subject))),
            };
        }
        for &identifier in &self.versions {
            let Some(schema) = self.schema(identifier, schemas)? else { return Ok(None) };
            if (schema.format() != Format::Avro || schema.validate(&[], bytes).is_ok())
                && let Ok(message) = schema.message_of(&[0], bytes)
            {
                return Ok(Some((identifier, schema, (message, bytes.len()))));
            }
        }
        Err(bad(self.part, format_args!("it matches no version of the subject {subject}")))
    }

    fn named(&self, record: &Record<'_>, schemas: Schemas<'_>) -> Result<Option<Matched>, Halt> {
        let headers = record.headers.iter().map(|header| (header.key, header.value));
        let Some(framed) = Framed::of(self.part, record.key, record.value, headers) else { return Ok(None) };
        let Some(schema) = self.schema(framed.identifier, schemas)? else { return Ok(None) };
        let found = framed.read_with(&schema, |schema, indexes, payload| {
            if self.subject.is_some() && schema.format() == Format::Avro {
                schema.validate(indexes, payload)?;
            }
            Ok((schema.message_of(indexes, payload)?, payload.len()))
        });
        Ok(Some((framed.identifier, schema, found.map_err(|error| bad(self.part, error))?)))
    }

    /// Returns `None` if the payloads stay binary.
    fn schema(&self, identifier: Identifier, schemas: Schemas<'_>) -> Result<Option<Arc<Schema>>, Halt> {
        let mut known =
            self.readers.range(Source::Schema(identifier, 0)..=Source::Schema(identifier, usize::MAX));
        if let Some((_, Ok(Reader { encoding: Encoding::Schema(schema, _), .. }))) = known.next() {
            return Ok(Some(Arc::clone(schema)));
        }
        match schemas(self.part, Named::Id(identifier)) {
            Lookup::Found(schema) => Ok(Some(schema)),
            Lookup::Opaque | Lookup::Versions(_) => Ok(None),
            Lookup::Unusable(why) => {
                Err(Halt::Bad(format!("the {} names the schema {identifier}: {why}", self.part.name())))
            }
            Lookup::Unknown => Err(Halt::UnknownSchema),
        }
    }
}

impl Encoding {
    fn shape(&self) -> &Shape {
        match self {
            Encoding::Plain(shape)
            | Encoding::Connect(Connect { shape, .. })
            | Encoding::Schema(_, Plan { shape, .. }) => shape,
        }
    }
}

impl Reader {
    pub(super) fn is_raw(&self) -> bool {
        matches!(self.source, Source::Binary | Source::String)
    }

    /// Returns `None` if the columns are inferred.
    pub(super) fn shape(&self) -> Option<&Shape> {
        (self.source != Source::Json).then(|| self.encoding.shape())
    }

    /// Orders the schemas by their age. One without an id counts as the newest.
    pub(super) fn age(&self) -> i32 {
        match self.source {
            Source::Schema(Identifier::Id(id), _) => id.0.max(1),
            Source::Schema(..) | Source::Connect(_) => i32::MAX,
            _ => 0,
        }
    }
}

impl Payload<'_> {
    /// Returns the binding by which [`Payload::read`] may go straight into the columns of this generation.
    pub(super) fn direct(&self, generation: u64) -> Option<&Binding> {
        let (own, binding) = self.reader.binding.as_ref()?;
        (*own == generation && binding.is_direct && self.json.is_none()).then_some(binding)
    }

    pub(super) fn read(&self, sink: &mut dyn Sink) -> Result<(), Halt> {
        let Payload { bytes, part, .. } = *self;
        match &self.reader.encoding {
            Encoding::Schema(schema, plan) => {
                schema.read_columns(plan, bytes, sink).map_err(|error| bad(part, error))
            }
            _ if self.reader.source == Source::String && str::from_utf8(bytes).is_err() => {
                Err(bad(part, "it is not UTF-8"))
            }
            _ => sink.value(0, Value::Bytes(bytes)).map_err(|_| bad(part, TooLarge::PROBLEM)),
        }
    }

    /// Returns the value, and why a part of the payload is not in it.
    pub(super) fn cell(&mut self) -> Result<(Cell, Option<&'static str>), Halt> {
        match (self.json.take(), &self.reader.encoding) {
            (Some(json), Encoding::Connect(connect)) => Ok((connect.cell(connect.shape.root, json), None)),
            (Some(json), _) => Ok((json.into(), None)),
            (None, encoding) => {
                let mut sink = CellSink::new(encoding.shape(), &self.reader.parents, self.bytes);
                self.read(&mut sink).map(|()| sink.finish())
            }
        }
    }
}
