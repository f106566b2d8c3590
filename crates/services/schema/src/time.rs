//! Reads dates and times for all formats. A text is refused if jiff would drop or change a part of it.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;

/// Parses a date, with or without a time, that has neither an offset nor the name of a zone.
pub(crate) fn local(text: &str) -> Option<DateTime> {
    let has_zone = Pieces::parse(text).ok()?.offset().is_some() || text.contains('[');
    if has_zone || has_leap_second(text) { None } else { text.parse().ok() }
}

/// Parses a date and a time with an offset.
pub(crate) fn instant(text: &str) -> Option<Timestamp> {
    if has_leap_second(text) { None } else { text.parse().ok() }
}

/// Returns whether the second is 60. No format can store that, and jiff would read it as 59.
fn has_leap_second(text: &str) -> bool {
    let Some((_, time)) = text.split_once(['T', 't', ' ']) else { return false };
    time.chars().filter(|letter| *letter != ':').take_while(char::is_ascii_digit).skip(4).eq(['6', '0'])
}
