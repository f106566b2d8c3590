//! Compares the values of a row with the JSON of its record. It shares no cast with the converter.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_schema::json::{Members, Nesting};
use chronik_schema::{Format, Json};
use jiff::fmt::temporal::Pieces;

use crate::cell::{Cell, DAY_MICROS, EPOCH};
use crate::columns::Column;
use crate::exclude::Excluded;

/// How one row is compared.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub(super) format: Format,
    /// Whether the row says that some of its values are missing.
    pub(super) has_error: bool,
    /// What surrounds the values that are compared.
    pub(super) nesting: Nesting,
}

/// Returns a number's sign, its significant digits, and the exponent of the last.
pub(super) fn exact(text: &str) -> Option<(bool, String, i64)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let places = mantissa.find('.').map_or(0, |point| mantissa.len() - point - 1);
    let all = mantissa.trim_start_matches('-').replacen('.', "", 1);
    let zeros = all.len() - all.trim_end_matches('0').len();
    let exponent = i64::from(exponent.parse::<i32>().ok()?) + zeros as i64 - places as i64;
    match all.trim_matches('0') {
        _ if all.is_empty() || !all.bytes().all(|digit| digit.is_ascii_digit()) => None,
        "" => Some(Default::default()),
        digits => Some((text.starts_with('-'), digits.to_owned(), exponent)),
    }
}

/// Returns a date or a time in nanoseconds since 1970.
fn nanos(text: &str) -> Option<i128> {
    let pieces = Pieces::parse(text).ok()?;
    let local = EPOCH.duration_until(pieces.date().to_datetime(pieces.time().unwrap_or_default()));
    Some(
        local.as_nanos()
            - pieces.to_numeric_offset().map_or(0, |offset| i128::from(offset.seconds()) * 1_000_000_000),
    )
}

/// Returns `[-][HH:MM:]SS[.FRACTION]` in nanoseconds.
fn duration(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = whole.trim_start_matches('-').splitn(3, ':');
    let seconds = parts.try_fold(0, |sum, part| Some(sum * 60 + i128::from(part.parse::<u64>().ok()?)))?;
    let nanos = seconds * 1_000_000_000 + i128::from(format!("{fraction:0<9}").parse::<u32>().ok()?);
    Some(if text.starts_with('-') { -nanos } else { nanos })
}

#[expect(clippy::float_cmp, reason = "a table has exactly the record's value")]
fn is_real(found: f64, wanted: Option<f64>) -> bool {
    wanted.is_some_and(|wanted| wanted == found || (wanted.is_nan() && found.is_nan()))
}

fn is_scalar(found: &Cell, wanted: &Json) -> bool {
    let text = match wanted {
        Json::Number(text) | Json::String(text) => text,
        Json::Bool(wanted) => return found.text() == wanted.to_string(),
        _ => return false,
    };
    let is_float = |real| text.contains(['.', 'e']) && is_real(real, text.parse::<f32>().ok().map(f64::from));
    let is_number =
        |own: &str| exact(own).is_some_and(|own| Some(own) == exact(text)) || own.parse().is_ok_and(is_float);
    let is_bytes = |bytes: &[u8]| {
        bytes == text.as_bytes()
            || text.chars().eq(bytes.iter().copied().map(char::from))
            || STANDARD.decode(text).is_ok_and(|wanted| wanted == bytes)
    };
    let is_time_of_day = |own: i128| match wanted.as_i64() {
        Some(count) => [1, 1000, 1_000_000].iter().any(|unit| i128::from(count) * unit == own),
        None => duration(text) == Some(own),
    };
    match found {
        Cell::Integer(own) => {
            text.parse() == Ok(*own) || is_number(&own.to_string()) || nanos(text) == Some((*own).into())
        }
        Cell::Real(own) => is_real(*own, text.parse().ok()) || is_float(*own),
        Cell::Number(own) => own == text || is_number(own),
        Cell::Binary(bytes) => is_bytes(bytes),
        Cell::Date(days) => nanos(text) == Some(i128::from(*days) * i128::from(DAY_MICROS) * 1000),
        Cell::Timestamp { micros, .. } => {
            nanos(text).is_some_and(|nanos| nanos.div_euclid(1000) == i128::from(*micros))
        }
        Cell::String(own) => {
            is_bytes(own.as_bytes())
                || (matches!(wanted, Json::Number(_)) && is_number(own))
                || nanos(own).is_some_and(|own| Some(own) == nanos(text))
                || (own.contains(':') && duration(own).is_some_and(is_time_of_day))
        }
        _ => false,
    }
}

impl Rules {
    fn deeper(self) -> Rules {
        Rules { nesting: self.nesting.deeper(), ..self }
    }

    /// Parses a string, and returns the rules for what it holds.
    fn parse(self, text: &str) -> Option<(Json, Rules)> {
        let (json, nesting) = self.nesting.parse(text).ok()??;
        let format = if self.format == Format::Avro { Format::Json } else { self.format };
        Some((json, Rules { format, nesting, ..self }))
    }

