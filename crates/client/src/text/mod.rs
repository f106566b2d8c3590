//! Text that the commands and the console both show or parse.

pub mod acl;
pub mod quota;
pub mod time;

use anyhow::Result;

/// Parses `key=value`.
pub fn setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("write it as key=value, such as cleanup.policy=compact".into()),
    }
}

/// Returns `what`, with an `s` appended unless `number` is 1.
pub fn plural(number: usize, what: &str) -> String {
    if number == 1 { what.to_owned() } else { format!("{what}s") }
}

/// Formats a count with its noun: `1 topic`, `3 topics`.
pub fn counted(number: usize, what: &str) -> String {
    format!("{number} {}", plural(number, what))
}

/// Formats a byte count in binary units: `512 B`, `1.5 KiB`, `150 MiB`.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let (mut value, mut unit) = (bytes as f64, 0);
    while value >= 1023.5 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let places = usize::from(unit > 0 && value < 99.95);
    format!("{value:.places$} {}", UNITS[unit])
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
    text
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::setting;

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
}
