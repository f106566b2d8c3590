//! Converts values to the type of their column, and says which types a column accepts.

use chronik_schema::columns::{ANY_DECIMAL, DAYS, MICROS, Value};
use jiff::fmt::temporal::Pieces;

use crate::cell::{Cell, DAY_MICROS, EPOCH};
use crate::columns::Primitive::{self, Binary, Boolean, Date, Decimal, Double, Float, Int, Long, Timestamp};

/// A double holds every integer up to this.
const EXACT_MAX: u64 = 1 << 53;
/// The number of significant decimal digits that is enough to tell all doubles apart.
const DOUBLE_DIGITS: u8 = 17;
const PRECISION_MAX: u8 = 38;

/// A value as a column holds it.
#[derive(Clone, Copy)]
pub(crate) enum Cast<'a> {
    Exact(Value<'a>),
    /// The value was rounded: the original has more digits than the column holds.
    Near(Value<'a>),
}

/// A number of up to 38 digits, with the least scale that holds it.
#[derive(Clone, Copy)]
struct Digits {
    unscaled: i128,
    scale: u8,
}

impl Digits {
    fn parse(number: &str) -> Option<Digits> {
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let fraction = fraction.trim_end_matches('0');
        let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
        let zeros = 10_i128.checked_pow(u32::try_from(-scale).unwrap_or(0))?;
        let unscaled = [whole, fraction].concat().parse::<i128>().ok()?.checked_mul(zeros)?;
        let digits = Digits { unscaled, scale: scale.max(0).try_into().ok()? };
        (digits.precision() <= PRECISION_MAX).then_some(digits)
    }

    fn precision(self) -> u8 {
        (self.unscaled.unsigned_abs().checked_ilog10().map_or(0, |log| log + 1) as u8).max(self.scale)
    }
}

/// Converts `cell` to the type `to`. Returns `None` if a column of that type cannot hold the value.
///
/// A [`Cell::Real`] is not checked: it comes from a schema, whose type has already passed [`fits`].
pub(crate) fn cast(cell: &Cell, to: Primitive) -> Option<Cast<'_>> {
    let integer = |value: i64, fits: bool| fits.then_some(Cast::Exact(Value::Integer(value)));
    match (cell, to) {
        (Cell::Boolean(value), Boolean) => integer((*value).into(), true),
        (Cell::Integer(value), Int | Long) => integer(*value, to == Long || i32::try_from(*value).is_ok()),
        (Cell::Real(value), Double | Float) => Some(Cast::Exact(Value::Real(*value))),
        (Cell::String(text), Primitive::String) => Some(Cast::Exact(Value::Bytes(text.as_bytes()))),
        (Cell::Binary(bytes), Binary) => Some(Cast::Exact(Value::Bytes(bytes))),
        (Cell::Date(days), Date) => integer(*days, DAYS.contains(days)),
        (&Cell::Timestamp { micros, is_utc }, _) => {
            integer(micros, to == Timestamp { is_utc } && MICROS.contains(&micros))
        }
        (Cell::String(text), Date | Timestamp { .. }) => cast_time(text, to),
        (Cell::Integer(value), _) => cast_number(&value.to_string(), to),
        (Cell::Number(text), _) => cast_number(text, to),
        _ => None,
    }
}

