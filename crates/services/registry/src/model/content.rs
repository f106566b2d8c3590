//! A schema as the registry stores it, and the identifiers of schemas and versions.

use std::fmt;

use chronik_schema::{Format, Json};
use md5::{Digest, Md5};
use uuid::Uuid;

use super::fields::{Fields, Object};
use super::{Metadata, RuleSet};
use crate::error::{Code, Error};

/// Identifies a schema within a context. Ids count from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SchemaId(pub i32);

/// Identifies a version within a subject. Versions count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VersionNumber(pub i32);

/// Identifies a schema in all contexts and registries: the MD5 of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub Uuid);

impl VersionNumber {
    /// In a request, the subject's newest version that is not deleted.
    pub const LATEST: VersionNumber = VersionNumber(-1);
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl fmt::Display for VersionNumber {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// A reference to a version of another subject, whose types a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// An Avro full name, an import path, or the URL in a `$ref`.
    pub name: String,
    /// The referenced subject. A name without a context is in the context of the referring schema.
    pub subject: String,
    pub version: VersionNumber,
}

impl Reference {
    pub(crate) fn read(fields: Fields<'_>) -> Result<Reference, Error> {
        match (fields.text("name")?, fields.text("subject")?, fields.int("version")?) {
            (Some(name), Some(subject), Some(version)) => {
                Ok(Reference { name, subject, version: VersionNumber(version) })
            }
            _ => Err(Code::InvalidSchema.with("A reference needs a name, a subject and a version.")),
        }
    }

    fn to_json(&self) -> Object {
        Object::default()
            .with("name", &*self.name)
            .with("subject", &*self.subject)
            .with("version", self.version.0)
    }
}

/// Everything that makes two schemas differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    pub format: Format,
    pub text: String,
    pub references: Vec<Reference>,
    pub metadata: Option<Box<Metadata>>,
    pub rule_set: Option<Box<RuleSet>>,
}

impl Content {
    /// Reads the content of a request, a response or a record. The text is empty if there is none.
    ///
    /// # Errors
    /// `json` is not an object, or one of its members is invalid.
    pub fn from_json(json: &Json) -> Result<Content, Error> {
        Content::read(Fields::of("the schema", json)?)
    }

    pub(crate) fn read(fields: Fields<'_>) -> Result<Content, Error> {
        let text = fields.text("schema")?;
        let format = fields.text("schemaType")?;
        let format = format.as_deref().unwrap_or("AVRO");
        Ok(Content {
            text: text.unwrap_or_default(),
            metadata: fields.object("metadata", Metadata::read)?.map(Box::new),
            rule_set: fields.object("ruleSet", RuleSet::read)?.map(Box::new),
            references: fields.objects("references", Reference::read)?,
            format: Format::from_name(format).ok_or_else(|| {
                Code::InvalidSchema.with(format!("Invalid schema type {format}: use AVRO, JSON or PROTOBUF."))
            })?,
        })
    }

    /// Adds the content's members to `object`, in the order of the topic's records.
    pub(crate) fn write(&self, object: Object) -> Object {
        object
            .with("schemaType", self.format.name())
            .with_all("references", self.references.iter().map(Reference::to_json))
            .with("metadata", self.metadata.as_deref().map(Metadata::to_json))
            .with("ruleSet", self.rule_set.as_deref().map(RuleSet::to_json))
            .with("schema", &*self.text)
    }

    /// Returns the content as the body of a request.
    pub fn to_json(&self) -> Json {
        self.write(Object::default()).into()
    }

    /// Estimates the bytes that the content takes in memory.
    pub(crate) fn memory(&self) -> usize {
        let is_plain = self.metadata.is_none() && self.rule_set.is_none() && self.references.is_empty();
        if is_plain { self.text.len() } else { self.to_json().memory() }
    }

    pub fn guid(&self) -> Guid {
        let mut md5 = Md5::new();
        md5.update(&self.text);
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.0.to_be_bytes());
        }
        self.metadata.iter().for_each(|metadata| metadata.digest(&mut md5));
        self.rule_set.iter().for_each(|rule_set| rule_set.digest(&mut md5));
        Guid(Uuid::from_bytes(md5.finalize().into()))
    }

    /// Returns a property of the metadata.
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }
}
