//! Renders a metadata record as a JSON object, in the format of `kafka-dump-log
//! --cluster-metadata-decoder` (Kafka's generated `*JsonConverter` classes).
//!
//! `type` is the record's name, `version` its encoding version, and `data` its fields under Kafka's names. Ids are
//! base64url, bytes are standard base64, and a tagged field appears only if it differs from its default. A record of an
//! unknown type or version has its type number as `key` and its bytes as `hex` instead of `data`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use chronik_types::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, ProducerId, TopicId, uuid_to_text,
};
use serde::ser::{Serialize, SerializeMap, Serializer};
use uuid::Uuid;

use super::{Change, Name, Record};

impl Change {
    /// Returns the change as one line of JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(None)?;
        map.serialize_entry("type", self.record.name())?;
        map.serialize_entry("version", &self.version)?;
        if let Record::Unknown { key, body } = &self.record {
            map.serialize_entry("key", key)?;
            map.serialize_entry("hex", &format!("{body:x}"))?;
        } else {
            map.serialize_entry("data", &Versioned(&self.record, self.version))?;
        }
        map.end()
    }
}

/// A value whose JSON form depends on the version of the record that contains it.
pub(super) trait Json {
    fn json<S: Serializer>(&self, version: i16, to: S) -> Result<S::Ok, S::Error>;
}

/// A value with the version of its record.
pub(super) struct Versioned<'a, T>(pub(super) &'a T, pub(super) i16);

impl<T: Json> Serialize for Versioned<'_, T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.json(self.1, to)
    }
}

/// Implements [`Json`] for types that look the same in every version.
macro_rules! json_as {
    ($($($ty:ty),+ => |$it:ident| $shown:expr;)*) => {$($(
        impl Json for $ty {
            fn json<S: Serializer>(&self, _: i16, to: S) -> Result<S::Ok, S::Error> {
                let $it = self;
                $shown.serialize(to)
            }
        }
    )+)*};
}

json_as! {
    i8, i16, u16, i32, i64, bool => |number| number;
    NodeId, PartitionIndex, LeaderEpoch, PartitionEpoch, BrokerEpoch, ProducerId => |id| id.0;
    Uuid => |id| uuid_to_text(*id);
    TopicId => |id| id.to_string();
    Name => |text| **text;
    Bytes => |bytes| STANDARD.encode(bytes);
}

impl Json for f64 {
    fn json<S: Serializer>(&self, _: i16, to: S) -> Result<S::Ok, S::Error> {
        // JSON has no numbers for these, so Jackson writes strings.
        match *self {
            f64::INFINITY => to.serialize_str("Infinity"),
            f64::NEG_INFINITY => to.serialize_str("-Infinity"),
            number if number.is_nan() => to.serialize_str("NaN"),
            number => to.serialize_f64(number),
        }
    }
}

impl<T: Json> Json for Vec<T> {
    fn json<S: Serializer>(&self, version: i16, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(|element| Versioned(element, version)))
    }
}

impl<T: Json> Json for Option<T> {
    fn json<S: Serializer>(&self, version: i16, to: S) -> Result<S::Ok, S::Error> {
        self.as_ref().map(|value| Versioned(value, version)).serialize(to)
    }
}