fn cast_number(text: &str, to: Primitive) -> Option<Cast<'static>> {
    let unscaled = |scale: u8| {
        let digits = Digits::parse(text)?;
        if chronik_types::planted!(KeepColumnScale) && digits.scale > scale {
            return Some(digits.unscaled / 10_i128.pow((digits.scale - scale).into()));
        }
        digits.unscaled.checked_mul(10_i128.pow(scale.checked_sub(digits.scale)?.into()))
    };
    Some(Cast::Exact(match to {
        Int => Value::Integer(i32::try_from(unscaled(0)?).ok()?.into()),
        Long => Value::Integer(unscaled(0)?.try_into().ok()?),
        Decimal { precision, scale } => Value::Decimal(
            unscaled(scale).filter(|value| value.unsigned_abs() < 10_u128.pow(precision.into()))?,
        ),
        Float | Double => {
            let real = text.parse::<f64>().ok().filter(|real| real.is_finite())?;
            let is_integer = !text.contains(['.', 'e', 'E']);
            // An integer may be an id, and must not be rounded.
            if is_integer && real.abs() >= EXACT_MAX as f64 && format!("{real:.0}") != text {
                return None;
            }
            let mantissa = text.split(['e', 'E']).next()?.trim_matches(['-', '0', '.']);
            let digits = mantissa.bytes().filter(u8::is_ascii_digit).count();
            let may_be_rounded =
                digits > DOUBLE_DIGITS.into() || real.abs() >= EXACT_MAX as f64 && digits > 15;
            if !is_integer && (may_be_rounded || (digits > 0 && !real.is_normal())) {
                return (to == Double).then_some(Cast::Near(Value::Real(real)));
            }
            if to == Float {
                let float = text.parse::<f32>().ok()?;
                let same = if is_integer { float.into() } else { float.to_string().parse::<f64>().ok()? };
                return (same.to_bits() == real.to_bits()).then_some(Cast::Exact(Value::Real(float.into())));
            }
            Value::Real(real)
        }
        _ => return None,
    }))
}

/// Parses a date or a timestamp. A time without a UTC offset names no instant, so it does not fit a `timestamptz`.
fn cast_time(text: &str, to: Primitive) -> Option<Cast<'static>> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset();
    let own = pieces.time().map_or(Date, |_| Timestamp { is_utc: offset.is_some() });
    let nanos = pieces.date().to_datetime(pieces.time().unwrap_or_default()).duration_since(EPOCH).as_nanos();
    let micros =
        nanos.div_euclid(1000) as i64 - offset.map_or(0, |offset| i64::from(offset.seconds())) * 1_000_000;
    let value = Value::Integer(if to == Date { micros / DAY_MICROS } else { micros });
    // A leap second is parsed as the second before it, an offset's seconds are rounded, and a zone's name is dropped.
    let clock = text.split_once(['T', 't', ' ']).map_or(String::new(), |(_, clock)| clock.replace(':', ""));
    let is_leap = clock.get(4..6) == Some("60");
    let has_odd_zone =
        text.contains('[') || clock.split_once(['+', '-']).is_some_and(|(_, zone)| zone.len() > 4);
    let is_exact = nanos % 1000 == 0 && !is_leap && !has_odd_zone;
    (own == to && MICROS.contains(&micros)).then_some(if is_exact {
        Cast::Exact(value)
    } else {
        Cast::Near(value)
    })
}

/// Whether Iceberg allows a column of the type `from` to be promoted to `to`, which needs no rewrite of its files.
pub(crate) fn promotes(from: Primitive, to: Primitive) -> bool {
    match (from, to) {
        (Decimal { precision, scale }, Decimal { precision: wider, scale: same }) => {
            scale == same && precision <= wider
        }
        _ => from == to || matches!((from, to), (Int, Long) | (Float, Double)),
    }
}

/// Whether a column of the type `column` accepts a schema's field of the type `field`. A single value that the column
/// cannot hold exactly is reported in its row.
pub(crate) fn fits(field: Primitive, column: Primitive, is_json: bool) -> bool {
    match (field, column) {
        _ if promotes(field, column) => true,
        (Int | Long, Double | Decimal { .. }) | (ANY_DECIMAL, Decimal { .. }) => true,
        (Decimal { precision, scale }, Decimal { precision: digits, scale: places }) => {
            scale <= places && precision - scale <= digits - places
        }
        // JSON has no decimals, dates or timestamps, and writes them as numbers and strings.
        (Double, Decimal { .. }) | (Primitive::String, Date | Timestamp { .. }) => is_json,
        _ => false,
    }
}
