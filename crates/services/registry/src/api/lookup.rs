//! Brings a submitted schema into its stored form, and finds the version of a subject that equals it.
//!
//! The search is by GUID first. If that fails, the versions are parsed and compared, which finds those that differ only
//! in the order of Avro properties, in `confluent:version`, in having their referenced types written out, or in how
//! another registry printed them. Confluent's responses differ by which of the two searches found the version, so ours
//! do too.

use std::sync::Arc;

use chronik_schema::{Checks, Schema};

use super::call::Call;
use super::view::Shape;
use super::{RECORD_BYTES_MAX, Response, Right, subjects, too_large};
use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::model::{Content, Metadata, name};
use crate::state::{RegistryState, Version};

/// A submitted schema in the form in which it would be stored.
pub(super) struct Candidate {
    pub(super) content: Content,
    pub(super) schema: Schema,
}

/// A version that equals a candidate.
pub(super) struct Found {
    pub(super) version: Arc<Version>,
    /// Whether the GUIDs are equal.
    pub(super) is_identical: bool,
}

impl Call<'_> {
    /// Returns whether a schema for this subject is to be normalized.
    pub(super) fn normalizes(&self, subject: &str) -> bool {
        self.flag("normalize") || self.state.config(subject).normalize == Some(true)
    }

    /// Parses and prints a schema for `subject`, and replaces "latest" in its references by a number.
    pub(super) fn candidate(
        &self,
        subject: &str,
        mut content: Content,
        normalizes: bool,
        checks: Checks,
    ) -> Result<Candidate, Error> {
        self.check_time()?;
        if content.text.trim().is_empty() {
            return Err(Code::InvalidSchema.with("Empty schema: the member 'schema' must hold its text."));
        }
        if content.text.len() > RECORD_BYTES_MAX {
            return Err(too_large());
        }
        let context = name::split(subject).0;
        for reference in &mut content.references {
            self.check_time()?;
            let target = self.state.referenced(context, reference);
            if !target.as_ref().is_ok_and(|target| self.may_read(target)) {
                self.require(Right::Describe, &name::within(context, &reference.subject))?;
            }
            reference.version = target?.number;
        }
        let mut schema = self.state.parse_content(context, &content, checks)?;
        content.text = if normalizes { schema.normalized()? } else { schema.text() };
        if normalizes {
            content.references.sort_unstable();
            content.references.dedup();
            // Parse the normalized text again: it is what will be stored, and normalizing can lose parts of a schema.
            schema = self.state.parse_content(context, &content, Checks::Stored).unwrap_or(schema);
        }
        Ok(Candidate { content, schema })
    }

    /// Builds the response object for a version that was found or registered.
    pub(super) fn view_found(&self, found: &Found, with_subject: bool) -> Result<Object, Error> {
        self.view(&found.version, Shape { subject: with_subject, status: !found.is_identical, ..Shape::FULL })
    }
}

impl Candidate {
    /// Looks this schema's id up by its GUID, and returns the subject's newest version with that id, provided that its
    /// text is the same.
    pub(super) fn identical(
        &self,
        state: &RegistryState,
        subject: &str,
        with_deleted: bool,
    ) -> Option<Found> {
        let id = state.id_of(name::split(subject).0, self.content.guid())?;
        let mut versions = state.versions(subject).iter().rev();
        let version = versions.find(|version| version.id == id && (with_deleted || !version.is_deleted))?;
        self.has_text_of(version).then(|| Found { version: Arc::clone(version), is_identical: true })
    }

    /// Whether a version has this candidate's format, text and references. Equal GUIDs do not prove that: they leave
    /// out the format, and MD5 collisions can be made.
    pub(super) fn has_text_of(&self, version: &Version) -> bool {
        let own = &self.content;
        let other = &version.content;
        (own.format, &own.text, &own.references) == (other.format, &other.text, &other.references)
    }

    /// Returns the newest of `versions` that is equivalent to this schema.
    pub(super) fn equivalent<'a>(
        &self,
        call: &Call<'_>,
        versions: impl DoubleEndedIterator<Item = &'a Arc<Version>>,
    ) -> Option<Found> {
        let own = &self.content;
        let is_equivalent = |version: &&Arc<Version>| {
            let other = &version.content;
            let number = own.property(Metadata::VERSION);
            let has_number = number.is_none_or(|number| match other.property(Metadata::VERSION) {
                Some(stored) => number == stored,
                None => number == version.number.to_string(),
            });
            let unnumbered =
                |content: &Content| content.metadata.as_deref().and_then(Metadata::without_version);
            has_number
                && own.format == other.format
                && unnumbered(own) == unnumbered(other)
                && are_same_rules(own.rule_set.as_deref(), other.rule_set.as_deref())
                // A schema from a generated class has its referenced types written out, and no references.
                && (own.references.is_empty() || own.references == other.references)
                && (own.text == other.text
                    || call.parse(version).is_ok_and(|other| self.schema.is_equivalent(&other)))
        };
        versions
            .rev()
            .find(is_equivalent)
            .map(|version| Found { version: Arc::clone(version), is_identical: false })
    }

    pub(super) fn find(&self, call: &Call<'_>, subject: &str, with_deleted: bool) -> Option<Found> {
        let state = &call.state;
        let visible = state.versions(subject).iter().filter(|version| with_deleted || !version.is_deleted);
        self.identical(state, subject, with_deleted).or_else(|| self.equivalent(call, visible))
    }
}

/// Whether submitted rules equal the stored ones. A missing rule set matches a stored one that is empty.
fn are_same_rules<T: Default + PartialEq>(submitted: Option<&T>, stored: Option<&T>) -> bool {
    submitted == stored || submitted.is_none() && stored == Some(&T::default())
}

pub(super) fn lookup(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    let with_deleted = call.flag("deleted");
    call.require(Right::Describe, &subject)?;
    let content = Content::read(Fields::of("the body", &call.body()?)?)?;
    let normalizes = call.normalizes(&subject);
    let search = |subject: &str, normalizes: bool| {
        call.check_time()?;
        let candidate = call.candidate(subject, content.clone(), normalizes, Checks::Stored)?;
        Ok::<_, Error>(candidate.find(call, subject, with_deleted))
    };
    if !content.text.trim().is_empty() {
        let here = search(&subject, normalizes);
        let others = subjects::candidates(call, &subject).skip(1);
        let mut others = others.filter(|other| call.state.has_subject(other, with_deleted));
        let found = match here {
            Ok(Some(found)) => Some(found),
            missed => others
                .find_map(|other| search(&other, normalizes).ok()?)
                .map_or(missed, |found| Ok(Some(found)))?,
        };
        if let Some(found) = found {
            return Ok(Response::ok(call.view_found(&found, true)?));
        }
    }
    if !call.state.has_subject(&subject, with_deleted) {
        return Err(Error::no_subject(&subject));
    }
    let hint = match search(&subject, true) {
        Ok(Some(found)) => format!(" With normalize=true it equals version {}.", found.version.number),
        _ => String::new(),
    };
    Err(Code::SchemaNotFound.with(format!("Schema not found in subject '{subject}'.{hint}")))
}
