//! Reads the members (fields) of the JSON objects in a request body.
//!
//! A null counts as an absent member. A member of another type is converted where that loses nothing (`"7"` for a
//! number, `7` for a string), and is refused otherwise. It is never ignored, because the record would then be written
//! differently from what the client meant.

use chronik_schema::{Json, UnknownMembers};

use crate::reply::Reply;

#[derive(Clone, Copy)]
pub(super) struct Members<'a> {
    object: &'a Json,
    /// The status of a refusal, which differs between the versions of the API.
    status: i32,
}

impl<'a> Members<'a> {
    pub(super) fn of_v2(object: &'a Json) -> Members<'a> {
        Members { object, status: 422 }
    }

    pub(super) fn of_v3(object: &'a Json) -> Members<'a> {
        Members { object, status: 400 }
    }

    pub(super) fn get(self, name: &str) -> Option<&'a Json> {
        self.object.get(name).filter(|value| !value.is_null())
    }

    pub(super) fn text(self, name: &str) -> Result<Option<&'a str>, Reply> {
        match self.get(name) {
            None => Ok(None),
            Some(Json::String(text) | Json::Number(text)) => Ok(Some(text)),
            Some(_) => Err(self.mistyped(name, "a string")),
        }
    }

    pub(super) fn integer(self, name: &str) -> Result<Option<i64>, Reply> {
        let integer = |value: &Json| value.as_whole().or_else(|| value.as_str()?.trim().parse().ok());
        self.get(name)
            .map(|value| integer(value).ok_or_else(|| self.mistyped(name, "an integer")))
            .transpose()
    }

    /// Checks that this is an object with no other members than `known`. Without this check, a misspelt `value` would
    /// write a tombstone.
    pub(super) fn check(self, known: &[&str], unknown: UnknownMembers) -> Result<(), Reply> {
        let known_list = || known.join(", ");
        let Some(members) = self.object.as_object() else {
            return Err(Reply::error(self.status, format!("An object with {} is expected.", known_list())));
        };
        match members.keys().find(|name| !known.contains(&name.as_str())) {
            Some(name) if unknown == UnknownMembers::Refuse => {
                Err(Reply::error(self.status, format!("'{name}' is none of {}.", known_list())))
            }
            _ => Ok(()),
        }
    }

    fn mistyped(self, name: &str, expected: &str) -> Reply {
        Reply::error(self.status, format!("'{name}' must be {expected}."))
    }
}
