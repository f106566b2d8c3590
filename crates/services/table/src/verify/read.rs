//! Decodes keys and values as `chronik consume` does: into JSON, and without the plans that fill columns.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_registry::framing::{Framed, Identifier, Part};
use chronik_schema::decimal;
use chronik_schema::json::Members;
use chronik_schema::{Format, Json, Notation, Schema};
use jiff::SignedDuration;

use super::values::exact;
use crate::cell::EPOCH;
use crate::convert::{Lookup, Named, Schemas};

/// What Debezium sends for a value that an update has not touched, and the UUID that it derives from that.
const PLACEHOLDER: &str = "__debezium_unavailable_value";
const PLACEHOLDER_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// Returns the key or the value, or `None` if it is neither of a schema nor an object of JSON.
pub(super) fn decode(
    part: Part,
    (bytes, framed): (&[u8], Option<Framed<'_>>),
    subject: Option<&str>,
    schemas: Schemas<'_>,
) -> Option<(Json, Format)> {
    let schema = |id: Identifier| {
        if let Lookup::Found(schema) = schemas(part, Named::Id(id)) { Some(schema) } else { None }
    };
    let named = framed.and_then(|framed| {
        let schema = schema(framed.identifier)?;
        Some((framed.read_with(&schema, read).ok()?, schema.format()))
    });
    named.or_else(|| match subject.map(|subject| schemas(part, Named::Subject(subject))) {
        Some(Lookup::Versions(versions)) => versions
            .into_iter()
            .filter_map(schema)
            .find_map(|one| Some((read(&one, &[0], bytes).ok()?, one.format()))),
        _ => Some((without_schema(parse(bytes).filter(|json| json.as_object().is_some())?), Format::Json)),
    })
}

fn parse(bytes: &[u8]) -> Option<Json> {
    Json::parse(str::from_utf8(bytes).ok()?.trim_start_matches('\u{feff}')).ok()
}

/// A table also has the JSON that violates its schema.
fn read(schema: &Schema, message: &[u32], payload: &[u8]) -> Result<Json, chronik_schema::InvalidPayload> {
    let json = (schema.format() == Format::Json).then(|| parse(payload)).flatten();
    json.map_or_else(|| schema.decode_as(message, payload, Notation::Plain), Ok)
}

fn without_schema(value: Json) -> Json {
    let (schema, mut payload) = crate::connect::split(value);
    show(&schema.unwrap_or_default(), &mut payload);
    payload
}

/// Replaces the values of Connect's logical types by what people write.
fn show(schema: &Json, value: &mut Json) {
    let part = |name| schema.get(name).unwrap_or(&Json::Null);
    if let Some(shown) = shown(schema, value) {
        *value = shown;
    }
    match value {
        Json::Array(entries) if !part("keys").is_null() => {
            let entry = |entry: &Json| {
                let [mut key, mut value] = <[Json; 2]>::try_from(entry.as_array()?.to_vec()).ok()?;
                show(part("keys"), &mut key);
                show(part("values"), &mut value);
                Some((key.as_str().map_or_else(|| key.to_string(), str::to_owned), value))
            };
            *value = entries.iter().filter_map(entry).collect::<Members>().into();
        }
        Json::Array(items) => items.iter_mut().for_each(|item| show(part("items"), item)),
        Json::Object(members) if !part("values").is_null() => {
            members.values_mut().for_each(|one| show(part("values"), one));
        }
        Json::Object(members) => {
            for field in part("fields").as_array().unwrap_or_default() {
                if let Some(member) = field.get("field").and_then(|name| members.get_mut(name.as_str()?)) {
                    show(field, member);
                }
            }
        }
        _ => {}
    }
}

fn shown(schema: &Json, value: &Json) -> Option<Json> {
    let bytes = |value: &Json| STANDARD.decode(value.as_str()?).ok();
    let time =
        |unit: i64| EPOCH.checked_add(SignedDuration::from_micros(value.as_i64()?.checked_mul(unit)?)).ok();
    let name = schema.get("name")?.as_str()?;
    match name.strip_prefix("org.apache.kafka.connect.").or_else(|| name.strip_prefix("io.debezium."))? {
        "data.Decimal" => {
            decimal(bytes(value)?, schema.get("parameters")?.get("scale")?.as_str()?.parse().ok()?)
        }
        "data.VariableScaleDecimal" => {
            decimal(bytes(value.get("value")?)?, value.get("scale")?.as_i64()?.try_into().ok()?)
        }
        "data.Date" | "time.Date" => Some(time(86_400_000_000)?.date().to_string().into()),
        "data.Timestamp" | "time.Timestamp" => Some(time(1000)?.to_string().into()),
        "time.MicroTimestamp" => Some(time(1)?.to_string().into()),
        _ => None,
    }
}

/// Returns a text that is the same for equal keys, whatever the order of their fields and the spelling of numbers.
pub(super) fn identity(key: &Json) -> String {
    match key {
        Json::Number(text) => format!("{:?}", exact(text)),
        Json::Array(items) => format!("[{}]", items.iter().map(identity).collect::<Vec<_>>().join(",")),
        Json::Object(members) => {
            let filled = members.iter().filter(|(_, member)| !member.is_null());
            let mut parts: Vec<_> =
                filled.map(|(name, member)| format!("{name:?}:{}", identity(member))).collect();
            parts.sort_unstable();
            format!("{{{}}}", parts.join(","))
        }
        other => other.to_string(),
    }
}

/// Whether a field of a change event, or a column, has Debezium's placeholder in one of its forms.
pub(super) fn is_placeholder(value: &Json) -> bool {
    let is_byte = |(item, byte): (&Json, u8)| {
        let date = || (EPOCH + SignedDuration::from_hours(24 * i64::from(byte))).date().to_string();
        item.as_i64() == Some(byte.into()) || item.as_str().is_some_and(|text| text == date())
    };
    match value {
        Json::String(text) if text.len() > 4 * PLACEHOLDER.len() => false,
        Json::String(text) => {
            text == PLACEHOLDER
                || STANDARD.decode(text).is_ok_and(|bytes| bytes == PLACEHOLDER.as_bytes())
                || Json::parse(text).is_ok_and(|inner| inner.get(PLACEHOLDER).is_some_and(is_placeholder))
        }
        Json::Array(items) => match items.as_slice() {
            [only] => is_placeholder(only) || only.as_str() == Some(PLACEHOLDER_UUID),
            _ => items.len() == PLACEHOLDER.len() && items.iter().zip(PLACEHOLDER.bytes()).all(is_byte),
        },
        Json::Object(members) => members.len() == 1 && is_placeholder(&members[0]),
        _ => false,
    }
}
