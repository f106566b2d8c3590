//! Decides what identifies a record's row: its decoded key, or else the key's bytes.
//!
//! A decoded key is JSON with sorted members, without nulls, and without zeros at the end of a fraction. So it stays the
//! same under another schema id, another format, a wider number, and reordered fields.

use chronik_config::{Decoding, TableConfig};
use chronik_records::batch::Record;
use chronik_registry::framing::{Framed, Identifier, Part};
use chronik_schema::columns::Node;
use chronik_schema::{Json, Schema};
use chronik_types::SortedMap;

use crate::cell::Cell;
use crate::checksum;
use crate::convert::{Converter, Halt, Lookup, Named, Schemas, Signature};

/// What Debezium calls the type of every key. It is left out, since JSON without a schema lacks it.
const USUAL_TYPE: &str = "Key";
/// The field that Debezium adds to keys when it routes several tables to one topic.
const SOURCE_FIELD: &str = "__dbz__physicalTableIdentifier";
/// What follows the schema in the JSON of Kafka Connect.
const PAYLOAD: &[u8] = b"\"payload\"";

/// `encoding` is a checksum of the key's schema or its id. Equal keys of one encoding have equal bytes.
pub(super) enum Identity {
    Bytes,
    /// The key looks as if it could be decoded, but is compared as bytes.
    Undecoded {
        encoding: u32,
    },
    Decoded {
        text: String,
        encoding: u32,
        /// A checksum of its type and its fields, if all keys of the topic should have the same.
        fields: Option<u32>,
        signature: Signature,
        /// Whether it says which of several tables its row is in.
        names_source: bool,
    },
}

pub(super) struct KeyDecoder {
    is_enabled: bool,
    is_debezium: bool,
    /// The name of each type, and a checksum of that and its fields, by schema and Protobuf message.
    types: SortedMap<(Identifier, usize), (String, u32)>,
}

impl KeyDecoder {
    pub(super) fn new(config: &TableConfig) -> KeyDecoder {
        let is_enabled = [config.key, config.value].contains(&Decoding::Schema)
            && !chronik_types::planted!(CompareKeyBytes);
        KeyDecoder { is_enabled, is_debezium: config.unwraps_debezium, types: SortedMap::new() }
    }

    pub(super) fn identify(
        &mut self,
        converter: &mut Converter,
        record: &Record<'_>,
        schemas: Schemas<'_>,
    ) -> Result<Identity, Halt> {
        let headers = record.headers.iter().map(|header| (header.key, header.value));
        let framed = Framed::of(Part::Key, record.key, record.value, headers);
        let encoding = match (framed.map(|framed| framed.identifier), record.key) {
            // Small binary numbers begin like the id 0, which no schema has.
            (Some(Identifier::Id(id)), _) if id.0 > 0 => checksum(&id.0.to_be_bytes()),
            (Some(Identifier::Guid(guid)), _) => checksum(guid.0.as_bytes()),
            (None, Some(json @ [b'{', ..])) => checksum(connect_schema(json)),
            _ => return Ok(Identity::Bytes),
        };
        let (mut key, signature) = match self.is_enabled.then(|| converter.key(record, schemas)) {
            Some(Err(Halt::UnknownSchema)) => return Err(Halt::UnknownSchema),
            Some(Ok((cell, signature))) if !matches!(cell, Cell::Binary(_)) => (cell.to_json(), signature),
            Some(_) if framed.is_none() => return Ok(Identity::Bytes),
            _ => return Ok(Identity::Undecoded { encoding }),
        };
        normalize(&mut key);
        let (name, fields) = match framed {
            _ if self.is_debezium => (None, Some(outline(&key))),
            Some(framed) => {
                self.type_of(framed, schemas).map(|(name, fields)| (name.as_str(), *fields)).unzip()
            }
            None => (None, None),
        };
        // Keys of two types differ although their fields are equal.
        let text = format!("{}{key}", name.filter(|name| *name != USUAL_TYPE).unwrap_or_default());
        Ok(Identity::Decoded {
            text,
            encoding,
            fields,
            signature,
            names_source: key.get(SOURCE_FIELD).is_some(),
        })
    }

    fn type_of(&mut self, framed: Framed<'_>, schemas: Schemas<'_>) -> Option<&(String, u32)> {
        let Lookup::Found(schema) = schemas(Part::Key, Named::Id(framed.identifier)) else { return None };
        let message = framed.read_with(&schema, Schema::message_of).ok()?;
        Some(self.types.entry((framed.identifier, message)).or_insert_with(|| {
            let shape = schema.plan(message, 1).map(|plan| plan.shape).unwrap_or_default();
            let name = shape.name.as_deref().and_then(|name| name.rsplit('.').next()).unwrap_or_default();
            let mut names = vec![name];
            if let Some(Node::Struct(fields)) = shape.nodes.get(shape.root) {
                names.extend(fields.iter().map(|field| field.name.as_str()));
            }
            names.sort_unstable();
            (name.to_owned(), checksum(names.join(" ").as_bytes()))
        }))
    }
}

/// Returns the text of a key that Debezium has put into a header.
pub(super) fn of_header(bytes: &[u8]) -> Option<String> {
    let mut key = Json::parse(str::from_utf8(bytes).ok()?).ok()?;
    if let Some(payload) = key.get("schema").and(key.get("payload")) {
        key = payload.clone();
    }
    normalize(&mut key);
    Some(key.to_string())
}

/// Returns what precedes the payload in the JSON of Kafka Connect, and nothing for other JSON.
fn connect_schema(json: &[u8]) -> &[u8] {
    let rest = json.strip_prefix(b"{\"schema\"").unwrap_or_default();
    let end = rest.windows(PAYLOAD.len() + 1).position(|part| part.strip_suffix(b":") == Some(PAYLOAD));
    &rest[..end.unwrap_or(0)]
}

fn normalize(value: &mut Json) {
    match value {
        Json::Number(text) if text.contains('.') && !text.contains(['e', 'E']) => {
            text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
        }
        Json::Array(items) => items.iter_mut().for_each(normalize),
        Json::Object(members) => {
            members.retain(|_, member| !member.is_null());
            members.sort_unstable_keys();
            members.values_mut().for_each(normalize);
        }
        _ => {}
    }
}

/// Returns a checksum of the names of a key's fields, and of which are strings.
fn outline(key: &Json) -> u32 {
    let fields = key.as_object().into_iter().flatten();
    let parts =
        fields.flat_map(|(name, value)| [name.as_str(), if value.as_str().is_some() { "\"" } else { " " }]);
    checksum(parts.collect::<String>().as_bytes())
}
