//! Text that the commands and the console both show or parse.

pub mod acl;
pub mod escape;
pub mod file;
pub mod quota;
pub mod time;

use anyhow::Result;
pub use chronik_types::size_text as size;

/// Parses `key=value`. The value of a setting in milliseconds or bytes may have a unit (`retention.ms=7d`,
/// `segment.bytes=64MiB`), and is returned as the plain number that brokers take.
///
/// # Errors
/// The text has no `=` or no key before it, or its unit is unknown.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let pair =
        text.split_once('=').map(|(key, value)| (key.trim(), value)).filter(|(key, _)| !key.is_empty());
    let (key, value) = pair.ok_or("write it as key=value, such as cleanup.policy=compact")?;
    Ok((key.to_owned(), without_unit(key, value)?))
}

/// The unit of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Milliseconds,
    Bytes,
}

impl Unit {
    /// Returns the unit that a setting's name implies.
    pub fn of(key: &str) -> Option<Unit> {
        if key.rsplit('.').next() == Some("ms") {
            return Some(Unit::Milliseconds);
        }
        (key.split('.').any(|word| word == "bytes") || key.ends_with(".throttled.rate"))
            .then_some(Unit::Bytes)
    }
}

/// Turns a duration or a size into the plain number that brokers take for `key`. Other values stay as they are.
///
/// # Errors
/// The value begins with a digit, but is neither a number nor a duration or a size.
pub fn without_unit(key: &str, value: &str) -> Result<String, String> {
    let text = value.trim();
    if text.parse::<f64>().is_ok() {
        return Ok(value.to_owned());
    }
    let plain = match Unit::of(key) {
        Some(Unit::Milliseconds) => time::duration(text).map(|duration| duration.as_millis().to_string()),
        Some(Unit::Bytes) => byte_count(text).map(|bytes| bytes.to_string()),
        None => return Ok(value.to_owned()),
    };
    match plain {
        Err(advice) if text.starts_with(|first: char| first.is_ascii_digit()) => {
            Err(format!("{key} cannot be {text}: {advice}"))
        }
        plain => Ok(plain.unwrap_or_else(|_| value.to_owned())),
    }
}

/// Writes a setting's number in the largest unit that divides it, such as `7d` or `64MiB`. Returns `None` if there is
/// none, or if [`without_unit`] would not give the same number back.
pub fn with_unit(key: &str, value: &str) -> Option<String> {
    let units: &[(&str, u64)] = match Unit::of(key)? {
        Unit::Milliseconds => &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)],
        Unit::Bytes => &[
            ("GiB", 1 << 30),
            ("GB", 1_000_000_000),
            ("MiB", 1 << 20),
            ("MB", 1_000_000),
            ("KiB", 1024),
            ("kB", 1000),
        ],
    };
    let number = value.parse::<u64>().ok().filter(|number| *number > 0)?;
    let (name, each) = units.iter().find(|(_, each)| number.is_multiple_of(*each))?;
    Some(format!("{}{name}", number / each)).filter(|text| without_unit(key, text).as_deref() == Ok(value))
}

/// Parses a size: a number of bytes, or a number with a decimal unit (`kB`, `MB`, `GB`, `TB`) or a binary one (`KiB`,
/// `MiB`, `GiB`, `TiB`), in any letter case.
///
/// # Errors
/// The text is not a size, or the size is zero.
pub fn byte_count(text: &str) -> Result<u64, String> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = unit.to_ascii_lowercase();
    let (base, prefix) = match (unit.strip_suffix("ib"), unit.strip_suffix('b')) {
        (Some(prefix), _) if !prefix.is_empty() => (1024_f64, Some(prefix)),
        (_, prefix) => (1000_f64, prefix.or(unit.is_empty().then_some(""))),
    };
    let power = (0..).zip(["", "k", "m", "g", "t"]).find(|(_, known)| Some(*known) == prefix);
    // Reject a decimal point without a unit prefix: in `500.000`, it is probably meant to separate thousands.
    let power = power.filter(|(power, _)| *power > 0 || !number.contains('.'));
    let bytes =
        number.trim().parse::<f64>().ok().zip(power).map(|(count, (power, _))| count * base.powi(power));
    let bytes = bytes.filter(|bytes| (1.0..=i64::MAX as f64).contains(bytes));
    bytes.map(|bytes| bytes.round() as u64).ok_or_else(|| "write it as 4096, 500kB, 1MB or 2GiB".to_owned())
}

