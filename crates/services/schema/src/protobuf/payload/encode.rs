//! Converts JSON to a payload, with the fields in the order of their numbers.
//!
//! A member may have the field's declared name or its JSON name, and `null` leaves a field out. A member that
//! matches no field is an error, because it is most likely a typo.

use chronik_types::SortedSet;

use super::scalar::mismatch;
use super::*;
use crate::protobuf::wire::{DEPTH_MAX, TOO_DEEP};

type Encoded = Result<(), Fault>;

/// Returns the default JSON name of a field.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters));
    }
    camel
}

pub(super) fn snake_case(name: &str) -> String {
    let lower =
        |letter: char| [letter.is_ascii_uppercase().then_some('_'), Some(letter.to_ascii_lowercase())];
    name.chars().flat_map(lower).flatten().collect()
}

impl MessageType {
    fn position_by_name(&self, name: &str) -> Option<usize> {
        let index = || {
            let json_name =
                |field: &FieldType| field.json_name.clone().unwrap_or_else(|| camel_case(&field.name));
            let declared = self.fields.iter().map(|field| field.name.clone()).zip(0..);
            self.fields.iter().map(json_name).zip(0..).chain(declared).collect()
        };
        self.by_name.get_or_init(index).get(name).copied()
    }
}

impl Codec {
    pub(super) fn encode_message(
        &self,
        out: &mut Writer<'_>,
        id: MessageId,
        value: &Json,
        depth: usize,
    ) -> Encoded {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP.into());
        }
        let message = &self.messages[id];
        match (message.well_known, value) {
            (Some(WellKnown::Wrapper), _) => self.field(out, message.field(1)?, value, depth),
            (Some(WellKnown::Value), _) => {
                let number = match value {
                    Json::Null => 1,
                    Json::Number(_) => 2,
                    Json::String(_) => 3,
                    Json::Bool(_) => 4,
                    Json::Object(_) => 5,
                    Json::Array(_) => 6,
                };
                self.field(out, message.field(number)?, value, depth)
            }
            (Some(WellKnown::Timestamp), Json::String(text)) => write_time(
                out,
                time::parse_timestamp(text).ok_or_else(|| mismatch("a time as in RFC 3339", value))?,
            ),
            (Some(WellKnown::Duration), Json::String(text)) => write_time(
                out,
                time::parse_duration(text).ok_or_else(|| mismatch("a duration such as \"1.5s\"", value))?,
            ),
            (Some(WellKnown::FieldMask), Json::String(paths)) => {
                paths.split_terminator(',').for_each(|path| out.bytes(1, snake_case(path)));
                Ok(())
            }
            (Some(WellKnown::Any), Json::Object(members)) if members.contains_key("@type") => {
                self.any(out, value, depth)
            }
            (_, Json::Object(members)) => self.members(out, message, &mut members.iter(), depth),
            _ => Err(mismatch(&format!("an object for {}", message.name), value)),
        }
    }

    fn any(&self, out: &mut Writer<'_>, value: &Json, depth: usize) -> Encoded {
        let url = value.get("@type").and_then(Json::as_str).unwrap_or_default();
        let id = self
            .type_of_url(url)
            .ok_or_else(|| Fault::new(format!("the schema has no type '{url:.100}'")))?;
        out.bytes(1, url);
        out.nested(2, |out| match self.messages[id].well_known {
            Some(_) => self.encode_message(out, id, value.get("value").unwrap_or(&Json::Null), depth + 1),
            None => {
                let mut members =
                    value.as_object().into_iter().flatten().filter(|(name, _)| *name != "@type");
                self.members(out, &self.messages[id], &mut members, depth + 1)
            }
        })
    }

    fn members(
        &self,
        out: &mut Writer<'_>,
        message: &MessageType,
        members: &mut dyn Iterator<Item = (&String, &Json)>,
        depth: usize,
    ) -> Encoded {
        let mut values = SortedMap::new();
        let mut oneofs = SortedSet::new();
        for (name, value) in members {
            let unknown = || Fault::new(format!("{} has no such field", message.name)).within(name);
            let position = message.position_by_name(name).ok_or_else(unknown)?;
            let field = &message.fields[position];
            if value.is_null() && !self.takes_null(field) {
                continue;
            }
            if values.insert(position, value).is_some() {
                return Err(Fault::from("it is given under both of its names").within(name));
            }
            if field.oneof.is_some_and(|oneof| !oneofs.insert(oneof)) {
                return Err(Fault::from("another field of its oneof is set too").within(name));
            }
        }
        let mut required = 0;
        for (position, value) in values {
            let field = &message.fields[position];
            required |= field.required_bit;
            self.field(out, field, value, depth).map_err(|fault| fault.within(&field.name))?;
        }
        message.check_required(required)
    }

    fn takes_null(&self, field: &FieldType) -> bool {
        match field.kind {
            _ if field.is_list() => false,
            Kind::Scalar(_) => false,
            Kind::Enum(index) => self.enums[index].is_null_value(),
            Kind::Message(id) => self.messages[id].well_known == Some(WellKnown::Value),
        }
    }

    fn field(&self, out: &mut Writer<'_>, field: &FieldType, value: &Json, depth: usize) -> Encoded {
        let at = |index: usize| move |fault: Fault| fault.within(&format!("[{index}]"));
        match (field.cardinality, field.kind, value) {
            (Cardinality::Map, Kind::Message(entry), Json::Object(members)) => {
                members.iter().try_for_each(|(key, value)| {
                    let encoded =
                        out.nested(field.number, |out| self.entry(out, entry, key, value, depth + 1));
                    encoded.map_err(|fault| fault.within(&format!("[{key}]")))
                })
            }
            (Cardinality::Map, ..) => Err(mismatch("an object", value)),
            (Cardinality::Packed, _, Json::Array(items)) if !items.is_empty() => {
                out.nested(field.number, |out| {
                    (0..).zip(items).try_for_each(|(index, item)| {
                        self.bits(out, field, item).map(drop).map_err(at(index))
                    })
                })
            }
            (Cardinality::Repeated | Cardinality::Packed, _, Json::Array(items)) => {
                (0..).zip(items).try_for_each(|(index, item)| {
                    self.single(out, field, item, depth).map(drop).map_err(at(index))
                })
            }
            (Cardinality::Repeated | Cardinality::Packed, ..) => Err(mismatch("an array", value)),
            (cardinality, ..) => {
                let start = out.0.len();
                if self.single(out, field, value, depth)? && cardinality == Cardinality::Implicit {
                    out.0.truncate(start);
                }
                Ok(())
            }
        }
    }

    fn entry(&self, out: &mut Writer<'_>, id: MessageId, key: &str, value: &Json, depth: usize) -> Encoded {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP.into());
        }
        let entry = &self.messages[id];
        self.single(out, entry.field(1)?, &Json::from(key), depth)?;
        self.single(out, entry.field(2)?, value, depth).map(drop)
    }

    /// Appends one value with its tag. Returns whether it is a scalar's default.
    fn single(
        &self,
        out: &mut Writer<'_>,
        field: &FieldType,
        value: &Json,
        depth: usize,
    ) -> Result<bool, Fault> {
        match field.kind {
            Kind::Message(id) if field.wire_type == WireType::StartGroup => {
                out.tag(field.number, WireType::StartGroup);
                self.encode_message(out, id, value, depth + 1)?;
                out.tag(field.number, WireType::EndGroup);
            }
            Kind::Message(id) => {
                out.nested(field.number, |out| self.encode_message(out, id, value, depth + 1))?;
            }
            Kind::Scalar(Scalar::String) => match value {
                Json::String(text) | Json::Number(text) => out.bytes(field.number, text),
                Json::Bool(flag) => out.bytes(field.number, flag.to_string()),
                _ => return Err(mismatch("a string", value)),
            },
            Kind::Scalar(Scalar::Bytes) => out.bytes(field.number, scalar::to_bytes(value)?),
            Kind::Scalar(_) | Kind::Enum(_) => {
                out.tag(field.number, field.wire_type);
                return self.bits(out, field, value).map(|bits| bits == 0);
            }
        }
        Ok(value.as_str() == Some(""))
    }

    /// Appends a number, a bool or an enum value without a tag, and returns its bits.
    fn bits(&self, out: &mut Writer<'_>, field: &FieldType, value: &Json) -> Result<u64, Fault> {
        let bits = match field.kind {
            Kind::Scalar(scalar) => scalar::to_bits(scalar, value)?,
            Kind::Enum(index) => self.enums[index].to_bits(value)?,
            Kind::Message(_) => unreachable!("a message is not packed"),
        };
        match field.wire_type {
            WireType::Fixed32 => out.0.extend((bits as u32).to_le_bytes()),
            WireType::Fixed64 => out.0.extend(bits.to_le_bytes()),
            _ => out.varint(bits),
        }
        Ok(bits)
    }
}

fn write_time(out: &mut Writer<'_>, time: time::Time) -> Encoded {
    for (number, value) in [(1, time.seconds), (2, time.nanos.into())] {
        if value != 0 {
            out.integer(number, value);
        }
    }
    Ok(())
}
