//! Which types hold which values.

use std::borrow::Cow;

use chronik_schema::Json;
use chronik_schema::columns::{DAYS, MICROS, Value};
use jiff::fmt::temporal::Pieces;

use crate::cell::{Cell, DAY_MICROS, EPOCH};
use crate::columns::Primitive::{self, Binary, Boolean, Date, Decimal, Double, Float, Int, Long, Timestamp};
use crate::columns::{Column, Columns, Type};
use crate::rows::Rows;

/// A double holds every integer up to this.
pub(crate) const EXACT_MAX: u64 = 1 << 53;
/// The digits that tell all doubles apart.
const DOUBLE_DIGITS: u8 = 17;
const PRECISION_MAX: u8 = 38;

/// A value as a column holds it.
pub(crate) enum Cast<'a> {
    Exact(Value<'a>),
    /// The original has further digits, or is a number in quotes.
    Near(Value<'a>),
    Text(String),
}

/// A number of up to 38 digits, with the least scale that holds it.
#[derive(Clone, Copy)]
struct Digits {
    unscaled: i128,
    scale: u8,
}

impl Cast<'_> {
    pub(crate) fn value(&self) -> Value<'_> {
        match self {
            Cast::Exact(value) | Cast::Near(value) => *value,
            Cast::Text(text) => Value::Bytes(text.as_bytes()),
        }
    }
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

/// Returns the spelling of a number, also of one in quotes.
fn number(cell: &Cell) -> Option<Cow<'_, str>> {
    match cell {
        Cell::Integer(_) | Cell::Real(_) => Some(cell.text().into()),
        Cell::Number(text) => Some(text.into()),
        Cell::String(text) if matches!(Json::parse(text), Ok(Json::Number(_))) => Some(text.into()),
        _ => None,
    }
}

/// Returns `None` if a column of this type cannot hold the value.
pub(crate) fn cast(cell: &Cell, to: Primitive) -> Option<Cast<'_>> {
    let integer = |value: i64, fits: bool| fits.then_some(Cast::Exact(Value::Integer(value)));
    match (cell, to) {
        (Cell::Boolean(value), Boolean) => integer((*value).into(), true),
        (Cell::Integer(value), Int | Long) => integer(*value, to == Long || i32::try_from(*value).is_ok()),
        (Cell::Real(value), Double | Float) => {
            let fits =
                to == Double || value.is_nan() || f64::from(*value as f32).to_bits() == value.to_bits();
            fits.then_some(Cast::Exact(Value::Real(*value)))
        }
        (Cell::String(text), Primitive::String | Binary) => Some(Cast::Exact(Value::Bytes(text.as_bytes()))),
        (Cell::Binary(bytes), Primitive::String | Binary) => {
            (to == Binary || str::from_utf8(bytes).is_ok()).then_some(Cast::Exact(Value::Bytes(bytes)))
        }
        (_, Primitive::String) => Some(Cast::Text(cell.text())),
        (Cell::Date(days), Date) => integer(*days, DAYS.contains(days)),
        (Cell::Date(days), Timestamp { is_utc: false }) => {
            integer(days.checked_mul(DAY_MICROS)?, DAYS.contains(days))
        }
        (&Cell::Timestamp { micros, is_utc }, _) => {
            integer(micros, to == Timestamp { is_utc } && MICROS.contains(&micros))
        }
        (Cell::String(text), Date | Timestamp { .. }) => cast_time(text, to),
        _ => match cast_number(&number(cell)?, to)? {
            Cast::Exact(value) if matches!(cell, Cell::String(_)) => Some(Cast::Near(value)),
            other => Some(other),
        },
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
        Double => {
            let real = text.parse::<f64>().ok().filter(|real| real.is_finite())?;
            let mantissa = text.split(['e', 'E']).next()?.trim_matches(['-', '0', '.']);
            let digits = mantissa.bytes().filter(u8::is_ascii_digit).count();
            if !text.contains(['.', 'e', 'E']) {
                if real.abs() < EXACT_MAX as f64 {
                    return Some(Cast::Exact(Value::Real(real)));
                }
                // JavaScript prints a double in its shortest spelling, and so does a cast to another type. An integer
                // that is neither that nor the exact value may be an id, and must not be rounded.
                return match (format!("{real:.0}") == text, real.to_string() == text) {
                    (true, true) => Some(Cast::Exact(Value::Real(real))),
                    (false, false) => None,
                    _ => Some(Cast::Near(Value::Real(real))),
                };
            }
            if digits > DOUBLE_DIGITS.into() || (digits > 0 && !real.is_normal()) {
                return Some(Cast::Near(Value::Real(real)));
            }
            Value::Real(real)
        }
        _ => return None,
    }))
}

