//! Control record keys and the two transaction markers (KIP-98).
//!
//! The values of the quorum's control records (leader change, snapshot header and footer, `kraft.version`, voters) are
//! generated Kafka messages. They are encoded elsewhere and opaque here.

use chronik_types::{Millis, ProducerEpoch, ProducerId};

use super::{BatchBuilder, Compression, NewRecord, Validated};
use super::{BatchError, Record};

/// The type of a control record (`ControlRecordType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i16)]
pub enum ControlType {
    /// Marks a transaction as aborted.
    Abort = 0,
    /// Marks a transaction as committed.
    Commit = 1,
    /// `LeaderChangeMessage` (KIP-595).
    LeaderChange = 2,
    /// `SnapshotHeaderRecord` (KIP-630).
    SnapshotHeader = 3,
    /// `SnapshotFooterRecord` (KIP-630).
    SnapshotFooter = 4,
    /// `KRaftVersionRecord` (KIP-853).
    KRaftVersion = 5,
    /// `VotersRecord` (KIP-853).
    KRaftVoters = 6,
}

impl ControlType {
    /// Every type, in the order of their numbers.
    pub const ALL: [ControlType; 7] = [
        ControlType::Abort,
        ControlType::Commit,
        ControlType::LeaderChange,
        ControlType::SnapshotHeader,
        ControlType::SnapshotFooter,
        ControlType::KRaftVersion,
        ControlType::KRaftVoters,
    ];

    /// The key of such a control record: version 0 and the type, both i16.
    pub fn key(self) -> [u8; 4] {
        let [high, low] = (self as i16).to_be_bytes();
        [0, 0, high, low]
    }

    /// Reads a control record's key. `None` for a type that is not known, which readers skip.
    ///
    /// # Errors
    /// `Record` if the key is too short or its version negative.
    pub fn of(record: &Record<'_>) -> Result<Option<ControlType>, BatchError> {
        let key = record.key.unwrap_or_default();
        let malformed = BatchError::Record { index: 0, reason: "the key is not that of a control record" };
        let Some(&[a, b, c, d]) = key.first_chunk() else { return Err(malformed) };
        if i16::from_be_bytes([a, b]) < 0 {
            return Err(malformed);
        }
        let number = i16::from_be_bytes([c, d]);
        Ok(ControlType::ALL.into_iter().find(|&control_type| control_type as i16 == number))
    }
}

/// The content of a transaction marker (`EndTransactionMarker`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTxnMarker {
    /// Commit or abort.
    pub commit: bool,
    /// The epoch of the transaction coordinator that wrote the marker, which is the leader epoch of its state
    /// partition.
    pub coordinator_epoch: i32,
}

impl EndTxnMarker {
    /// Returns the control type for the marker's key.
    pub fn control_type(self) -> ControlType {
        if self.commit { ControlType::Commit } else { ControlType::Abort }
    }

    /// The value: version 0 (i16) and the coordinator epoch (i32).
    pub fn value(self) -> [u8; 6] {
        let [a, b, c, d] = self.coordinator_epoch.to_be_bytes();
        [0, 0, a, b, c, d]
    }

    /// Returns the batch that ends a transaction of this producer.
    pub fn batch(self, id: ProducerId, epoch: ProducerEpoch, now: Millis) -> Validated {
        let mut builder =
            BatchBuilder::new(Compression::None).producer(id, epoch, -1).transactional().control();
        let key = self.control_type().key();
        let value = self.value();
        builder.push(NewRecord { timestamp: now, key: Some(&key), value: Some(&value), headers: &[] });
        builder.build_validated()
    }

    /// Reads a marker; `None` if the record is another control record.
    ///
    /// # Errors
    /// `Record` if key or value are malformed.
    pub fn of(record: &Record<'_>) -> Result<Option<EndTxnMarker>, BatchError> {
        let commit = match ControlType::of(record)? {
            Some(ControlType::Commit) => true,
            Some(ControlType::Abort) => false,
            _ => return Ok(None),
        };
        // Later versions may append fields.
        match record.value.and_then(<[u8]>::first_chunk) {
            Some(&[high, low, a, b, c, d]) if i16::from_be_bytes([high, low]) >= 0 => {
                Ok(Some(EndTxnMarker { commit, coordinator_epoch: i32::from_be_bytes([a, b, c, d]) }))
            }
            _ => Err(BatchError::Record { index: 0, reason: "not the value of a transaction marker" }),
        }
    }
}
