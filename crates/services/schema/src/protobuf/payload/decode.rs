//! Converts a valid payload to JSON, with the fields' names as they are declared and in the order of their numbers.
//!
//! Only fields that the payload has are printed. A well-known type whose value has no JSON form, such as a
//! timestamp after the year 9999 or an `Any` of an unknown type, is printed as an ordinary message.

use super::*;
use crate::json::Members;
use crate::protobuf::wire::{DEPTH_MAX, Raw, Reader, TOO_DEEP};

/// What a result may take in memory, besides the strings that are copied from the payload.
const RESULT_BYTES_MAX: usize = 64 << 20;
/// What a value takes, roughly.
const VALUE_BYTES: usize = 128;

/// A value of a field, with the field's position in `MessageType::fields`.
pub(super) type Found<'a> = (usize, Raw<'a>);

pub(super) fn decode(codec: &Codec, id: MessageId, payload: &[u8]) -> Result<Json, Fault> {
    Decoder { codec, bytes_left: RESULT_BYTES_MAX, is_exact: false }.message(
        id,
        &[(0, Raw::Bytes(payload))],
        1,
    )
}

/// Converts a message that may come in several parts. Unlike [`decode`], it fails on a string that is not UTF-8.
pub(super) fn merged(codec: &Codec, id: MessageId, parts: &[Found<'_>]) -> Result<Json, Fault> {
    Decoder { codec, bytes_left: RESULT_BYTES_MAX, is_exact: true }.message(id, parts, 1)
}

struct Decoder<'a> {
    codec: &'a Codec,
    /// The remaining memory for the result. It needs a limit because names come from the schema, so two bytes of
    /// payload may print a very long one.
    bytes_left: usize,
    /// Whether a string that is not UTF-8, which proto2 allows, is an error. Otherwise its bad bytes become U+FFFD.
    is_exact: bool,
}

/// Returns the known fields of a message that may come in several parts, sorted by position.
pub(super) fn read<'a>(message: &MessageType, parts: &[Found<'a>]) -> Result<Vec<Found<'a>>, Fault> {
    let mut found = Vec::new();
    // For each oneof, the field that is set, and where in `found` its values start.
    let mut oneofs: SortedMap<usize, (usize, usize)> = SortedMap::new();
    for (_, part) in parts {
        let mut reader = Reader(part.bytes());
        while let Some((number, raw)) = reader.field()? {
            let Some(position) = message.position(number) else { continue };
            if let Some(oneof) = message.fields[position].oneof
                && oneofs.get(&oneof).is_none_or(|(set, _)| *set != position)
            {
                oneofs.insert(oneof, (position, found.len()));
            }
            if found.len() == RESULT_BYTES_MAX / VALUE_BYTES {
                return Err("the message has too many values".into());
            }
            found.push((position, raw));
        }
    }
    let mut index = 0;
    found.retain(|(position, _)| {
        index += 1;
        message.fields[*position].oneof.is_none_or(|oneof| oneofs[&oneof].1 < index)
    });
    found.sort_by_key(|(position, _)| *position);
    Ok(found)
}

/// Returns the values of one field.
pub(super) fn values<'f, 'a>(message: &MessageType, found: &'f [Found<'a>], number: u32) -> &'f [Found<'a>] {
    let position = message.position(number);
    found.chunk_by(|a, b| a.0 == b.0).find(|values| Some(values[0].0) == position).unwrap_or_default()
}

pub(super) fn last<'a>(values: &[Found<'a>]) -> Raw<'a> {
    values.last().map_or(Raw::Bits(0), |(_, raw)| *raw)
}