/// A time without an offset is no moment, so it does not fit a `timestamptz`.
fn cast_time(text: &str, to: Primitive) -> Option<Cast<'static>> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset();
    let own = pieces.time().map_or(Date, |_| Timestamp { is_utc: offset.is_some() });
    let nanos = pieces.date().to_datetime(pieces.time().unwrap_or_default()).duration_since(EPOCH).as_nanos();
    let micros =
        nanos.div_euclid(1000) as i64 - offset.map_or(0, |offset| i64::from(offset.seconds())) * 1_000_000;
    let value = Value::Integer(if to == Date { micros / DAY_MICROS } else { micros });
    (own == to && MICROS.contains(&micros)).then_some(if nanos % 1000 == 0 {
        Cast::Exact(value)
    } else {
        Cast::Near(value)
    })
}

/// Whether Iceberg reads the files of a column of the type `from` as `to`.
pub(crate) fn promotes(from: Primitive, to: Primitive) -> bool {
    match (from, to) {
        (Decimal { precision, scale }, Decimal { precision: wider, scale: same }) => {
            scale == same && precision <= wider
        }
        _ => from == to || matches!((from, to), (Int, Long) | (Float, Double)),
    }
}

/// Returns a type for the values of a column and those of `other`. `is_large` is that of the column's notes.
pub(crate) fn common(own: Primitive, is_large: bool, other: Primitive) -> Option<Primitive> {
    let places = |primitive| match primitive {
        Int => Some((10, 0)),
        Long => Some((19, 0)),
        Decimal { precision, scale } => Some((precision - scale, scale)),
        _ => None,
    };
    match (own, other) {
        _ if promotes(other, own) => Some(own),
        _ if promotes(own, other) => Some(other),
        (Int | Long, Float | Double) if !is_large => Some(Double),
        (Float, Int | Long | Decimal { .. }) => Some(Double),
        (Date, Timestamp { is_utc: false }) => Some(other),
        _ if chronik_types::planted!(KeepColumnScale) => None,
        _ => {
            let (one, other) = places(own).zip(places(other))?;
            let scale = one.1.max(other.1);
            let precision = one.0.max(other.0) + scale;
            (precision <= PRECISION_MAX).then_some(Decimal { precision, scale })
        }
    }
}

/// Returns the types for a number: the one that readers of JSON would take, and an exact one.
pub(crate) fn types_for(cell: &Cell) -> impl Iterator<Item = Primitive> {
    let exact = number(cell).and_then(|text| Digits::parse(&text));
    let is_whole = exact.is_some_and(|digits| digits.scale == 0);
    let exact = exact.map(|digits| Decimal { precision: digits.precision().max(1), scale: digits.scale });
    let all = [is_whole.then_some(Long), exact.filter(|_| is_whole), Some(Double), exact];
    all.into_iter().flatten().filter(|ty| cast(cell, *ty).is_some())
}

impl Rows {
    /// Casts the values that were added before their columns got another type.
    pub fn settle(&mut self, columns: &Columns) {
        for column in columns.all() {
            let Column { id, ty: Type::Primitive(to), former, .. } = column else { continue };
            if former.iter().all(|(id, _)| self.buffer(*id).parents.is_empty()) {
                continue;
            }
            let all = former.iter().copied().chain([(*id, *to)]);
            let buffers: Vec<_> = all.map(|(id, from)| (std::mem::take(self.buffer_mut(id)), from)).collect();
            for (buffer, from) in buffers {
                for (at, parent) in buffer.parents.iter().enumerate() {
                    let cell = buffer.cell(from, at);
                    self.push_at(
                        *id,
                        *parent,
                        Some(cast(&cell, *to).expect("the new type holds every value").value()),
                    );
                }
            }
        }
    }
}
