//! Where a value can come from, in Kafka's order of precedence.

use std::borrow::Borrow;

use chronik_types::SortedMap;

use super::{Scope, Value, find};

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

impl<K: Borrow<str> + Ord, V: AsRef<str>> Lookup for SortedMap<K, V> {
    fn get(&self, name: &str) -> Option<&str> {
        SortedMap::get(self, name).map(AsRef::as_ref)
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

    /// Returns the value of a broker key from the most specific layer that sets it. A dynamic value that is out of
    /// range is clamped. Any other invalid value is ignored.
    pub(super) fn set(&self, name: &str) -> Option<Value> {
        let key = find(Scope::Broker, name)?;
        let stored =
            [self.broker, self.cluster].into_iter().find_map(|layer| key.parse_stored(layer.get(name)?));
        stored.or_else(|| key.parse(self.file.get(name)?).ok())
    }
}