    /// Returns the first field that differs.
    pub(super) fn difference<'a>(
        self,
        (columns, found): (&[Column], &'a [(String, Cell)]),
        wanted: &'a Members,
        excluded: &Excluded,
    ) -> Option<&'a str> {
        let mut is_matched = vec![false; found.len()];
        for (name, member) in wanted {
            let Some(inner) = excluded.within(name, false) else { continue };
            let has_name = |column: &&Column| {
                column.sources.contains(name)
                    && (column.source() == name || !wanted.contains_key(column.source()))
            };
            let position = |name: &str| found.iter().position(|(own, _)| own == name);
            let in_column = columns
                .iter()
                .filter(has_name)
                .find_map(|column| Some((position(column.source())?, column.children())));
            let (at, parts) = in_column.or_else(|| Some((position(name)?, &[]))).unzip();
            if !self.deeper().is_same(
                (parts.unwrap_or_default(), at.map_or(&Cell::Null, |at| &found[at].1)),
                member,
                &inner,
            ) {
                return Some(name);
            }
            if let Some(at) = at {
                is_matched[at] = true;
            }
        }
        let mut others =
            found.iter().zip(is_matched).filter(|(_, is_matched)| !is_matched).map(|(field, _)| field);
        others.find(|(_, cell)| !self.is_absent(cell)).map(|(name, _)| name.as_str())
    }

    /// Protobuf's JSON leaves out defaults. That of an enum is a name.
    fn is_absent(self, found: &Cell) -> bool {
        let is_default = || match found {
            Cell::String(name) => name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_'),
            Cell::Binary(bytes) => bytes.is_empty(),
            other => ["false", "[]", "{}", ""].contains(&other.text().trim_matches(['0', '.'])),
        };
        *found == Cell::Null || (self.format == Format::Protobuf && is_default())
    }

    /// `parts` are the children of the value's column, as far as it has one.
    pub(super) fn is_same(self, found: (&[Column], &Cell), wanted: &Json, excluded: &Excluded) -> bool {
        // Avro's JSON names the branch of a union where that is in doubt. No branch is a union itself.
        let labelled = wanted.as_object().filter(|members| self.format == Format::Avro && members.len() == 1);
        self.is_same_value(found, wanted, excluded)
            || labelled.is_some_and(|members| self.is_same_value(found, &members[0], excluded))
    }

    fn is_same_value(self, (parts, found): (&[Column], &Cell), wanted: &Json, excluded: &Excluded) -> bool {
        let inner = parts.last().map_or(&[][..], Column::children);
        match (found, wanted) {
            (Cell::Null, _) => wanted.is_null() || self.has_error,
            (_, Json::Null) => self.is_absent(found),
            (Cell::Branch(branch), _) => {
                let own =
                    parts.iter().find(|part| part.source() == branch.0).map_or(&[][..], Column::children);
                self.is_same((own, &branch.1), wanted, &excluded.within(&branch.0, true).unwrap_or_default())
            }
            (Cell::Struct(fields), Json::Object(members)) => {
                self.difference((parts, fields), members, excluded).is_none()
            }
            (Cell::Struct(_), Json::String(text)) if self.format == Format::Protobuf => {
                is_well_known(found, text)
            }
            (Cell::Struct(fields), _) => fields.is_empty() && self.has_error,
            (Cell::Boolean(true), Json::Object(members)) => members.values().all(Json::is_null),
            (Cell::Binary(_), Json::Object(_)) => found.to_json() == *wanted,
            (Cell::List(items), Json::Array(others)) => {
                items.len() == others.len()
                    && items
                        .iter()
                        .zip(others)
                        .all(|(item, other)| self.deeper().is_same((inner, item), other, excluded))
            }
            (Cell::Map(entries), Json::Object(members)) => {
                let is_entry = |(key, value): &(Cell, Cell)| {
                    let both = members.get(&key.text()).zip(excluded.within(&key.text(), false));
                    both.is_some_and(|(member, excluded)| {
                        self.deeper().is_same((inner, value), member, &excluded)
                    })
                };
                entries.len() == members.keys().filter(|key| excluded.within(key, false).is_some()).count()
                    && entries.iter().all(is_entry)
            }
            (Cell::String(text), Json::Object(_) | Json::Array(_)) if text.starts_with(['{', '[']) => {
                Json::parse(text).is_ok_and(|own| own == *wanted)
                    || self
                        .parse(text)
                        .is_some_and(|(own, rules)| rules.is_same((&[], &own.into()), wanted, excluded))
            }
            (Cell::String(own), Json::String(text))
                if !excluded.is_empty() && own.starts_with(['{', '[']) =>
            {
                is_scalar(found, wanted)
                    || self.parse(own).zip(self.parse(text)).is_some_and(|((own, _), (wanted, rules))| {
                        rules.is_same((&[], &own.into()), &wanted, excluded)
                    })
            }
            _ => is_scalar(found, wanted),
        }
    }
}

/// Compares the struct of a `Duration` or a `FieldMask` with its text.
fn is_well_known(found: &Cell, text: &str) -> bool {
    let letters = |text: &str| text.to_lowercase().replace(['_', '"', '[', ']'], "");
    match ["seconds", "nanos", "paths"].map(|name| found.get(name)) {
        [Some(&Cell::Integer(seconds)), Some(&Cell::Integer(nanos)), _] => {
            duration(text.trim_end_matches('s'))
                == Some(i128::from(seconds) * 1_000_000_000 + i128::from(nanos))
        }
        [.., paths] => paths.is_some_and(|paths| letters(&paths.text()) == letters(text)),
    }
}
