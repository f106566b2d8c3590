//! The names of subjects and contexts.
//!
//! The subject `:.ctx:name` is in the context `.ctx`, and a plain name in the default context `.`. A name
//! without its last part, such as `:.ctx:`, denotes the whole context, and the empty name denotes the default
//! context. Subjects are stored in the form that [`canonical`] returns.

use crate::error::{Code, Error};

pub const DEFAULT_CONTEXT: &str = ".";
/// The scope whose settings all contexts inherit.
pub(crate) const GLOBAL: &str = ":.__GLOBAL:";
/// The prefix that matches the subjects of all contexts.
pub const ALL_CONTEXTS: &str = ":*:";
/// The subject in each context whose config record keeps the highest id that was ever given out.
pub(crate) const HIGHEST_ID: &str = "__chronik_highest_id";
/// The subject whose config record keeps the default level of the registry that was taken over.
pub(crate) const KEPT_LEVEL: &str = "__chronik_default_level";

/// The longest name of a new subject, in bytes.
const NAME_BYTES_MAX: usize = 4096;

/// Returns the context and the plain name of a subject.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// Returns a subject's name without its context.
pub fn plain(subject: &str) -> &str {
    split(subject).1
}

/// Returns the subject with this plain name in `context`.
pub fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
}

/// Returns the spelling under which a subject is stored.
pub(crate) fn canonical(subject: &str) -> String {
    let (context, name) = split(subject);
    join(context, name)
}

/// Returns whether the subject has a context prefix.
pub(crate) fn is_qualified(subject: &str) -> bool {
    subject.starts_with(":.")
}

/// Returns `subject`, placed in `context` unless it already has a context prefix.
pub fn within(context: &str, subject: &str) -> String {
    if is_qualified(subject) { subject.to_owned() } else { join(context, subject) }
}

/// Normalizes a context's name, written as `ctx`, `.ctx` or `:.ctx:`, to the form `.ctx`.
pub(crate) fn context(written: &str) -> String {
    let bare = written.trim_matches(':');
    if bare.starts_with('.') { bare.to_owned() } else { format!(".{bare}") }
}

/// Returns the topic whose ACLs apply to a subject: its plain name without `-key` or `-value`.
pub fn topic_of(subject: &str) -> &str {
    let name = plain(subject);
    name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).unwrap_or(name)
}

/// Checks a subject or context that is to get a config or a mode.
pub(crate) fn check_scope(scope: &str) -> Result<(), Error> {
    let name = plain(scope);
    let problem = if scope.len() > NAME_BYTES_MAX {
        "is longer than 4096 bytes"
    } else if scope.chars().any(char::is_control) {
        "has a control character"
    } else if ["__GLOBAL", "__EMPTY", HIGHEST_ID, KEPT_LEVEL].contains(&name)
        || scope.starts_with(ALL_CONTEXTS)
        || is_qualified(name)
        || canonical(scope) != scope
        || scope.starts_with(GLOBAL) && scope != GLOBAL
    {
        "is reserved"
    } else {
        return Ok(());
    };
    Err(Code::InvalidSubject.with(format!("The subject name '{}' {problem}.", scope.escape_debug())))
}

/// Checks a subject that is to get a version.
pub(crate) fn check_subject(subject: &str) -> Result<(), Error> {
    if plain(subject).is_empty() {
        return Err(Code::InvalidSubject.with(format!("'{subject}' names a context, not a subject.")));
    }
    check_scope(subject)
}
