//! The records of `_schemas`. Keys and values are JSON.
//!
//! Compaction compares the bytes of keys, so ours have Confluent's members in Confluent's order. Other
//! spellings of the same key are read too: those of old Confluent releases, of Karapace and of Redpanda.
//! No other key types are written, because Confluent fails on them.

use std::fmt::Write;

use chronik_schema::Json;
use chronik_schema::json::Quoted;

use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::model::{
    Association, AssociationKey, Config, Content, Level, Mode, SchemaId, VersionNumber, name,
};

const TENANT: &str = "default";
/// The member of a config record that holds the highest id of a context. Other registries ignore it.
pub(crate) const HIGHEST_ID: &str = "chronikHighestId";

/// A record of `_schemas`. Without a value, it is a tombstone for its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: String,
    pub value: Option<String>,
}

/// What a record is about. An empty subject is the default context as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(String, VersionNumber),
    /// Soft-deletes the versions that precede the record, up to the one in its value.
    DeleteSubject(String),
    /// Forgets the soft-deleted versions of a subject or a context.
    ClearSubject(String),
    Config(String),
    Mode(String),
    Context(String),
    Association(AssociationKey),
    Noop,
}

fn with_subject(object: Object, subject: &str) -> Object {
    object.with("subject", Some(subject).filter(|subject| !subject.is_empty()))
}

/// Escapes the characters of a key or a value that are beyond the Basic Multilingual Plane, as Confluent does.
fn escaped(text: String) -> String {
    if text.is_ascii() {
        return text;
    }
    let escape = |char: char| match char.encode_utf16(&mut [0; 2]) {
        [high, low] => format!("\\u{high:04X}\\u{low:04X}"),
        _ => char.to_string(),
    };
    text.chars().map(escape).collect()
}

impl Key {
    pub(crate) fn read(fields: Fields<'_>) -> Result<Key, Error> {
        let subject = || fields.text("subject").map(Option::unwrap_or_default);
        Ok(match &*fields.required_text("keytype")? {
            "SCHEMA" => Key::Schema(subject()?, VersionNumber(fields.required_int("version")?)),
            "DELETE_SUBJECT" => Key::DeleteSubject(subject()?),
            "CLEAR_SUBJECT" => Key::ClearSubject(subject()?),
            "CONFIG" => Key::Config(subject()?),
            "MODE" => Key::Mode(subject()?),
            "CONTEXT" => Key::Context(fields.required_text("context")?),
            "ASSOC" => Key::Association(AssociationKey::read(fields)?),
            "NOOP" => Key::Noop,
            other => return Err(Code::BadRequest.with(format!("The key type {other} is unknown."))),
        })
    }

    /// Returns the key as we and Confluent spell it.
    pub(crate) fn text(&self) -> String {
        let (keytype, subject, members): (_, &str, &[(&str, &str)]) = match self {
            Key::Schema(subject, _) => ("SCHEMA", subject, &[]),
            Key::DeleteSubject(subject) => ("DELETE_SUBJECT", subject, &[]),
            Key::ClearSubject(subject) => ("CLEAR_SUBJECT", subject, &[]),
            Key::Config(subject) => ("CONFIG", subject, &[]),
            Key::Mode(subject) => ("MODE", subject, &[]),
            Key::Context(context) => ("CONTEXT", "", &[("tenant", TENANT), ("context", context)]),
            Key::Association(key) => (
                "ASSOC",
                "",
                &[
                    ("tenant", TENANT),
                    ("resourceName", &key.resource_name),
                    ("resourceNamespace", &key.resource_namespace),
                    ("resourceType", &key.resource_type),
                    ("associationType", &key.association_type),
                    ("subject", &key.subject),
                ],
            ),
            Key::Noop => ("NOOP", "", &[]),
        };
        let mut text = String::with_capacity(80 + subject.len());
        text.extend([r#"{"keytype":""#, keytype, "\""]);
        for (name, value) in
            members.iter().copied().chain((!subject.is_empty()).then_some(("subject", subject)))
        {
            let _ = write!(text, r#","{name}":{}"#, Quoted(value));
        }
        let _ = match self {
            Key::Schema(_, version) => write!(text, r#","version":{version},"magic":1}}"#),
            _ => write!(text, r#","magic":0}}"#),
        };
        escaped(text)
    }

    fn with(&self, value: Object) -> Record {
        Record { key: self.text(), value: Some(escaped(Json::from(value).to_string())) }
    }
}

impl Record {
    pub(crate) fn schema(
        subject: &str,
        version: VersionNumber,
        id: SchemaId,
        content: &Content,
        is_deleted: bool,
    ) -> Record {
        let value = with_subject(Object::default(), subject).with("version", version.0).with("id", id.0);
        Key::Schema(subject.to_owned(), version).with(content.write(value).with("deleted", is_deleted))
    }

    pub(crate) fn delete_subject(subject: &str, up_to: VersionNumber) -> Record {
        let value = with_subject(Object::default(), subject).with("version", up_to.0);
        Key::DeleteSubject(subject.to_owned()).with(value)
    }

    pub(crate) fn clear_subject(scope: &str) -> Record {
        Key::ClearSubject(scope.to_owned()).with(with_subject(Object::default(), scope))
    }

    pub(crate) fn config(scope: &str, config: &Config) -> Record {
        let value = config.write(with_subject(Object::default(), scope), Config::STORED_LEVEL);
        Key::Config(scope.to_owned()).with(value)
    }

    /// Returns the record that stores a context's highest id. It is needed once no version has that id, or compaction
    /// would let the id be reused.
    pub(crate) fn highest_id(context: &str, id: SchemaId) -> Record {
        let subject = name::join(context, name::HIGHEST_ID);
        // Include a level, so that other registries treat the record as an ordinary config record.
        let value = with_subject(Object::default(), &subject).with(Config::STORED_LEVEL, "BACKWARD");
        Key::Config(subject).with(value.with(HIGHEST_ID, id.0))
    }

    /// Returns the record that stores the default level from another registry's configuration file. To that registry it
    /// is the config of an unused subject.
    pub fn kept_level(level: Level) -> Record {
        Record::config(name::KEPT_LEVEL, &Config { level: Some(level), ..Config::default() })
    }

    pub(crate) fn mode(scope: &str, mode: Mode) -> Record {
        Key::Mode(scope.to_owned()).with(with_subject(Object::default(), scope).with("mode", mode.name()))
    }

    pub(crate) fn context(context: &str) -> Record {
        Key::Context(context.to_owned())
            .with(Object::default().with("tenant", TENANT).with("context", context))
    }

    pub(crate) fn association(association: &Association) -> Record {
        let value = Object::default().with("guid", &*association.guid).with("tenant", TENANT);
        Key::Association(association.key.clone()).with(association.write(value))
    }

    /// Returns the size of key and value together.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, String::len)
    }
}
