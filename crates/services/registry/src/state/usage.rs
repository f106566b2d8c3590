//! Tracks the memory used by each topic's subjects, so that one topic's writer cannot exhaust every broker's memory.
//!
//! Subjects are grouped by topic as for ACLs ([`name::topic_of`]), across contexts. The figures are estimates. They
//! depend only on the stored data, so removing an entry subtracts exactly what adding it has added.

use chronik_schema::Json;
use imbl::OrdMap;

use super::Version;
use crate::model::fields::Object;
use crate::model::{Association, Config, name};

/// The memory overhead of an entry in the state's maps.
const ENTRY_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Usage(OrdMap<String, usize>);

/// The estimated size of one entry, and the topic that it is charged to.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    topic: &'a str,
    bytes: usize,
}

impl<'a> Entry<'a> {
    fn of_scope(scope: &'a str, bytes: usize) -> Entry<'a> {
        Entry { topic: name::topic_of(scope), bytes: ENTRY_BYTES + scope.len() + bytes }
    }

    pub(super) fn version(version: &'a Version) -> Entry<'a> {
        Entry::of_scope(&version.subject, version.bytes)
    }

    pub(super) fn config(scope: &'a str, config: &Config) -> Entry<'a> {
        Entry::of_scope(scope, Json::from(config.write(Object::default(), Config::STORED_LEVEL)).memory())
    }

    pub(super) fn mode(scope: &'a str) -> Entry<'a> {
        Entry::of_scope(scope, 0)
    }

    pub(super) fn association(association: &'a Association) -> Entry<'a> {
        let bytes = Json::from(association.write(Object::default())).memory();
        Entry::of_scope(&association.key.subject, bytes)
    }
}

impl Usage {
    pub(super) fn of(&self, topic: &str) -> usize {
        self.0.get(topic).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, Entry { topic, bytes }: Entry<'_>) {
        match self.0.get_mut(topic) {
            Some(used) => *used += bytes,
            None => drop(self.0.insert(topic.to_owned(), bytes)),
        }
    }

    pub(super) fn subtract(&mut self, Entry { topic, bytes }: Entry<'_>) {
        match self.of(topic).checked_sub(bytes).expect("only what was added is subtracted") {
            0 => self.0.remove(topic),
            rest => self.0.insert(topic.to_owned(), rest),
        };
    }
}
