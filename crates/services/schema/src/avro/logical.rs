//! Logical types as people write them: `12.34`, `"2027-01-07"`, `"2027-01-07T12:00:00.000Z"`.
//!
//! It covers Avro's logical types, and those that Debezium declares only in `connect.name`. The readable (*shown*) form
//! cannot be mistaken for the *stored* value in Avro's JSON encoding, so the encoder accepts both. Fractional seconds
//! keep their trailing zeros, so that sorting a field's values as text sorts them by time.

use std::fmt;

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};

use super::types::{Kind, Type};
use super::{decode, encode};
use crate::number::Decimal;
use crate::{Json, time};

/// The most digits of a decimal, before and after its point. The work of a conversion grows with their square.
const DIGITS_MAX: usize = 160;
const DECIMAL_BYTES_MAX: usize = 64;
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
const SECOND_NS: i128 = 1_000_000_000;
const DAY_NS: i128 = 86_400 * SECOND_NS;
/// The lengths of the groups of a UUID's digits.
const UUID_GROUPS: [usize; 5] = [8, 4, 4, 4, 12];

#[derive(Clone, Copy, Debug)]
pub(super) enum Logical {
    /// A decimal. `size` is its length in bytes if the underlying type is `fixed`.
    Decimal {
        precision: usize,
        scale: usize,
        size: Option<usize>,
    },
    /// Debezium's record of a scale and an unscaled value.
    VariableDecimal,
    /// A UUID in 16 bytes. A UUID in a string needs no conversion.
    Uuid,
    Date,
    /// A time, counted in fractions of a second with `digits` decimal places.
    Clock {
        clock: Clock,
        digits: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clock {
    TimeOfDay,
    /// A date and a time without a zone.
    Local,
    Utc,
}

impl Logical {
    /// Returns the logical type that `ty` declares, if it is known and valid for the underlying type.
    pub(super) fn of(ty: &Type) -> Option<Logical> {
        let name =
            ty.properties.get("logicalType").or_else(|| ty.properties.get("connect.name"))?.as_str()?;
        let number = |name: &str| usize::try_from(ty.properties.get(name)?.as_i64()?).ok();
        let decimal = |size| {
            let precision = number("precision").unwrap_or(DIGITS_MAX);
            Logical::Decimal { precision, scale: number("scale").unwrap_or(0), size }
        };
        let clock = |clock, digits| Logical::Clock { clock, digits };
        Some(match (name.strip_prefix("io.debezium.").unwrap_or(name), &ty.kind) {
            // The specification says to ignore a decimal with an invalid scale. Guessing one could be wrong by powers
            // of ten.
            ("decimal", _) if ty.properties.get("scale").is_some() && number("scale").is_none() => {
                return None;
            }
            ("decimal", Kind::Bytes) => decimal(None),
            ("decimal", Kind::Fixed(size @ ..=DECIMAL_BYTES_MAX)) => decimal(Some(*size)),
            ("data.VariableScaleDecimal", Kind::Record(record)) if record.fields.len() == 2 => {
                Logical::VariableDecimal
            }
            ("uuid", Kind::Fixed(16)) => Logical::Uuid,
            ("date" | "time.Date", Kind::Int) => Logical::Date,
            ("time-millis" | "time.Time", Kind::Int) => clock(Clock::TimeOfDay, 3),
            ("time-micros" | "time.MicroTime", Kind::Long) => clock(Clock::TimeOfDay, 6),
            ("time.NanoTime", Kind::Long) => clock(Clock::TimeOfDay, 9),
            ("local-timestamp-millis" | "time.Timestamp", Kind::Long) => clock(Clock::Local, 3),
            ("local-timestamp-micros" | "time.MicroTimestamp", Kind::Long) => clock(Clock::Local, 6),
            ("local-timestamp-nanos" | "time.NanoTimestamp", Kind::Long) => clock(Clock::Local, 9),
            ("timestamp-millis", Kind::Long) => clock(Clock::Utc, 3),
            ("timestamp-micros", Kind::Long) => clock(Clock::Utc, 6),
            ("timestamp-nanos", Kind::Long) => clock(Clock::Utc, 9),
            _ => return None,
        })
    }

    /// Returns the logical type of `ty`, if `value` looks like its shown form: a number for a decimal, a string for a
    /// date or a time, and five groups of characters for a UUID.
    pub(super) fn shown_like(ty: &Type, value: &Json) -> Option<Logical> {
        Logical::of(ty).filter(|logical| match logical {
            Logical::Decimal { .. } => matches!(value, Json::Number(_)),
            Logical::VariableDecimal => {
                matches!(value, Json::Number(_)) || value.as_str().and_then(Decimal::parse).is_some()
            }
            Logical::Uuid => value.as_str().is_some_and(|text| text.split('-').map(str::len).eq(UUID_GROUPS)),
            Logical::Date | Logical::Clock { .. } => matches!(value, Json::String(_)),
        })
    }

    /// Converts a value from Avro's JSON encoding; `None` if it is out of range.
    pub(super) fn show(self, stored: &Json) -> Option<Json> {
        let bytes = |stored: &Json| encode::latin1(stored.as_str()?);
        let after_epoch = |unit_ns: i128| {
            let nanos = i128::from(stored.as_i64()?) * unit_ns;
            let seconds = i64::try_from(nanos / SECOND_NS).ok()?;
            EPOCH.checked_add(SignedDuration::new(seconds, (nanos % SECOND_NS) as i32)).ok()
        };
        Some(match self {
            Logical::Decimal { scale, .. } => decimal(bytes(stored)?, scale)?,
            Logical::VariableDecimal => {
                decimal(bytes(stored.get("value")?)?, stored.get("scale")?.as_i64()?.try_into().ok()?)?
            }
            Logical::Uuid => {
                let mut text = format!("{:032x}", u128::from_be_bytes(bytes(stored)?.try_into().ok()?));
                for at in [20, 16, 12, 8] {
                    text.insert(at, '-');
                }
                text.into()
            }
            Logical::Date => after_epoch(DAY_NS)?.date().to_string().into(),
            Logical::Clock { clock, digits } => {
                let moment = after_epoch(unit_ns(digits))?;
                Json::from(match clock {
                    Clock::TimeOfDay if moment.date() != EPOCH.date() => return None,
                    Clock::TimeOfDay => format!("{:.digits$}", moment.time()),
                    Clock::Local => format!("{moment:.digits$}"),
                    Clock::Utc => format!("{moment:.digits$}Z"),
                })
            }
        })
    }

    /// Converts a shown value to Avro's JSON encoding; `None` if it is malformed, or would have to be rounded.
    pub(super) fn store(self, shown: &Json) -> Option<Json> {
        let (Json::Number(text) | Json::String(text)) = shown else { return None };
        let since_epoch = |text: &str| Some(time::local(text)?.duration_since(EPOCH).as_nanos());
        let in_units = |nanos: i128, unit_ns: i128| {
            if nanos % unit_ns == 0 { i64::try_from(nanos / unit_ns).ok().map(Json::from) } else { None }
        };
        match self {
            Logical::Decimal { precision, scale, size } => unscaled(text, precision, scale, size),
            Logical::VariableDecimal => {
                let scale = crate::number::places(text);
                let value = unscaled(text, DIGITS_MAX, scale, None)?;
                Some(Json::object([("scale", Json::from(scale as i64)), ("value", value)]))
            }
            Logical::Uuid if text.starts_with('+') => None,
            Logical::Uuid => {
                Some(decode::latin1(&u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes()))
            }
            Logical::Date => in_units(since_epoch(text)?, DAY_NS),
            Logical::Clock { clock, digits } => {
                let nanos = match (clock, text.strip_suffix('Z')) {
                    // Digits alone may be a count of units in quotes.
                    (Clock::TimeOfDay, _) if !text.contains(':') => return None,
                    (Clock::TimeOfDay, _) => since_epoch(&format!("1970-01-01T{text}"))?,
                    (Clock::Local, _) => since_epoch(text)?,
                    // Parse UTC times as a `DateTime`, since jiff's `Timestamp` ends before 9999-12-31, which often
                    // means "never".
                    (Clock::Utc, Some(utc)) => since_epoch(utc)?,
                    (Clock::Utc, None) => time::instant(text)?.as_nanosecond(),
                };
                in_units(nanos, unit_ns(digits))
            }
        }
    }
}

/// Describes the expected form of a value, for error messages.
impl fmt::Display for Logical {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Logical::Decimal { precision, scale, .. } => {
                write!(out, "a decimal of at most {precision} digits, {scale} of them after the point")
            }
            Logical::VariableDecimal => out.write_str("a decimal such as 12.34"),
            Logical::Uuid => out.write_str("a UUID"),
            Logical::Date => out.write_str("a date such as 2027-01-07"),
            Logical::Clock { clock, digits } => {
                let date = if clock == Clock::TimeOfDay { "" } else { "2027-01-07T" };
                let zone = if clock == Clock::Utc { "Z" } else { "" };
                write!(out, "a time such as {date}12:30:00.{}{zone}", "0".repeat(digits))
            }
        }
    }
}

