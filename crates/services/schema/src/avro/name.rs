//! The names of records, enums and fixed types, and which characters they may have.

use std::borrow::Cow;

use crate::{Checks, InvalidSchema};

/// The most bytes of a name or value that a message quotes.
const QUOTED_BYTES_MAX: usize = 100;

/// A full name: an optional namespace and a dot, then the simple name.
#[derive(Clone, Debug)]
pub(super) struct Name {
    full: String,
    simple_at: usize,
}

impl Name {
    /// Returns the name, in `namespace` unless it has a dot. An empty namespace is none.
    pub(super) fn new(name: &str, namespace: &str) -> Name {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => Name { full: simple.to_owned(), simple_at: 0 },
            (namespace, simple) => {
                Name { full: [namespace, ".", simple].concat(), simple_at: namespace.len() + 1 }
            }
        }
    }

    pub(super) fn full(&self) -> &str {
        &self.full
    }

    pub(super) fn simple(&self) -> &str {
        &self.full[self.simple_at..]
    }

    pub(super) fn namespace(&self) -> &str {
        &self.full[..self.simple_at.saturating_sub(1)]
    }
}

/// Checks a name without dots. `what` is the kind of name, for the error. Stored schemas may have non-ASCII letters.
pub(super) fn check(what: &str, name: &str, checks: Checks) -> Result<(), InvalidSchema> {
    let allowed = |c: char| c == '_' || c.is_alphanumeric() && (c.is_ascii() || checks == Checks::Stored);
    if name.chars().next().is_some_and(|first| !first.is_numeric()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(InvalidSchema(format!(
        "\"{}\" is not a valid {what}: use only A-Z, a-z, 0-9 and _, and do not start with a digit",
        clip(name)
    )))
}

/// Shortens a client's text for a message.
pub(super) fn clip(text: &str) -> Cow<'_, str> {
    if text.len() <= QUOTED_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    Cow::Owned(format!("{}...", &text[..text.floor_char_boundary(QUOTED_BYTES_MAX)]))
}

/// Prefixes an error with the field in which it occurred, unless it already starts with a more deeply nested field.
pub(super) fn in_field(record: &str, field: &str, error: InvalidSchema) -> InvalidSchema {
    if error.0.starts_with("field ") {
        return error;
    }
    InvalidSchema(format!("field {}.{}: {error}", clip(record), clip(field)))
}
