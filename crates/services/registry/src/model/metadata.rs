//! The metadata of a schema: tags of its fields, and properties. It is part of the schema's identity.

use chronik_schema::Json;
use chronik_types::{SortedMap, SortedSet};
use md5::{Digest, Md5};

use super::fields::{Fields, Object};
use crate::error::Error;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The tags of each field path.
    pub tags: SortedMap<String, SortedSet<String>>,
    pub properties: SortedMap<String, String>,
    /// The names of properties that Confluent encrypts if it has a secret. We store them as they come.
    pub sensitive: SortedSet<String>,
}

impl Metadata {
    /// The property that holds the version number, which makes equal texts distinct versions.
    pub(crate) const VERSION: &str = "confluent:version";
    /// The property that lists field names which must not be used, separated by commas.
    pub(crate) const RESERVED: &str = "confluent:reserved";

    pub(crate) fn read(fields: Fields<'_>) -> Result<Metadata, Error> {
        let tags = |tags: Fields<'_>| tags.0.keys().map(|path| Ok((path.clone(), tags.set(path)?))).collect();
        Ok(Metadata {
            tags: fields.object("tags", tags)?.unwrap_or_default(),
            properties: fields.map("properties")?,
            sensitive: fields.set("sensitive")?,
        })
    }

    pub(crate) fn to_json(&self) -> Object {
        Object::default()
            .with_map("tags", &self.tags, |tags| Json::array(tags.iter().cloned()))
            .with_map("properties", &self.properties, |value| value.clone().into())
            .with_all("sensitive", self.sensitive.iter().cloned())
    }

    pub(super) fn digest(&self, md5: &mut Md5) {
        md5.update([1]);
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|text| md5.update(text));
    }

    /// Adds the entries of `later`, which replace those of the same name.
    pub(crate) fn merged(mut self, later: Metadata) -> Metadata {
        self.tags.extend(later.tags);
        self.properties.extend(later.properties);
        self.sensitive.extend(later.sensitive);
        self
    }

    /// Returns the metadata without its version property, or `None` if that property was its only content.
    pub(crate) fn without_version(&self) -> Option<Metadata> {
        let mut rest = self.clone();
        let had_version = rest.properties.remove(Metadata::VERSION).is_some();
        (!had_version || rest != Metadata::default()).then_some(rest)
    }
}
