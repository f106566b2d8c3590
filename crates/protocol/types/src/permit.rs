//! The one gate for deleting users' data: records, objects, rows of tables, and the state of groups
//! (docs/design/deleting.md).
//!
//! The code that removes or truncates takes a [`Permit`], and only [`Permit::decide`] makes one. After a recovery of the
//! quorum the metadata may be out of date. Until the operator confirms it, a deletion that only the metadata calls for
//! gets no permit.

use std::ops::Range;

use crate::{Name, Offset, PartitionIndex, TopicId};

/// The justification for a deletion, which decides whether it needs trusted metadata.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Basis {
    /// A user has asked for the deletion, and this node has seen the request or its record.
    Request,
    /// The node cannot work without the deletion.
    Necessity,
    /// The deletion follows from a setting in the metadata, or from the absence of something in it.
    Metadata,
}

macro_rules! reasons {
    ($($variant:ident = $name:literal, $basis:ident, loss: $is_loss:literal, $text:literal;)*) => {
        /// Why something is deleted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason {
            $(#[doc = $text] $variant,)*
        }

        impl Reason {
            pub const ALL: &[Reason] = &[$(Reason::$variant),*];

            /// Returns its name in metrics, calls and files.
            pub fn name(self) -> &'static str {
                match self { $(Reason::$variant => $name,)* }
            }

            /// Returns a phrase for users.
            pub fn text(self) -> &'static str {
                match self { $(Reason::$variant => $text,)* }
            }

            /// Whether users lose data by this deletion. Otherwise the data is a spare copy, or was already deleted for
            /// another reason.
            pub fn is_loss(self) -> bool {
                match self { $(Reason::$variant => $is_loss,)* }
            }

            fn basis(self) -> Basis {
                match self { $(Reason::$variant => Basis::$basis,)* }
            }
        }
    };
}

reasons! {
    DeleteRecords = "delete_records", Request, loss: true, "a DeleteRecords request, as from `chronik topic trim`";
    TopicDeleted = "topic_deleted", Request, loss: true, "the topic was deleted";
    KeepingEnded = "keeping_ended", Request, loss: true, "the deleted topic was purged, expired or undeleted";
    OffsetsDeleted = "offsets_deleted", Request, loss: true, "a request deleted the group or its offsets";
    TieringDisabled = "tiering_disabled", Request, loss: true, "tiering was switched off, or the recovered metadata lacks it";
    TableDropped = "table_dropped", Request, loss: true, "the table was dropped";
    RowsErased = "rows_erased", Request, loss: true, "`chronik table erase`";

    Diverged = "diverged", Necessity, loss: true, "the elected log does not have these records";
    LeaderStart = "leader_start", Necessity, loss: true, "a leader had deleted them";
    DiskFull = "disk_full", Necessity, loss: true, "the disk needed the space of the deleted topic";
    CopiedAgain = "copied_again", Necessity, loss: false, "the replica is replaced by a newer copy";
    Damaged = "damaged", Necessity, loss: false, "the log cannot be read, and is repaired";
    Begun = "begun", Necessity, loss: false, "the catalog of remote segments has recorded their deletion";
    OwnLog = "own_log", Necessity, loss: false, "the metadata log follows its leader and its snapshots";

    RetentionTime = "retention_time", Metadata, loss: true, "retention.ms";
    RetentionSize = "retention_size", Metadata, loss: true, "retention.bytes";
    Compaction = "compaction", Metadata, loss: true, "compaction, which keeps the last record of each key";
    MirrorStart = "mirror_start", Metadata, loss: true, "the mirror's source has deleted them, or the copy began later";
    MirrorDiverged = "mirror_diverged", Metadata, loss: true, "the mirror's source has other records there";
    MirrorOffsets = "mirror_offsets", Metadata, loss: true, "the mirror's source has no such offsets";
    OffsetRetention = "offset_retention", Metadata, loss: true, "offsets.retention.minutes";
    TableRetention = "table_retention", Metadata, loss: true, "chronik.table.retention.ms";
    TableDiverged = "table_diverged", Metadata, loss: true, "an upsert table follows its topic, which has lost records";
    KeptTime = "kept_time", Metadata, loss: true, "chronik.topic.undelete.ms";
    KeptSize = "kept_size", Metadata, loss: true, "chronik.topic.undelete.bytes";
    UnknownTopic = "unknown_topic", Metadata, loss: true, "the metadata has no such topic or partition";
    NotTiered = "not_tiered", Metadata, loss: true, "only in the bucket, and the metadata did not tier the topic";
    Unserved = "unserved", Metadata, loss: true, "in the bucket, and not served";
    LocalRetention = "local_retention", Metadata, loss: false, "the bucket has them";
    Reassigned = "reassigned", Metadata, loss: false, "the replica has left this broker";
    Obsolete = "obsolete", Metadata, loss: false, "the files or snapshots were replaced, or hold only deleted data";
}