fn unit_ns(digits: usize) -> i128 {
    SECOND_NS / 10_i128.pow(digits as u32)
}

/// Negates a big-endian number in two's complement.
fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// Converts an unsigned number between two bases of at most 256. Digits are big-endian, and 0 has none.
fn rebase(digits: impl Iterator<Item = u8>, from: u32, to: u32) -> Vec<u8> {
    let mut converted: Vec<u8> = Vec::new();
    for digit in digits {
        let mut carry = u32::from(digit);
        for place in &mut converted {
            carry += u32::from(*place) * from;
            *place = (carry % to) as u8;
            carry /= to;
        }
        while carry > 0 {
            converted.push((carry % to) as u8);
            carry /= to;
        }
    }
    converted.reverse();
    converted
}

/// Returns the number whose unscaled value is `bytes`, in two's complement.
pub fn decimal(mut bytes: Vec<u8>, scale: usize) -> Option<Json> {
    if bytes.len() > DECIMAL_BYTES_MAX || scale > DIGITS_MAX {
        return None;
    }
    let is_negative = *bytes.first()? >= 0x80;
    if is_negative {
        negate(&mut bytes);
    }
    let digits = rebase(bytes.into_iter(), 256, 10);
    let mut text = String::from(if is_negative { "-" } else { "" });
    text.extend(std::iter::repeat_n('0', (scale + 1).saturating_sub(digits.len())));
    text.extend(digits.into_iter().map(|digit| char::from(b'0' + digit)));
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(Json::Number(text))
}