/// Returns whether `text` is a run of digits.
pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns `what`, with an `s` appended unless `number` is 1.
pub fn plural(number: usize, what: &str) -> String {
    if number == 1 { what.to_owned() } else { format!("{what}s") }
}

/// Formats a count with its noun: `1 topic`, `3 topics`.
pub fn counted(number: usize, what: &str) -> String {
    format!("{number} {}", plural(number, what))
}

/// Formats each item, with `separator` between them.
pub fn joined<T: ToString>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// Quotes `text` for a shell, if necessary.
pub fn quoted(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:=,/@".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Formats the first few of `names`, and the number of the others: `a, b, c and 2 more`.
pub fn named(names: &[String]) -> String {
    const NAMED_MAX: usize = 3;
    let first = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Formats an error with its causes, skipping those that an outer message already includes.
pub fn format_error(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string).filter(|cause| !cause.is_empty()) {
        if text.is_empty() {
            text = cause;
        } else if !text.ends_with(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    // Any layer may have quoted a URL that the user has given with a login.
    chronik_config::hide_url_passwords(&text)
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::{byte_count, setting};

    #[test]
    fn sizes_have_decimal_or_binary_units() {
        for (text, bytes) in [
            ("7", 7),
            ("7B", 7),
            ("500kB", 500_000),
            ("1mb", 1_000_000),
            ("1.5 KiB", 1536),
            ("2GiB", 2 << 30),
        ] {
            assert_eq!(byte_count(text), Ok(bytes), "{text}");
        }
        for bad in ["", "0", "-1", "MB", "1M", "1iB", "1PB", "inf", "1e3", "500.000", "99999999TB"] {
            assert!(byte_count(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_setting_with_a_unit_becomes_a_number() {
        for (text, value) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=30", "30"),
            ("retention.ms=-1", "-1"),
            ("retention.ms=soon", "soon"),
            ("retention.bytes=1GB", "1000000000"),
            ("retention.bytes=-1", "-1"),
            ("log.cleaner.io.max.bytes.per.second=1.5E7", "1.5E7"),
            ("ssl.key.password=7d", "7d"),
        ] {
            assert_eq!(setting(text).unwrap().1, value, "{text}");
        }
        for (text, example) in
            [("retention.ms=7D", "7d"), ("retention.ms=604,800s", "30s"), ("retention.bytes=10G", "2GiB")]
        {
            assert!(setting(text).unwrap_err().contains(example), "{text}");
        }
    }

    #[test]
    fn a_number_gets_a_unit_only_if_that_is_exact() {
        for (key, value, text) in [
            ("retention.ms", "604800000", Some("7d")),
            ("retention.ms", "90000", Some("90s")),
            ("retention.ms", "1500", None),
            ("retention.ms", "-1", None),
            ("retention.ms", "9223372036854775000", None),
            ("segment.bytes", "1073741824", Some("1GiB")),
            ("flush.messages", "1000", None),
        ] {
            assert_eq!(super::with_unit(key, value).as_deref(), text, "{key}={value}");
        }
    }

    #[test]
    fn settings_are_key_and_value() {
        assert_eq!(setting("a.b=c=d").unwrap(), ("a.b".into(), "c=d".into()));
        assert_eq!(setting("a=").unwrap(), ("a".into(), String::new()));
        assert!(setting("a").is_err());
        assert!(setting("=b").is_err());
    }

    #[test]
    fn sizes_have_binary_units() {
        let sizes = [0, 1023, 1536, (1 << 20) - 1, 150 << 20].map(super::size);
        assert_eq!(sizes, ["0 B", "1023 B", "1.5 KiB", "1.0 MiB", "150 MiB"]);
    }

    #[test]
    fn a_cause_is_printed_once() {
        let source = std::io::Error::other("no such file");
        let error = anyhow::Error::from(source).context("make /proc/nope: no such file").context("start");
        assert_eq!(super::format_error(&error), "start: make /proc/nope: no such file");
        assert_eq!(super::format_error(&anyhow!("why").context("what")), "what: why");
    }

    #[test]
    fn an_error_shows_no_password_of_a_url() {
        let error = anyhow::anyhow!("http://me:hunter2@registry/schemas: refused").context("no answer");
        assert_eq!(super::format_error(&error), "no answer: http://me:[hidden]@registry/schemas: refused");
    }
}