impl Decoder<'_> {
    fn spend(&mut self, name: &str) -> Result<(), Fault> {
        self.bytes_left =
            self.bytes_left.checked_sub(VALUE_BYTES + name.len()).ok_or("the JSON would be too large")?;
        Ok(())
    }

    fn message(&mut self, id: MessageId, parts: &[Found<'_>], depth: usize) -> Result<Json, Fault> {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP.into());
        }
        let message = &self.codec.messages[id];
        let found = read(message, parts)?;
        if let Some(value) = self.well_known(message, &found, depth)? {
            return Ok(value);
        }
        let mut members = Members::new();
        for values in found.chunk_by(|a, b| a.0 == b.0) {
            let field = &message.fields[values[0].0];
            self.spend(&field.name)?;
            let value = self.field(field, values, depth).map_err(|fault| fault.within(&field.name))?;
            members.insert(field.name.clone(), value);
        }
        Ok(Json::from(members))
    }

    /// Converts the values of a field. Without values, it returns the field's default.
    fn field(&mut self, field: &FieldType, values: &[Found<'_>], depth: usize) -> Result<Json, Fault> {
        if let (Cardinality::Map, Kind::Message(entry)) = (field.cardinality, field.kind) {
            return self.map(&self.codec.messages[entry], values, depth + 1);
        }
        if !field.is_list() {
            return self.single(field.kind, values, depth);
        }
        let mut items = Vec::new();
        for value in values {
            match value.1 {
                Raw::Bytes(packed) if field.is_packable() => {
                    let mut reader = Reader(packed);
                    while !reader.is_empty() {
                        let raw = reader.value(field.number, field.wire_type)?;
                        items.push(self.single(field.kind, &[(0, raw)], depth)?);
                    }
                }
                _ => {
                    let item = self.single(field.kind, &[*value], depth);
                    items.push(item.map_err(|fault| fault.within(&format!("[{}]", items.len())))?);
                }
            }
        }
        Ok(Json::Array(items))
    }

    fn map(&mut self, entry: &MessageType, entries: &[Found<'_>], depth: usize) -> Result<Json, Fault> {
        let mut members = Members::new();
        for part in entries {
            let found = read(entry, &[*part])?;
            let key = match self.single(entry.field(1)?.kind, values(entry, &found, 1), depth)? {
                Json::String(key) => key,
                other => other.to_string(),
            };
            members.insert(key, self.single(entry.field(2)?.kind, values(entry, &found, 2), depth)?);
        }
        Ok(Json::from(members))
    }

    /// Converts a field that is not repeated. Of several values, the last scalar counts, and messages are merged.
    fn single(&mut self, kind: Kind, values: &[Found<'_>], depth: usize) -> Result<Json, Fault> {
        self.spend("")?;
        match kind {
            Kind::Scalar(Scalar::String)
                if self.is_exact && str::from_utf8(last(values).bytes()).is_err() =>
            {
                Err("a string is not UTF-8".into())
            }
            Kind::Scalar(scalar) => Ok(scalar::to_json(scalar, last(values))),
            Kind::Enum(index) => {
                let value = self.codec.enums[index].to_json(last(values));
                self.spend(value.as_str().unwrap_or_default())?;
                Ok(value)
            }
            Kind::Message(id) => self.message(id, values, depth + 1),
        }
    }

    fn well_known(
        &mut self,
        message: &MessageType,
        found: &[Found<'_>],
        depth: usize,
    ) -> Result<Option<Json>, Fault> {
        let Some(well_known) = message.well_known else { return Ok(None) };
        let first = values(message, found, 1);
        let second = values(message, found, 2);
        let time = time::Time { seconds: last(first).bits() as i64, nanos: last(second).bits() as i32 };
        Ok(match well_known {
            WellKnown::Timestamp => time::print_timestamp(time).map(Json::String),
            WellKnown::Duration => time::print_duration(time).map(Json::String),
            WellKnown::Wrapper => Some(self.field(message.field(1)?, first, depth)?),
            WellKnown::Value => match found.first() {
                Some((position, _)) => Some(self.single(message.fields[*position].kind, found, depth)?),
                None => Some(Json::Null),
            },
            WellKnown::FieldMask => {
                let shown = |(_, path): &Found<'_>| {
                    let path = str::from_utf8(path.bytes()).ok()?;
                    let camel = encode::camel_case(path);
                    let is_kept =
                        !path.is_empty() && !path.contains(',') && encode::snake_case(&camel) == path;
                    is_kept.then_some(camel)
                };
                first.iter().map(shown).collect::<Option<Vec<_>>>().map(|paths| Json::String(paths.join(",")))
            }
            WellKnown::Any => self.any(&String::from_utf8_lossy(last(first).bytes()), last(second), depth)?,
        })
    }

    fn any(&mut self, url: &str, value: Raw<'_>, depth: usize) -> Result<Option<Json>, Fault> {
        // A value with unknown fields stays in base64, since decoding would drop those fields.
        let is_valid = |id: &MessageId| {
            self.codec
                .check(*id, value.bytes(), depth)
                .is_ok_and(|known| known != super::validate::Known::NotAll)
        };
        let Some(id) = self.codec.type_of_url(url).filter(is_valid) else { return Ok(None) };
        let mut members = Members::from([("@type".to_owned(), Json::from(url))]);
        match self.message(id, &[(0, value)], depth + 1)? {
            Json::Object(fields) if self.codec.messages[id].well_known.is_none() => members.extend(*fields),
            special => drop(members.insert("value".to_owned(), special)),
        }
        Ok(Some(Json::from(members)))
    }
}

impl Codec {
    /// Returns the message that the `type_url` of an `Any` refers to, if the schema, a dependency or a built-in file
    /// declares it.
    pub(super) fn type_of_url(&self, url: &str) -> Option<MessageId> {
        self.by_name.get(url.rsplit('/').next()?).copied()
    }
}
