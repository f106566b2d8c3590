//! The JSON forms of scalars and enums.
//!
//! 64-bit integers are printed as strings, `bytes` in base64, and an enum value by its name if it has one.
//! Numbers and bools are also read from strings.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT, URL_SAFE_PAD_INDIFFERENT};

use super::{EnumType, Fault, Scalar};
use crate::protobuf::wire::Raw;
use crate::{Json, number};

pub(super) fn unzigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}

pub(super) fn to_json(scalar: Scalar, raw: Raw<'_>) -> Json {
    let bits = raw.bits();
    match scalar {
        Scalar::Bool => Json::Bool(bits != 0),
        Scalar::Int32 | Scalar::Sfixed32 => Json::from(bits as i32),
        Scalar::Uint32 | Scalar::Fixed32 => Json::from(i64::from(bits as u32)),
        Scalar::Sint32 => Json::from(unzigzag(u64::from(bits as u32))),
        Scalar::Int64 | Scalar::Sfixed64 => Json::String((bits as i64).to_string()),
        Scalar::Uint64 | Scalar::Fixed64 => Json::String(bits.to_string()),
        Scalar::Sint64 => Json::String(unzigzag(bits).to_string()),
        Scalar::Float => float_to_json(format!("{:?}", f32::from_bits(bits as u32))),
        Scalar::Double => float_to_json(format!("{:?}", f64::from_bits(bits))),
        Scalar::String => Json::String(String::from_utf8_lossy(raw.bytes()).into_owned()),
        Scalar::Bytes => Json::String(STANDARD.encode(raw.bytes())),
    }
}

/// Returns the bits of a value of a type other than `string` and `bytes`.
pub(super) fn to_bits(scalar: Scalar, value: &Json) -> Result<u64, Fault> {
    let wrong = || mismatch(&format!("a value of type {}", scalar.name()), value);
    let text = match (scalar, value) {
        (Scalar::Bool, Json::String(text)) => {
            return text.parse::<bool>().map(u64::from).map_err(|_| wrong());
        }
        (Scalar::Bool, _) => return value.as_bool().map(u64::from).ok_or_else(wrong),
        (_, Json::Number(text) | Json::String(text)) => text.as_str(),
        _ => return Err(wrong()),
    };
    let Some((low, high)) = scalar.range() else {
        let bits = match scalar {
            Scalar::Float => number::real::<f32>(text).map(|float| u64::from(float.to_bits())),
            _ => number::real::<f64>(text).map(f64::to_bits),
        };
        return bits.ok_or_else(|| mismatch(&format!("a number that a {} can hold", scalar.name()), value));
    };
    let integer = text.parse::<i128>().ok().or_else(|| number::integer(text));
    let integer = integer.filter(|integer| (low..=high).contains(integer)).ok_or_else(wrong)?;
    Ok(
        if matches!(scalar, Scalar::Sint32 | Scalar::Sint64) {
            integer << 1 ^ integer >> 127
        } else {
            integer
        } as u64,
    )
}

pub(super) fn to_bytes(value: &Json) -> Result<Vec<u8>, Fault> {
    let decode =
        |text| STANDARD_PAD_INDIFFERENT.decode(text).or_else(|_| URL_SAFE_PAD_INDIFFERENT.decode(text)).ok();
    value.as_str().and_then(decode).ok_or_else(|| mismatch("a string in base64", value))
}

pub(super) fn mismatch(expected: &str, found: &Json) -> Fault {
    Fault::new(match found {
        Json::Array(_) => format!("expected {expected}, found an array"),
        Json::Object(_) => format!("expected {expected}, found an object"),
        _ => format!("expected {expected}, found {:.60}", found.to_string()),
    })
}

/// Converts Rust's shortest spelling of a float.
fn float_to_json(text: String) -> Json {
    match text.as_str() {
        "NaN" => Json::String(text),
        "inf" => Json::from("Infinity"),
        "-inf" => Json::from("-Infinity"),
        _ => Json::Number(text),
    }
}

impl EnumType {
    pub(super) fn is_null_value(&self) -> bool {
        &*self.name == "google.protobuf.NullValue"
    }

    pub(super) fn to_json(&self, raw: Raw<'_>) -> Json {
        let number = raw.bits() as i32;
        match self.names.get(&number) {
            _ if self.is_null_value() => Json::Null,
            Some(name) => Json::from(name.as_str()),
            None => Json::from(number),
        }
    }

    pub(super) fn to_bits(&self, value: &Json) -> Result<u64, Fault> {
        match value.as_str().and_then(|name| self.numbers.get(name)) {
            Some(number) => Ok(i64::from(*number) as u64),
            None if value.is_null() && self.is_null_value() => Ok(0),
            None => to_bits(Scalar::Int32, value)
                .map_err(|_| mismatch(&format!("a value of {}", self.name), value)),
        }
    }
}
