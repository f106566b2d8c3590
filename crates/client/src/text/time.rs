//! Parses and formats timestamps (ISO 8601 in UTC, from and to epoch milliseconds) and durations.

use std::time::Duration;

use chronik_types::Millis;
use jiff::SignedDuration;
use jiff::civil::DateTime;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats a timestamp as `2026-03-01T12:00:00.250Z`, as `-` if there is none, or as milliseconds if the year has more
/// than four digits.
pub fn format(timestamp: Millis) -> String {
    match EPOCH.checked_add(SignedDuration::from_millis(timestamp.0)) {
        _ if timestamp == Millis::NONE => "-".into(),
        Ok(time) => format!("{time:.3}Z"),
        Err(_) => timestamp.0.to_string(),
    }
}

/// Reads a date (`2026-03-01`), with or without a time (`T12:00`, `T12:00:00`, `T12:00:00.250`) and a `Z`, in UTC.
pub fn parse(text: &str) -> Option<Millis> {
    let text = text.strip_suffix('Z').unwrap_or(text).replacen(' ', "T", 1);
    let time: DateTime = text.parse().ok()?;
    // jiff accepts more forms, and would silently drop an offset such as `+02:00`.
    let is_known_form = matches!(text.len(), 10 | 16 | 19 | 23) && format!("{time:.3}").starts_with(&text);
    is_known_form.then(|| Millis(time.duration_since(EPOCH).as_millis() as i64))
}

/// Parses a duration such as `30s`, `500ms`, `2m` or `1h`. A number without a unit means seconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let unit = match &text[digits..] {
        "ms" => 1,
        "" | "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        _ => return Err("write it as 30s, 500ms, 2m or 1h".to_owned()),
    };
    let count = text[..digits].parse::<u32>().map_err(|_| "write it as 30s, 500ms, 2m or 1h".to_owned())?;
    Ok(Duration::from_millis(u64::from(count) * unit))
}

/// Formats the time from `then` to `now` in its two largest units: `45s`, `3m 20s`, `2h 5m`, `4d 1h`.
pub fn age(then: Millis, now: Millis) -> String {
    match now.0.saturating_sub(then.0).max(0) / 1000 {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds @ 60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        seconds @ 3600..86_400 => format!("{}h {}m", seconds / 3600, seconds % 3600 / 60),
        seconds => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::Millis;

    use super::{age, duration, format, parse};

    #[test]
    fn an_age_has_two_units_and_is_never_negative() {
        let ages = [-5_000, 59_999, 200_000, 7_500_000, 349_200_000].map(|ms| age(Millis(0), Millis(ms)));
        assert_eq!(ages, ["0s", "59s", "3m 20s", "2h 5m", "4d 1h"]);
    }

    #[test]
    fn a_duration_has_a_unit_or_is_in_seconds() {
        for (text, millis) in
            [("30", 30_000), ("30s", 30_000), ("500ms", 500), ("2m", 120_000), ("1h", 3_600_000)]
        {
            assert_eq!(duration(text).unwrap().as_millis(), millis, "{text}");
        }
        for bad in ["", "s", "-1s", "1.5s", "1d", "99999999999s"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn known_instants_are_written_and_read() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399_999, "2000-02-28T23:59:59.999Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_772_323_200_000, "2026-03-01T00:00:00.000Z"),
            (-86_400_000, "1969-12-31T00:00:00.000Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(format(Millis(millis)), text);
            assert_eq!(parse(text), Some(Millis(millis)), "{text}");
        }
        assert_eq!(format(Millis::NONE), "-");
        assert_eq!(format(Millis(i64::MAX)), i64::MAX.to_string());
        assert_eq!(parse("2026-03-01 01:00:01"), Some(Millis(1_772_326_801_000)));
        assert_eq!(parse("2026-03-01"), Some(Millis(1_772_323_200_000)));
        assert_eq!(parse("2026-03-01T01:00"), Some(Millis(1_772_326_800_000)));
        for bad in [
            "",
            "2026",
            "2026-02-29",
            "2026-13-01",
            "2026-03-01T24:00",
            "2026-3-1",
            "+026-03-01",
            "2026-03-01T12:00+02",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