impl Reason {
    /// Returns the reason with this [name](Reason::name).
    pub fn named(name: &str) -> Option<Reason> {
        Reason::ALL.iter().copied().find(|reason| reason.name() == name)
    }
}

/// The set of [`Reason`]s for which the metadata is known to be current, and so may be acted on. The default is the
/// empty set.
///
/// `chronik_config` derives a topic's `Trust` from the metadata, together with the topic's settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trust(u64);

const _: () = assert!(Reason::ALL.len() <= u64::BITS as usize, "each reason needs a bit of `Trust`");

impl Trust {
    /// The trust of a cluster that has no unconfirmed recovery.
    pub const FULL: Trust = Trust(u64::MAX);

    /// Returns the set of exactly these reasons.
    pub fn only(reasons: impl Iterator<Item = Reason>) -> Trust {
        Trust(reasons.fold(0, |bits, reason| bits | 1 << reason as u32))
    }
}

/// The part of a topic that a deletion removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Everything that the deleting component has of the topic.
    Everything,
    /// The records at these offsets of a partition. Compaction takes only some of them.
    Offsets(PartitionIndex, Range<Offset>),
    /// This many rows of the topic's table.
    Rows(u64),
    /// A group's position in the topic.
    Group(Name),
}

/// A deletion that a component intends to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub reason: Reason,
    /// The topic's name; empty if only the id is known.
    pub topic: Name,
    /// The topic's id; [`TopicId::ZERO`] if only the name is known.
    pub topic_id: TopicId,
    pub extent: Extent,
}

impl Deletion {
    /// Returns the deletion of everything that the deleting component has of a topic.
    pub fn of_topic(reason: Reason, topic: &Name, topic_id: TopicId) -> Deletion {
        Deletion { reason, topic: topic.clone(), topic_id, extent: Extent::Everything }
    }
}

/// The proof that a deletion may be carried out.
#[derive(Debug)]
pub struct Permit(Deletion);

impl Permit {
    /// Decides whether a deletion may be carried out now. A deleter that gets `None` asks again when its settings change.
    pub fn decide(trust: Trust, deletion: Deletion) -> Option<Permit> {
        let is_trusted = trust.0 & 1 << deletion.reason as u32 != 0;
        let is_permitted = match deletion.reason.basis() {
            Basis::Request | Basis::Necessity => true,
            Basis::Metadata => is_trusted || crate::planted!(TrustRecoveredMetadata),
        };
        is_permitted.then_some(Permit(deletion))
    }

    /// Like [`Permit::decide`], for a reason that is permitted whatever the metadata says.
    ///
    /// # Panics
    /// The reason depends on the metadata.
    pub fn require(deletion: Deletion) -> Permit {
        Permit::decide(Trust::default(), deletion).expect("the reason does not depend on the metadata")
    }

    /// Returns the permit for a log without users' records: the metadata log, or that of a test.
    pub fn for_own_log() -> Permit {
        Permit::require(Deletion::of_topic(Reason::OwnLog, &Name::default(), TopicId::ZERO))
    }

    /// Returns what is permitted.
    pub fn deletion(&self) -> &Deletion {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permitted(trust: Trust) -> String {
        let is_permitted = |reason: &&Reason| {
            Permit::decide(trust, Deletion::of_topic(**reason, &"t".into(), TopicId::ZERO)).is_some()
        };
        Reason::ALL.iter().filter(is_permitted).map(|reason| reason.name()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn unconfirmed_metadata_permits_only_requests_and_necessities() {
        let always = "delete_records topic_deleted keeping_ended offsets_deleted tiering_disabled table_dropped \
                      rows_erased diverged leader_start disk_full copied_again damaged begun own_log";
        assert_eq!(permitted(Trust::default()), always);
        let shortened = Trust::only([Reason::RetentionSize].into_iter());
        assert_eq!(permitted(shortened), format!("{always} retention_size"));
        assert_eq!(permitted(Trust::FULL).split(' ').count(), Reason::ALL.len());
    }
}
