//! Finds the schema that a topic's record refers to, and caches parsed schemas.

use std::sync::Arc;

use chronik_schema::Schema;
use indexmap::IndexMap;

use crate::framing::{Identifier, Part};
use crate::model::{Content, name};
use crate::state::{RegistryState, Version};

/// The parsed schemas are limited by the size of their texts with all references. Each counts as at least 1 KiB.
const PARSED_BYTES_MAX: usize = 8 << 20;
const PARSED_BYTES_MIN: usize = 1 << 10;

/// The subjects in which a record's schema is sought.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subjects {
    /// `TOPIC-key` or `TOPIC-value`, and the subjects that are associated with the topic. Other contexts count
    /// only if the default one lacks that subject.
    OfTopic,
    /// Those that begin with `TOPIC-`.
    WithTopicPrefix,
    Any,
}

impl RegistryState {
    /// Returns the version that a record of `topic` refers to. It may be soft-deleted, since producers cache ids.
    ///
    /// Ids are unique only within a context, and a record does not specify its context. The default context is
    /// tried first.
    pub fn version_of_record(
        &self,
        topic: &str,
        part: Part,
        identifier: Identifier,
        subjects: Subjects,
    ) -> Option<&Arc<Version>> {
        let is_named = |version: &&Arc<Version>| match identifier {
            Identifier::Id(id) => version.id == id,
            Identifier::Guid(guid) => version.guid == guid,
        };
        if subjects == Subjects::OfTopic {
            let mut subjects = self.subjects_of(topic, part).into_iter();
            return subjects.find_map(|subject| self.versions(&subject).iter().rfind(is_named));
        }
        let has_prefix = |version: &&Arc<Version>| {
            name::plain(&version.subject).strip_prefix(topic).is_some_and(|rest| rest.starts_with('-'))
        };
        let counts = |version: &&Arc<Version>| subjects == Subjects::Any || has_prefix(version);
        self.contexts().find_map(|context| self.identified(context, identifier).iter().rfind(counts))
    }

    /// Returns the versions in `context` that have this id or GUID.
    pub fn identified(&self, context: &str, identifier: Identifier) -> &[Arc<Version>] {
        let id = match identifier {
            Identifier::Id(id) => Some(id),
            Identifier::Guid(guid) => self.id_of(context, guid),
        };
        id.map_or(&[], |id| self.with_id(context, id))
    }

    /// Returns the subjects for a part of a topic's records: those that are associated with it, and `TOPIC-key` or
    /// `TOPIC-value` in the default context, with an alias resolved. They need not exist.
    pub fn assigned_subjects(&self, topic: &str, part: Part) -> Vec<String> {
        let associated =
            self.associations_of(topic).filter(|found| found.key.association_type == part.name());
        associated
            .map(|found| found.key.subject.clone())
            .chain([self.unaliased(part.subject(topic))])
            .collect()
    }

    /// Returns [`Self::assigned_subjects`], followed by `TOPIC-key` or `TOPIC-value` in each other context if the
    /// default one lacks that subject. The condition keeps a producer from escaping the subject's config and mode
    /// through a context of its own.
    pub fn subjects_of(&self, topic: &str, part: Part) -> Vec<String> {
        let mut subjects = self.assigned_subjects(topic, part);
        let own = part.subject(topic);
        if !self.has_subject(&self.unaliased(own.clone()), true) {
            subjects.extend(self.contexts().skip(1).map(|context| self.unaliased(name::join(context, &own))));
        }
        subjects
    }

    /// Returns the version with which to decode a record of `topic`, preferring the topic's own subjects.
    pub fn version_to_decode(&self, place: (&str, Part), identifier: Identifier) -> Option<&Arc<Version>> {
        let (topic, part) = place;
        [Subjects::OfTopic, Subjects::WithTopicPrefix, Subjects::Any]
            .into_iter()
            .find_map(|subjects| self.version_of_record(topic, part, identifier, subjects))
    }
}

impl Version {
    /// Returns whether clients transform payloads after they are serialized, for example to encrypt them.
    pub fn has_opaque_payloads(&self) -> bool {
        self.content.rule_set.as_ref().is_some_and(|rules| rules.encodes_payloads())
    }
}

/// A bounded cache of parsed schemas. When it is full, the older half is dropped.
#[derive(Default)]
pub struct Parsed {
    /// Keyed by the address of the schema's `Content`. The entry holds an `Arc` to it, so the address is not reused.
    entries: IndexMap<usize, Entry>,
    bytes: usize,
}

struct Entry {
    content: Arc<Content>,
    schema: Arc<Schema>,
    bytes: usize,
}

impl Parsed {
    pub fn get(&self, version: &Version) -> Option<Arc<Schema>> {
        self.entries.get(&Arc::as_ptr(&version.content).addr()).map(|entry| Arc::clone(&entry.schema))
    }

    pub fn insert(&mut self, state: &RegistryState, version: &Version, schema: Arc<Schema>) {
        if self.entries.len().is_power_of_two() {
            // Drop the entries of deleted schemas, to whose content only this cache still refers.
            self.entries.retain(|_, entry| Arc::strong_count(&entry.content) > 1);
            self.bytes = self.entries.values().map(|entry| entry.bytes).sum();
        }
        let bytes = state.resolved_bytes(version).max(PARSED_BYTES_MIN);
        while self.bytes + bytes > PARSED_BYTES_MAX && !self.entries.is_empty() {
            let dropped = self.entries.drain(..self.entries.len().div_ceil(2));
            self.bytes -= dropped.map(|(_, entry)| entry.bytes).sum::<usize>();
        }
        let entry = Entry { content: Arc::clone(&version.content), schema, bytes };
        let replaced = self.entries.insert(Arc::as_ptr(&version.content).addr(), entry);
        self.bytes = self.bytes + bytes - replaced.map_or(0, |entry| entry.bytes);
    }
}
