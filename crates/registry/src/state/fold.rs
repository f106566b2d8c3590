//! Applies the records of `_schemas` to the state, in offset order.
//!
//! No record can make this fail. One that makes no sense is ignored, as other registries ignore it, and the
//! caller learns why.

use std::sync::Arc;

use chronik_schema::Json;

use super::{State, Version, VersionKey};
use crate::error::{Code, Error};
use crate::model::fields::Fields;
use crate::model::{Association, Config, Content, Mode, SchemaId, VersionNumber, name};
use crate::record::{HIGHEST_ID, Key, Record};

/// Why a record had no effect.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Ignored(String);

fn parse(what: &str, bytes: &[u8]) -> Result<Json, Error> {
    Json::parse(&String::from_utf8_lossy(bytes))
        .map_err(|error| Code::BadRequest.with(format!("The {what} is not JSON: {error}.")))
}

impl State {
    /// Applies the record at `offset`.
    pub fn apply(
        &mut self,
        offset: i64,
        timestamp_ms: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Ignored> {
        self.try_apply(offset, timestamp_ms, key, value).map_err(|error| Ignored(error.message))
    }

    /// Applies a record that a decision has made, and that is not in the topic yet.
    pub(crate) fn apply_own(&mut self, record: &Record, now_ms: i64) -> Result<(), Error> {
        self.try_apply(-1, now_ms, record.key.as_bytes(), record.value.as_deref().map(str::as_bytes))
    }

    fn try_apply(
        &mut self,
        offset: i64,
        at_ms: i64,
        spelled: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), Error> {
        let json = parse("key", spelled)?;
        let key = Key::read(Fields::of("the key", &json)?)?;
        if key == Key::Noop {
            return Ok(());
        }
        let value = value.filter(|value| !value.is_empty());
        self.note_spelling(&key, spelled, value.is_some());
        let Some(value) = value else {
            self.remove(&key);
            return Ok(());
        };
        // Redpanda's writers race, and each key has the offset that its writer expected. The loser's differs.
        if json.get("seq").and_then(Json::as_i64).is_some_and(|expected| expected != offset) {
            return Ok(());
        }
        self.put(key, Fields::of("the value", &parse("value", value)?)?, at_ms)
    }

    fn note_spelling(&mut self, key: &Key, spelled: &[u8], has_value: bool) {
        if key.text().as_bytes() == spelled {
            return;
        }
        let mut spellings = self.spellings.remove(key).unwrap_or_default();
        spellings.retain(|known| known.as_bytes() != spelled);
        spellings.extend(has_value.then(|| String::from_utf8_lossy(spelled).into_owned()));
        if !spellings.is_empty() {
            self.spellings.insert(key.clone(), spellings);
        }
    }

    fn put(&mut self, key: Key, value: Fields<'_>, at_ms: i64) -> Result<(), Error> {
        match key {
            Key::Schema(subject, number) => self.put_version(&subject, number, value, at_ms)?,
            Key::DeleteSubject(subject) => {
                let up_to = VersionNumber(value.required_int("version")?);
                let live: Vec<_> = self.live(&subject).filter(|live| live.number <= up_to).cloned().collect();
                for version in live {
                    self.insert(Version {
                        is_deleted: true,
                        is_deleted_with_subject: true,
                        ..(*version).clone()
                    });
                }
            }
            Key::ClearSubject(scope) => {
                for version in self.versions_in(&scope).iter().filter(|version| version.is_deleted) {
                    self.remove_version(&version.subject, version.number);
                }
            }
            Key::Config(scope) if name::split(&scope).1 == name::HIGHEST_ID => {
                let ids = self.ids.entry(name::split(&scope).0.to_owned()).or_default();
                ids.kept = SchemaId(value.required_int(HIGHEST_ID)?);
                ids.highest = ids.highest.max(ids.kept);
            }
            Key::Config(scope) => {
                let mut config = Config::default();
                config.update(value, Config::STORED_LEVEL)?;
                self.configs.insert(scope, Arc::new(config));
            }
            Key::Mode(scope) => drop(self.modes.insert(scope, Mode::parse(&value.required_text("mode")?)?)),
            Key::Context(context) => drop(self.contexts.insert(context)),
            Key::Association(key) => {
                let mut association = Association::read(key.clone(), value, at_ms)?;
                association.created_ms = self.associations.get(&key).map_or(at_ms, |known| known.created_ms);
                self.associations.insert(key, Arc::new(association));
            }
            Key::Noop => {}
        }
        Ok(())
    }

    fn remove(&mut self, key: &Key) {
        match key {
            Key::Schema(subject, number) => self.remove_version(subject, *number),
            Key::Config(scope) if name::split(scope).1 == name::HIGHEST_ID => {
                self.ids.entry(name::split(scope).0.to_owned()).or_default().kept = SchemaId::default();
            }
            Key::Config(scope) => drop(self.configs.remove(scope)),
            Key::Mode(scope) => drop(self.modes.remove(scope)),
            Key::Context(context) => drop(self.contexts.remove(context)),
            Key::Association(key) => drop(self.associations.remove(key)),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Noop => {}
        }
    }

    fn put_version(
        &mut self,
        subject: &str,
        number: VersionNumber,
        value: Fields<'_>,
        at_ms: i64,
    ) -> Result<(), Error> {
        let (context, id) = (name::split(subject).0, SchemaId(value.required_int("id")?));
        // The id counts as given out, even if the rest of the record is of no use.
        if id > self.highest_id(context) {
            self.ids.entry(context.to_owned()).or_default().highest = id;
        }
        let content = Content::read(value)?;
        let content = match self.with_id(context, id).first() {
            Some(known) if *known.content == content => Arc::clone(&known.content),
            Some(known) if known.content.text != content.text => {
                let (owner, number) = (&known.subject, known.number);
                return Err(Code::NotPermitted.with(format!(
                    "Id {id} already belongs to another schema, version {number} of '{owner}'."
                )));
            }
            _ => Arc::new(content),
        };
        self.insert(Version {
            subject: self
                .versions(subject)
                .first()
                .map_or_else(|| subject.into(), |any| Arc::clone(&any.subject)),
            number,
            id,
            guid: content.guid(),
            content,
            is_deleted: value.flag("deleted")?.unwrap_or(false),
            is_deleted_with_subject: false,
            timestamp_ms: at_ms,
        });
        Ok(())
    }

    fn insert(&mut self, version: Version) {
        self.remove_version(&version.subject, version.number);
        let version = Arc::new(version);
        let versions = self.subjects.entry(Arc::clone(&version.subject)).or_default();
        versions
            .insert(versions.partition_point(|known| known.number < version.number), Arc::clone(&version));
        self.version_count += 1;
        for target in targets(&version) {
            self.referrers.entry(target).or_default().insert((Arc::clone(&version.subject), version.number));
        }
        let ids = self.ids.entry(version.context().to_owned()).or_default();
        let with_guid = ids.by_guid.entry(version.guid).or_default();
        with_guid.retain(|id| *id != version.id);
        with_guid.push(version.id);
        Arc::make_mut(ids.versions.entry(version.id).or_default()).push(version);
    }

    fn remove_version(&mut self, subject: &str, number: VersionNumber) {
        let Ok(at) = self.versions(subject).binary_search_by_key(&number, |version| version.number) else {
            return;
        };
        let versions = self.subjects.get_mut(subject).expect("the version was found");
        let version = versions.remove(at);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.version_count -= 1;
        for target in targets(&version) {
            let referrers = self.referrers.entry(target.clone()).or_default();
            referrers.remove(&(Arc::clone(&version.subject), number));
            if referrers.is_empty() {
                self.referrers.remove(&target);
            }
        }
        let ids = self.ids.get_mut(version.context()).expect("every version has its id");
        let with_id = Arc::make_mut(ids.versions.entry(version.id).or_default());
        with_id.retain(|other| !Arc::ptr_eq(other, &version));
        let keeps_guid = with_id.iter().any(|other| other.guid == version.guid);
        if with_id.is_empty() {
            ids.versions.remove(&version.id);
        }
        let with_guid = ids.by_guid.entry(version.guid).or_default();
        with_guid.retain(|id| keeps_guid || *id != version.id);
        if with_guid.is_empty() {
            ids.by_guid.remove(&version.guid);
        }
    }
}

/// Returns the versions that `version` refers to.
fn targets(version: &Version) -> impl Iterator<Item = VersionKey> {
    let references = version.content.references.iter();
    references
        .map(|reference| (name::within(version.context(), &reference.subject).into(), reference.version))
}
