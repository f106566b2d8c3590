//! Strings for the logical types that pack a number into bytes.
//!
//! In Avro's JSON encoding, each character of such a string is one byte, so `"12"` is the unscaled value 12594. A
//! person means twelve. A string that looks like text is therefore never stored as bytes: it is read as a number if its
//! bytes are no decimal of the type, and refused otherwise.
//!
//! The decoder never prints such a string. It puts a zero byte in front, which keeps the value for every reader of
//! Avro, and the encoder takes that byte away again. A `fixed` has no room for the byte, and is printed as a number.

use super::binary::{Fault, Input};
use super::encode::latin1;
use super::logical::{Logical, fits_precision};
use super::name::clip;
use super::types::{Kind, Type};
use crate::{Json, Notation};

/// Returns what is stored for a string, or `None` if that is the string itself. `expected` is the notation that the
/// sender is likely to use.
pub(super) fn read(ty: &Type, text: &str, expected: Notation) -> Result<Option<Json>, Fault> {
    let Some(logical @ Logical::Decimal { precision, size, .. }) = Logical::of(ty) else {
        return check_opaque(ty, text).map(|()| None);
    };
    let is_decimal = latin1(text)
        .is_some_and(|bytes| size.is_none_or(|size| size == bytes.len()) && fits_precision(bytes, precision));
    // Programs that write Avro's JSON encoding print letters for many small values, and those must keep working.
    let is_text = if expected == Notation::Plain { looks_like_text(text) } else { looks_like_number(text) };
    match (is_decimal, is_text) {
        (true, true) => Err(Fault::new(format!(
            "{:?} may be text, or a decimal's bytes in Avro's JSON encoding: write the decimal as a number, \
             without quotes",
            clip(text)
        ))),
        (true, false) => {
            let unmarked = text.strip_prefix('\0').filter(|rest| size.is_none() && needs_mark(rest));
            Ok(unmarked.map(Json::from))
        }
        (false, _) => {
            let misfit = || Fault::new(format!("expected {logical}, found {:?}", clip(text)));
            logical.store(&Json::from(text)).map(Some).ok_or_else(misfit)
        }
    }
}

/// Returns the form in which a stored value is printed, so that [`read`] cannot take it for text.
pub(super) fn printed(logical: Logical, stored: Json) -> Json {
    match (logical, stored.as_str()) {
        (Logical::Decimal { size: None, .. }, Some(text)) if needs_mark(text) => format!("\0{text}").into(),
        (Logical::Decimal { .. }, Some(text)) if looks_like_text(text) => {
            logical.show(&stored).unwrap_or(stored)
        }
        _ => stored,
    }
}

/// Refuses text for the logical types that have no readable form.
fn check_opaque(ty: &Type, text: &str) -> Result<(), Fault> {
    let is_big_decimal = |bytes: Vec<u8>| {
        let mut input = Input(&bytes);
        input.bytes().is_ok() && input.int().is_ok() && input.end().is_ok()
    };
    let layout = match (ty.properties.get("logicalType").and_then(Json::as_str), &ty.kind) {
        (Some("big-decimal"), Kind::Bytes) if !latin1(text).is_some_and(is_big_decimal) => {
            "a big-decimal (its unscaled value with a length, then its scale)"
        }
        (Some("duration"), Kind::Fixed(12)) if looks_like_text(text) => {
            "a duration (months, days and milliseconds, little-endian)"
        }
        _ => return Ok(()),
    };
    Err(Fault::new(format!("expected the bytes of {layout}, one character each, found {:?}", clip(text))))
}

/// Zero bytes that were stored are skipped, so that they survive a round trip.
fn needs_mark(text: &str) -> bool {
    looks_like_text(text.trim_start_matches('\0'))
}

fn looks_like_text(text: &str) -> bool {
    let is_printable = !text.is_empty() && text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    is_printable || looks_like_number(&text.replace(['£', '¥', '¢', '\u{a0}'], ""))
}

/// Returns whether a person would see a number in `text`, in the spelling of any country.
fn looks_like_number(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_digit() || b"+-.,eE_'$% \t\r\n".contains(&byte);
    text.bytes().all(is_part) && text.bytes().any(|byte| byte.is_ascii_digit())
}
