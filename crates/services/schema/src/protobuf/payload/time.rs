//! The JSON forms of `google.protobuf.Timestamp` (RFC 3339) and `Duration` (`1.500s`).

use jiff::SignedDuration;
use jiff::civil::DateTime;

/// The fields that both messages have.
#[derive(Clone, Copy)]
pub(super) struct Time {
    pub(super) seconds: i64,
    pub(super) nanos: i32,
}

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const NANOS_MAX: i32 = 999_999_999;
/// The longest duration, 10,000 years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

/// Prints a timestamp. Returns `None` outside the years 1 to 9999, or if `nanos` is out of range.
pub(super) fn print_timestamp(Time { seconds, nanos }: Time) -> Option<String> {
    let time = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    (time.year() >= 1 && (0..=NANOS_MAX).contains(&nanos))
        .then(|| format!("{time}{}Z", fraction(nanos as u32)))
}

pub(super) fn parse_timestamp(text: &str) -> Option<Time> {
    let (local, offset) = match text.strip_suffix(['Z', 'z']) {
        Some(local) => (local, 0),
        None => {
            let (local, offset) = text.split_at_checked(text.len().checked_sub(6)?)?;
            let sign = if offset.starts_with('-') { -1 } else { 1 };
            let (hours, minutes) = offset.strip_prefix(['+', '-'])?.split_once(':')?;
            let hours = digits(hours).filter(|hours| *hours < 24)?;
            let minutes = digits(minutes).filter(|minutes| *minutes < 60)?;
            (local, sign * (3600 * hours + 60 * minutes))
        }
    };
    if local.len() < 19 {
        return None;
    }
    let time = crate::time::local(local)?;
    let whole = time.with().subsec_nanosecond(0).build().ok()?;
    let parsed =
        Time { seconds: whole.duration_since(EPOCH).as_secs() - offset, nanos: time.subsec_nanosecond() };
    print_timestamp(parsed).map(|_| parsed)
}

/// Prints a duration. Returns `None` if the two parts have different signs, or one is too large.
pub(super) fn print_duration(Time { seconds, nanos }: Time) -> Option<String> {
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    let is_valid = seconds.unsigned_abs() <= DURATION_SECONDS_MAX
        && (-NANOS_MAX..=NANOS_MAX).contains(&nanos)
        && seconds.signum() * i64::from(nanos) >= 0;
    is_valid.then(|| format!("{sign}{}{}s", seconds.unsigned_abs(), fraction(nanos.unsigned_abs())))
}

pub(super) fn parse_duration(text: &str) -> Option<Time> {
    let text = text.strip_suffix('s')?;
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |text| (-1, text));
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let nanos = 10_i64.pow(9_usize.checked_sub(fraction.len())? as u32) * digits(fraction)?;
    let parsed = Time { seconds: sign * digits(seconds)?, nanos: (sign * nanos) as i32 };
    print_duration(parsed).map(|_| parsed)
}

fn digits(text: &str) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Returns 0, 3, 6 or 9 decimal places.
fn fraction(nanos: u32) -> String {
    format!(".{nanos:09}").trim_end_matches("000").trim_end_matches('.').to_owned()
}
