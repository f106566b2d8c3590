//! A client of a schema registry's REST API, ours or Confluent's, and the decoding of records with it.

mod decoder;
mod registry;
mod usage;
mod verdict;

pub use decoder::{Decoded, Decoder};
pub use registry::{Refusal, Registry, Stored, escape};
pub use usage::{framed, scan};
pub use verdict::{Comparison, Verdict};

use chronik_registry::model::{Content, Reference, VersionNumber};
use chronik_schema::{Format, Json};

/// Formats a schema for reading: JSON is pretty-printed, and Protobuf is left unchanged.
pub fn pretty(format: Format, text: &str) -> String {
    match Json::parse(text) {
        Ok(json) if format != Format::Protobuf => format!("{json:#}\n"),
        _ => text.to_owned(),
    }
}

/// Formats all that makes two versions differ: the schema, its references, its metadata and its rules.
pub fn listing(content: &Content) -> String {
    let mut lines = vec![pretty(content.format, &content.text).trim_end().to_owned()];
    let references = content.references.iter();
    lines.extend(
        references.map(|to| format!("reference {}: {}, version {}", to.name, to.subject, to.version)),
    );
    let json = content.to_json();
    for name in ["metadata", "ruleSet"] {
        lines.extend(json.get(name).map(|value| format!("{name}: {value:#}")));
    }
    lines.join("\n")
}

/// Returns the body of a `PUT /config` that changes the `effective` config. A subject's config replaces the inherited
/// one as a whole, so the body repeats the inherited values.
pub fn changed_config(effective: &Json, level: Option<&str>, is_strict: Option<bool>) -> Json {
    let mut members = effective.as_object().cloned().unwrap_or_default();
    let before = members.shift_remove("compatibilityLevel").unwrap_or_default();
    members.insert("compatibility".to_owned(), level.map_or(before, |level| Json::from(level.to_owned())));
    members.extend(is_strict.map(|is_strict| ("chronikStrict".to_owned(), is_strict.into())));
    Json::from(members)
}

/// Parses `NAME=SUBJECT` or `NAME=SUBJECT@VERSION`.
///
/// # Errors
/// The text has no `=`.
pub fn reference(text: &str) -> Result<Reference, String> {
    let (name, target) = text.split_once('=').ok_or("write it as NAME=SUBJECT or NAME=SUBJECT@VERSION")?;
    let numbered = target
        .rsplit_once('@')
        .and_then(|(subject, version)| Some((subject, VersionNumber(version.parse().ok()?))));
    let (subject, version) = numbered.unwrap_or((target, VersionNumber::LATEST));
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}

/// Returns a line diff of two texts. Each line is marked with `-` (removed), `+` (added) or a space (unchanged).
pub fn differences<'a>(old: &'a str, new: &'a str) -> Vec<(char, &'a str)> {
    let old: Vec<_> = old.lines().collect();
    let new: Vec<_> = new.lines().collect();
    #[expect(clippy::disallowed_methods, reason = "it limits a computation, which takes no simulated time")]
    let deadline = std::time::Instant::now() + std::time::Duration::from_millis(200);
    let operations =
        similar::capture_diff_slices_deadline(similar::Algorithm::Myers, &old, &new, Some(deadline));
    let changes = operations.iter().flat_map(|operation| operation.iter_changes(&old, &new));
    let mark = |tag| match tag {
        similar::ChangeTag::Delete => '-',
        similar::ChangeTag::Insert => '+',
        similar::ChangeTag::Equal => ' ',
    };
    changes.map(|change| (mark(change.tag()), change.value())).collect()
}
