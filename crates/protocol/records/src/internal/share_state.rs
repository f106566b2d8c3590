//! The records of `__share_group_state` in Kafka's encoding: `ShareSnapshot` and `ShareUpdate`.

use bytes::Bytes;
use chronik_types::codec::{DecodeError, Reader, Schema};
use chronik_types::share::SharePartitionKey;

use crate::internal::encoded::{Encoded, encode_key};

include!(concat!(env!("OUT_DIR"), "/share_state.rs"));

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// The version in which values are written.
const VERSION: i16 = 0;

/// The type, the name and the newest value version of every kind of record that can be read.
pub const RECORD_TYPES: &[(i16, &str, i16)] = &[
    (SNAPSHOT, "ShareSnapshot", SnapshotValue::VERSION_MAX),
    (UPDATE, "ShareUpdate", UpdateValue::VERSION_MAX),
];

/// One record about a share partition.
pub enum Record {
    /// Replaces the state, or with `None` deletes it.
    Snapshot(SharePartitionKey, Option<SnapshotValue>),
    Update(SharePartitionKey, UpdateValue),
}

impl Record {
    pub fn encode(self) -> Encoded {
        let (kind, SharePartitionKey { group, topic, partition }, value) = match self {
            Record::Snapshot(key, value) => {
                (SNAPSHOT, key, value.map(|value| value.encode_versioned(VERSION)))
            }
            Record::Update(key, value) => (UPDATE, key, Some(value.encode_versioned(VERSION))),
        };
        Encoded { key: encode_key(kind, &StateKey { group, topic, partition }), value }
    }

    /// Reads a record; `None` for an unknown kind, and for a tombstone under an update's key.
    ///
    /// # Errors
    /// The key or value is malformed, or the value's version is unknown.
    pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        let mut from = Reader::of_record(key.clone());
        let kind = from.i16("record type")?;
        if kind != SNAPSHOT && kind != UPDATE {
            return Ok(None);
        }
        let StateKey { group, topic, partition } = StateKey::read_at(&mut from, 0)?;
        let key = SharePartitionKey { group, topic, partition };
        Ok(match (kind, value.cloned()) {
            (SNAPSHOT, value) => {
                Some(Record::Snapshot(key, value.map(Schema::decode_versioned).transpose()?))
            }
            (_, Some(value)) => Some(Record::Update(key, Schema::decode_versioned(value)?)),
            // Only the snapshot's key has tombstones.
            (_, None) => None,
        })
    }
}
