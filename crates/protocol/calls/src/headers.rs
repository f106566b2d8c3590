//! The record headers for a *schedule*, a topic whose records are delivered to a target topic at a later time. They
//! specify when a record is due, or which record it cancels.
//!
//! All values are text. None of these headers reaches the target.

use std::fmt;

use chronik_types::Millis;
use jiff::{Span, SpanRelativeTo, Timestamp};

/// When the record is due: milliseconds since 1970, or RFC 3339 such as `2026-03-01T12:00:00Z`.
pub const AT: &str = "deliver-at";
/// How long after its append the record is due, such as `5m`, `1h30m` or `PT5M`.
pub const AFTER: &str = "deliver-after";
/// An id for the record. Together with a due time, the record replaces the pending one with this id in its partition.
/// Without a due time, it only cancels that record.
pub const ID: &str = "deliver-id";
/// Cancels the pending record at this [`Position`] in the partition.
pub const CANCEL: &str = "deliver-cancel";
/// Delivers the pending record at this [`Position`] in the partition at once.
pub const NOW: &str = "deliver-now";
/// Marks the records in which a schedule's leader keeps its state. No producer may set it.
pub const STATE: &str = "chronik-schedule";

/// The longest value of [`ID`], in bytes.
pub const ID_BYTES_MAX: usize = 1024;

/// The lowest valid [`AT`] in milliseconds, a date in 1973. A lower number was most likely meant as seconds, and is
/// refused. Read as seconds, this value is beyond the year 5000.
const MILLISECONDS_MIN: i64 = 100_000_000_000;

/// A record's place in the order of delivery. It is written `OFFSET@DUE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub due_ms: i64,
    pub offset: i64,
}

/// What a record in a schedule asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    Deliver { due: Millis, id: Option<&'a [u8]> },
    CancelId(&'a [u8]),
    Cancel(Position),
    DeliverNow(Position),
}

impl fmt::Display for Position {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}@{}", self.offset, self.due_ms)
    }
}

/// Whether a header is addressed to the schedule, and not to the target's consumers.
pub fn is_for_schedule(name: &[u8]) -> bool {
    [AT, AFTER, ID, CANCEL, NOW].iter().any(|known| known.as_bytes() == name)
}

/// Returns the header that `name` is a misspelling of: in another case, or with another separator or none.
fn misspelt_header(name: &[u8]) -> Option<&'static str> {
    fn letters(name: &[u8]) -> impl Iterator<Item = u8> {
        name.iter().filter(|byte| byte.is_ascii_alphanumeric()).map(u8::to_ascii_lowercase)
    }
    [AT, AFTER, ID, CANCEL, NOW].into_iter().find(|known| letters(known.as_bytes()).eq(letters(name)))
}

/// Reads the headers of a record that was appended at `appended`.
///
/// # Errors
/// The record cannot be in a schedule. The message gives the reason, and calls the record "it".
pub fn read<'a>(
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    appended: Millis,
) -> Result<Request<'a>, String> {
    const NAMES: [&str; 6] = [AT, AFTER, ID, CANCEL, NOW, STATE];
    let mut values = [None; NAMES.len()];
    let mut may_mean_a_time = false;
    for (name, value) in headers {
        let Some(at) = NAMES.iter().position(|known| known.as_bytes() == name) else {
            if let Some(known) = misspelt_header(name) {
                return Err(format!("its header {known} is misspelt"));
            }
            may_mean_a_time |= [b"deliv", b"delay"]
                .iter()
                .any(|stem| name.first_chunk::<5>().is_some_and(|start| start.eq_ignore_ascii_case(*stem)));
            continue;
        };
        if values[at].replace(value.unwrap_or_default()).is_some() {
            return Err(format!("it has the header {} twice", NAMES[at]));
        }
    }
    if values[2].is_some_and(|id| id.is_empty() || id.len() > ID_BYTES_MAX) {
        return Err(format!("its header {ID} must have 1 to {ID_BYTES_MAX} bytes"));
    }
    match values {
        [.., Some(_)] => Err(format!("only the broker writes the header {STATE}")),
        [Some(at), None, id, None, None, _] => {
            let forms = "milliseconds since 1970, or a time such as 2026-03-01T12:00:00Z";
            Ok(Request::Deliver { due: parse(AT, at, forms, time)?, id })
        }
        [None, Some(after), id, None, None, _] => {
            let delay_ms =
                parse(AFTER, after, "a number with a unit, such as 500ms, 30s, 1h30m or 7d", delay_ms)?;
            Ok(Request::Deliver { due: Millis(appended.0.saturating_add(delay_ms)), id })
        }
        [None, None, Some(_), None, None, _] if may_mean_a_time => Err(format!(
            "it would cancel the pending record with its id, but has a header that looks like {AT} or {AFTER}"
        )),
        [None, None, Some(id), None, None, _] => Ok(Request::CancelId(id)),
        [None, None, None, Some(at), None, _] => {
            parse(CANCEL, at, "OFFSET@DUE", position).map(Request::Cancel)
        }
        [None, None, None, None, Some(at), _] => {
            parse(NOW, at, "OFFSET@DUE", position).map(Request::DeliverNow)
        }
        [None, None, None, None, None, _] => Err(format!("it needs the header {AT} or {AFTER}")),
        _ => {
            let set: Vec<_> =
                NAMES.iter().zip(values).filter_map(|(name, value)| value.map(|_| *name)).collect();
            Err(format!("its headers {} exclude each other", set.join(" and ")))
        }
    }
}