/// Returns whether `bytes` are an unscaled value of at most `precision` digits. Too many bytes to convert pass if the
/// precision is about as large.
pub(super) fn fits_precision(mut bytes: Vec<u8>, precision: usize) -> bool {
    let Some(&first) = bytes.first() else { return false };
    if bytes.len() > DECIMAL_BYTES_MAX {
        return precision >= 2 * bytes.len();
    }
    if first >= 0x80 {
        negate(&mut bytes);
    }
    rebase(bytes.into_iter(), 256, 10).len() <= precision
}

/// Returns the unscaled value of a number: in `size` bytes, or else in as few as possible.
fn unscaled(text: &str, precision: usize, scale: usize, size: Option<usize>) -> Option<Json> {
    if scale > DIGITS_MAX {
        return None;
    }
    let number = Decimal::parse(text)?;
    let digits = number.unscaled(precision.min(DIGITS_MAX), scale)?;
    let mut bytes = vec![0; size.unwrap_or(0) + 1];
    bytes.extend(rebase(digits.bytes().map(|digit| digit - b'0'), 10, 256));
    if number.is_negative() {
        negate(&mut bytes);
    }
    let repeats_sign = |pair: &&[u8]| matches!(pair, [0, 0..=0x7f] | [0xff, 0x80..=0xff]);
    let shortest = bytes.len() - bytes.windows(2).take_while(repeats_sign).count();
    let length = Some(size.unwrap_or(shortest)).filter(|length| *length >= shortest)?;
    Some(decode::latin1(&bytes[bytes.len() - length..]))
}
