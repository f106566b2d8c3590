//! Reads and writes the members of JSON objects.
//!
//! Reading is as tolerant as Confluent's: a null is an absent member, unknown members are ignored, and a
//! scalar is converted where that loses nothing (`7` for a string, `"7"` for a number).

use chronik_schema::Json;
use chronik_schema::json::Members;
use chronik_types::{SortedMap, SortedSet};

use crate::error::{Code, Error};

/// The members of an object that is being read. Errors are [`Code::BadRequest`], and name the member.
#[derive(Clone, Copy)]
pub(crate) struct Fields<'a>(pub(crate) &'a Members);

fn mistyped(name: &str, expected: &str) -> Error {
    Code::BadRequest.with(format!("'{name}' must be {expected}."))
}

fn text(name: &str, value: &Json) -> Result<String, Error> {
    match value {
        Json::String(text) | Json::Number(text) => Ok(text.clone()),
        Json::Bool(value) => Ok(value.to_string()),
        _ => Err(mistyped(name, "a string")),
    }
}

impl<'a> Fields<'a> {
    pub(crate) fn of(name: &str, value: &'a Json) -> Result<Fields<'a>, Error> {
        value.as_object().map(Fields).ok_or_else(|| mistyped(name, "a JSON object"))
    }

    /// Returns whether the member is there, even as a null.
    pub(crate) fn mentions(self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn get(self, name: &str) -> Option<&'a Json> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    pub(crate) fn text(self, name: &str) -> Result<Option<String>, Error> {
        self.get(name).map(|value| text(name, value)).transpose()
    }

    pub(crate) fn required_text(self, name: &str) -> Result<String, Error> {
        self.text(name)?.ok_or_else(|| mistyped(name, "a string"))
    }

    /// Reads a string that must be one of `choices`.
    pub(crate) fn choice(self, name: &str, choices: &[&'static str]) -> Result<Option<&'static str>, Error> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let found = choices.iter().copied().find(|choice| *choice == text);
        found.map(Some).ok_or_else(|| mistyped(name, &format!("one of {}", choices.join(", "))))
    }

    pub(crate) fn int(self, name: &str) -> Result<Option<i32>, Error> {
        let int = |value: &Json| match value {
            Json::String(text) | Json::Number(text) => text.parse().ok(),
            _ => None,
        };
        self.get(name).map(|value| int(value).ok_or_else(|| mistyped(name, "a 32-bit integer"))).transpose()
    }

    pub(crate) fn required_int(self, name: &str) -> Result<i32, Error> {
        self.int(name)?.ok_or_else(|| mistyped(name, "a 32-bit integer"))
    }

    pub(crate) fn flag(self, name: &str) -> Result<Option<bool>, Error> {
        let flag = |value: &Json| value.as_bool().or_else(|| value.as_str()?.parse().ok());
        self.get(name).map(|value| flag(value).ok_or_else(|| mistyped(name, "true or false"))).transpose()
    }

    /// Reads a nested object with `read`.
    pub(crate) fn object<T>(
        self,
        name: &str,
        read: impl FnOnce(Fields<'a>) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        self.get(name).map(|value| read(Fields::of(name, value)?)).transpose()
    }

    fn items(self, name: &str) -> Result<&'a [Json], Error> {
        self.get(name).map_or(Ok(&[]), |value| value.as_array().ok_or_else(|| mistyped(name, "an array")))
    }

    /// Reads an array of objects with `read`. An absent one is empty.
    pub(crate) fn objects<T>(
        self,
        name: &str,
        read: impl Fn(Fields<'a>) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        self.items(name)?.iter().map(|item| read(Fields::of(name, item)?)).collect()
    }

    pub(crate) fn texts(self, name: &str) -> Result<Vec<String>, Error> {
        self.items(name)?.iter().map(|item| text(name, item)).collect()
    }

    pub(crate) fn set(self, name: &str) -> Result<SortedSet<String>, Error> {
        self.texts(name).map(SortedSet::from_iter)
    }

    /// Reads an object whose members are strings.
    pub(crate) fn map(self, name: &str) -> Result<SortedMap<String, String>, Error> {
        let read = |map: Fields<'_>| {
            let present = map.0.iter().filter(|(_, value)| !value.is_null());
            present.map(|(key, value)| Ok((key.clone(), text(key, value)?))).collect()
        };
        Ok(self.object(name, read)?.unwrap_or_default())
    }
}

/// An object that is being written. It leaves out nulls.
#[derive(Default)]
pub(crate) struct Object(Members);

impl Object {
    pub(crate) fn with(mut self, name: &str, value: impl Into<Json>) -> Object {
        let value = value.into();
        if !value.is_null() {
            self.0.insert(name.to_owned(), value);
        }
        self
    }

    /// Estimates the bytes that the members take in memory.
    pub(crate) fn memory(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.memory()).sum()
    }

    /// Adds the members of another object.
    pub(crate) fn merged(mut self, other: Object) -> Object {
        self.0.extend(other.0);
        self
    }

    /// Adds an array, unless it is empty.
    pub(crate) fn with_all<T: Into<Json>>(self, name: &str, items: impl IntoIterator<Item = T>) -> Object {
        let items: Vec<Json> = items.into_iter().map(Into::into).collect();
        self.with(name, (!items.is_empty()).then_some(Json::Array(items)))
    }

    /// Adds an object, unless it is empty.
    pub(crate) fn with_map<T>(
        self,
        name: &str,
        map: &SortedMap<String, T>,
        json: impl Fn(&T) -> Json,
    ) -> Object {
        let members = map.iter().map(|(key, value)| (key.as_str(), json(value)));
        self.with(name, (!map.is_empty()).then(|| Json::object(members)))
    }
}

impl From<Object> for Json {
    fn from(object: Object) -> Json {
        Json::from(object.0)
    }
}
