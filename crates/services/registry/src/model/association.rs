//! An association binds the keys or the values of a topic to a subject.

use super::fields::{Fields, Object};
use crate::error::Error;

/// Whether the subject belongs to the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifecycle {
    /// Several topics may share the subject.
    Weak,
    /// The subject has no other association, and can be deleted with this one.
    Strong,
}

impl Lifecycle {
    pub(crate) fn read(fields: Fields<'_>) -> Result<Option<Lifecycle>, Error> {
        let name = fields.choice("lifecycle", &["WEAK", "STRONG"])?;
        Ok(name.map(|name| if name == "WEAK" { Lifecycle::Weak } else { Lifecycle::Strong }))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Lifecycle::Weak => "WEAK",
            Lifecycle::Strong => "STRONG",
        }
    }
}

/// The key of an association's record in `_schemas`. Listings are sorted by it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct AssociationKey {
    /// The topic's name.
    pub resource_name: String,
    /// The Kafka cluster's id.
    pub resource_namespace: String,
    pub resource_type: String,
    /// `key` or `value`.
    pub association_type: String,
    pub subject: String,
}

impl AssociationKey {
    pub(crate) fn read(fields: Fields<'_>) -> Result<AssociationKey, Error> {
        Ok(AssociationKey {
            resource_name: fields.required_text("resourceName")?,
            resource_namespace: fields.required_text("resourceNamespace")?,
            resource_type: fields.required_text("resourceType")?,
            association_type: fields.required_text("associationType")?,
            subject: fields.required_text("subject")?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Association {
    pub key: AssociationKey,
    pub guid: String,
    pub resource_id: String,
    pub lifecycle: Lifecycle,
    /// A frozen association can be removed only together with its subject.
    pub is_frozen: bool,
    /// The timestamps of its first and its last record.
    pub created_ms: i64,
    pub updated_ms: i64,
}

impl Association {
    /// Reads the value of a record.
    pub(crate) fn read(key: AssociationKey, fields: Fields<'_>, timestamp_ms: i64) -> Result<Self, Error> {
        Ok(Association {
            key,
            guid: fields.required_text("guid")?,
            resource_id: fields.required_text("resourceId")?,
            lifecycle: Lifecycle::read(fields)?.unwrap_or(Lifecycle::Weak),
            is_frozen: fields.flag("frozen")?.unwrap_or(false),
            created_ms: timestamp_ms,
            updated_ms: timestamp_ms,
        })
    }

    /// Adds the members that records and responses share to `object`, in the order of the records.
    pub(crate) fn write(&self, object: Object) -> Object {
        object
            .with("resourceName", &*self.key.resource_name)
            .with("resourceNamespace", &*self.key.resource_namespace)
            .with("resourceId", &*self.resource_id)
            .with("resourceType", &*self.key.resource_type)
            .with("associationType", &*self.key.association_type)
            .with("subject", &*self.key.subject)
            .with("lifecycle", self.lifecycle.name())
            .with("frozen", self.is_frozen)
    }

    /// Returns the association as listings show it.
    pub(crate) fn to_json(&self) -> Object {
        let object = self.write(Object::default().with("guid", &*self.guid));
        object.with("createTs", self.created_ms).with("updateTs", self.updated_ms)
    }
}
