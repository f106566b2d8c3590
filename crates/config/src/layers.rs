//! Where a value can come from, in Kafka's order of precedence.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::setting::{Known, Setting};
use super::{ConfigError, Scope, Value, find};

/// A set of overrides: key name to text value.
pub trait Lookup {
    /// The value that is set here for `name`.
    fn get(&self, name: &str) -> Option<&str>;

    /// The names that are set here; empty if they cannot be listed.
    fn set_names(&self) -> Vec<&str> {
        Vec::new()
    }
}

/// No overrides.
pub struct NoOverrides;

impl Lookup for NoOverrides {
    fn get(&self, _name: &str) -> Option<&str> {
        None
    }
}

impl<K: Borrow<str> + Ord, V: AsRef<str>> Lookup for BTreeMap<K, V> {
    fn get(&self, name: &str) -> Option<&str> {
        BTreeMap::get(self, name).map(AsRef::as_ref)
    }

    fn set_names(&self) -> Vec<&str> {
        self.keys().map(Borrow::borrow).collect()
    }
}

impl<K: Borrow<str> + Ord, V: AsRef<str>> Lookup for imbl::OrdMap<K, V> {
    fn get(&self, name: &str) -> Option<&str> {
        imbl::OrdMap::get(self, name).map(AsRef::as_ref)
    }

    fn set_names(&self) -> Vec<&str> {
        self.keys().map(Borrow::borrow).collect()
    }
}

/// The sources of a broker's configuration, by precedence: its dynamic overrides, the cluster-wide ones, then its file.
#[derive(Clone, Copy)]
pub struct Layers<'a> {
    /// Dynamic overrides of this broker (`ConfigRecord` of broker `"1"`).
    pub broker: &'a dyn Lookup,
    /// Dynamic overrides of all brokers (`ConfigRecord` of broker `""`).
    pub cluster: &'a dyn Lookup,
    /// The static configuration: file, environment and command line.
    pub file: &'a dyn Lookup,
}

impl Layers<'_> {
    /// Returns empty layers, so that every key has its default.
    pub fn none() -> Layers<'static> {
        Layers { broker: &NoOverrides, cluster: &NoOverrides, file: &NoOverrides }
    }
}

impl Layers<'_> {
    /// The value that is set for a broker key, the most specific layer first. A dynamic value that is out of range
    /// counts as the nearest valid one, and any other text that does not parse as absent.
    pub(super) fn set(&self, name: &str) -> Option<Value> {
        let key = find(Scope::Broker, name)?;
        let stored =
            [self.broker, self.cluster].into_iter().find_map(|layer| key.parse_stored(layer.get(name)?));
        stored.or_else(|| key.parse(self.file.get(name)?).ok())
    }
}

/// Reads the static configuration strictly: an invalid value is an error.
pub(super) struct FileReader<'a>(pub(super) &'a dyn Lookup);

impl FileReader<'_> {
    /// Reads a key's value, or else its default. `None` is Kafka's null.
    pub(super) fn value(&self, name: &'static str) -> Result<Option<Value>, ConfigError> {
        let key = find(Scope::Broker, name).expect("the name is in the table");
        match self.0.get(name) {
            Some(text) => key.parse(text).map(Some),
            None => Ok(key.default_value()),
        }
    }

    pub(super) fn get<T: Setting>(&self, key: Known) -> Result<T, ConfigError> {
        self.value(key.name).map(T::of)
    }

    /// Parses each element of a list.
    pub(super) fn each<T>(
        &self,
        key: Known,
        parse: impl Fn(&str) -> Result<T, ConfigError>,
    ) -> Result<Vec<T>, ConfigError> {
        self.list(key.name)?.iter().map(|element| parse(element)).collect()
    }

    pub(super) fn text(&self, name: &'static str) -> Result<Option<String>, ConfigError> {
        Ok(self.value(name)?.map(|value| value.to_string()))
    }

    /// Reads a string. An empty string counts as unset.
    pub(super) fn some_text(&self, name: &'static str) -> Result<Option<Arc<str>>, ConfigError> {
        self.value(name).map(Setting::of)
    }

    /// Reads a number. Negative and null values count as zero.
    pub(super) fn size(&self, name: &'static str) -> Result<u64, ConfigError> {
        self.value(name).map(Setting::of)
    }

    pub(super) fn flag(&self, name: &'static str) -> Result<bool, ConfigError> {
        self.value(name).map(Setting::of)
    }

    /// Reads a list. Null counts as empty.
    pub(super) fn list(&self, name: &'static str) -> Result<Vec<Arc<str>>, ConfigError> {
        self.value(name).map(Setting::of)
    }

    /// Reads a list, and fails if it is unset or empty.
    pub(super) fn required_list(&self, name: &'static str) -> Result<Vec<Arc<str>>, ConfigError> {
        let list = self.list(name)?;
        if list.is_empty() { Err(missing(name)) } else { Ok(list) }
    }
}

pub(super) fn missing(name: &str) -> ConfigError {
    ConfigError::Missing(name.to_owned())
}