fn parse<T>(name: &str, value: &[u8], forms: &str, read: fn(&str) -> Option<T>) -> Result<T, String> {
    str::from_utf8(value).ok().and_then(|text| read(text.trim())).ok_or_else(|| {
        let shown = value[..value.len().min(64)].escape_ascii();
        format!("its header {name} is '{shown}', but must be text with {forms}")
    })
}

fn time(text: &str) -> Option<Millis> {
    if let Ok(ms) = text.parse() {
        return (ms >= MILLISECONDS_MIN).then_some(Millis(ms));
    }
    round_up(text.parse::<Timestamp>().ok()?.as_nanosecond()).map(Millis)
}

fn delay_ms(text: &str) -> Option<i64> {
    let delay = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    round_up(delay.as_nanos())
}

/// Converts nanoseconds to milliseconds, rounding up so that no record is delivered early. Returns `None` if they are
/// negative or too many.
fn round_up(nanoseconds: i128) -> Option<i64> {
    u128::try_from(nanoseconds).ok()?.div_ceil(1_000_000).try_into().ok()
}

fn position(text: &str) -> Option<Position> {
    let (offset, due_ms) = text.split_once('@')?;
    Some(Position { due_ms: due_ms.parse().ok()?, offset: offset.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of<'a>(headers: &'a [(&str, &str)]) -> Result<Request<'a>, String> {
        read(headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))), Millis(1000))
    }

    #[test]
    fn a_time_is_read_in_each_form_and_never_rounded_down() {
        for (name, value, due) in [
            (AT, "1772366400000", 1_772_366_400_000),
            (AT, "2026-03-01T12:00:00Z", 1_772_366_400_000),
            (AT, "2026-03-01T14:00:00.0001+02:00", 1_772_366_400_001),
            (AFTER, "0s", 1000),
            (AFTER, "1h30m", 5_401_000),
            (AFTER, "PT5M", 301_000),
            (AFTER, "365d", 31_536_001_000),
        ] {
            assert_eq!(
                of(&[("trace", "x"), (name, value)]),
                Ok(Request::Deliver { due: Millis(due), id: None })
            );
        }
        assert_eq!(of(&[(ID, "a")]), Ok(Request::CancelId(b"a")));
        assert_eq!(of(&[(NOW, "7@9")]), Ok(Request::DeliverNow(Position { due_ms: 9, offset: 7 })));
    }

    #[test]
    fn what_is_ambiguous_is_refused_with_the_reason() {
        for (headers, reason) in [
            (&[][..], "needs the header"),
            (&[(AT, "1772366400")], "milliseconds since 1970"),
            (&[(AT, "2026-03-01T12:00")], "such as 2026-03-01T12:00:00Z"),
            (&[(AFTER, "5")], "with a unit"),
            (&[(AFTER, "-5s")], "with a unit"),
            (&[(AFTER, "1mo")], "with a unit"),
            (&[(AFTER, "5s"), (AFTER, "6s")], "twice"),
            (&[(AFTER, "5s"), (AT, "1772366400000")], "deliver-at and deliver-after exclude"),
            (&[(AFTER, "5s"), (ID, "")], "1 to 1024 bytes"),
            (&[(ID, "a"), ("deliver_after", "5s")], "deliver-after is misspelt"),
            (&[(AFTER, "5s"), ("DeliverId", "a")], "deliver-id is misspelt"),
            (&[(ID, "a"), ("deliver-in", "5s")], "it would cancel"),
            (&[(AFTER, "5s"), (STATE, "")], "only the broker"),
        ] {
            assert!(of(headers).unwrap_err().contains(reason), "{headers:?}");
        }
    }
}
