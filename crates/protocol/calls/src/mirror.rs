//! What commands, brokers and the controller tell each other about mirrors (docs/design/mirroring.md).

use std::fmt::{self, Display};

use chronik_types::{Offset, SortedMap, TopicId};

/// The placeholder name in a [`Difference`] for items that the source may have, but does not list.
pub const UNLISTED: &str = "(unlisted)";

crate::field::messages! {
    /// An ACL, with the codes that the protocol has for its parts.
    pub struct SourceAcl {
        pub resource: i8,
        pub pattern: i8,
        pub name: String,
        pub principal: String,
        pub host: String,
        pub operation: i8,
        pub permission: i8,
    }

    /// Why a change was not made for a topic.
    pub struct Refusal {
        /// The topic's name; empty if the whole change is refused.
        pub topic: String,
        pub message: String,
    }

    /// Topics of a source, as a broker has found them.
    #[derive(Default)]
    pub struct Survey {
        pub cluster_id: Option<String>,
        pub topics: Vec<SourceTopic>,
    }

    /// A topic at the source.
    #[derive(Default)]
    pub struct SourceTopic {
        pub name: String,
        /// The topic's id; [`TopicId::ZERO`] if the source has no topic ids.
        pub id: TopicId,
        pub partitions: i32,
        pub replicas: i16,
        /// The highest leader epoch of the topic's partitions, or -1.
        pub leader_epoch: i32,
        /// The valid values of the settings that a mirror follows. Empty if they cannot be read.
        pub settings: SortedMap<String, String>,
        /// A broker's defaults for the retention limits and `cleanup.policy`. Set only if this cluster has a topic of
        /// the same name.
        pub defaults_here: SortedMap<String, String>,
        /// Whether the topic refuses all producers, as it does while it is mirrored or fenced by a cut-over.
        pub is_read_only: bool,
        /// Whether this cluster has a topic of that name, to which nothing was ever written.
        pub is_empty_here: bool,
        /// Whether this cluster's copy was started from a point in time, and every partition has since skipped the
        /// offsets before that time.
        pub has_begun_here: bool,
        /// Whether the topic is itself a copy, and has its topic id from this cluster.
        pub has_id_from_here: bool,
        /// A schema id in the topic's subjects that identifies a different schema in this cluster's registry.
        pub clashing_schema: Option<i32>,
    }

    /// What one broker knows of a mirror.
    #[derive(Default)]
    pub struct Status {
        pub mirror: String,
        /// The current problems, by area (docs/operate/mirroring.md#failures).
        pub problems: SortedMap<String, String>,
        /// The partitions that the broker leads in the requested topics, or its read-only ones if none are requested.
        pub partitions: Vec<PartitionStatus>,
        /// The producers that have written to a forwarding topic directly at the source within the last minute.
        pub unmoved: Vec<UnmovedProducer>,
        /// The mirrored groups that the broker coordinates. Empty if the call asks for specific topics.
        pub groups: Vec<GroupStatus>,
    }

    /// The copy of one partition.
    #[derive(Default)]
    pub struct PartitionStatus {
        pub topic: String,
        pub partition: i32,
        /// The high watermark here. For a topic that is writable again, the offset at which mirroring ended.
        pub end: i64,
        /// The source's high watermark, when it was last seen.
        pub source_end: Option<i64>,
        /// How many offsets the source has below the log's start here.
        pub missing_at_start: i64,
        /// For how long the leader would have noticed any producer that still writes to the source, because the topic
        /// was forwarding or got no records.
        pub watched_ms: Option<i64>,
        /// The age of the copy: every record that the source had committed this long ago is committed here. A failover
        /// would lose the later ones.
        pub lag_ms: Option<i64>,
        /// Whether the local log is known to be a prefix of the source's, and is being fetched.
        pub is_verified: bool,
        /// Whether the log will not be truncated any more, because it has been compared with the source's in a
        /// recovery, or is writable again.
        pub is_compared: bool,
        /// Whether no forwarded batch is in flight, and no more will be sent.
        pub is_drained: bool,
        /// The error of the last attempt to copy, if that is retried at once.
        pub error: Option<String>,
        pub failure: Option<Failure>,
    }

    /// The reason why a partition is no longer copied. The partition stays readable.
    pub struct Failure {
        pub remedy: Remedy,
        pub reason: String,
    }

    /// The operator's action that ends a [`Failure`], unless the source recovers first.
    #[derive(Copy)]
    pub enum Remedy {
        /// `chronik mirror recover`, which truncates the mirror.
        Truncate = 0,
        /// `chronik mirror recover --anew`, which copies the topic again.
        CopyAnew = 1,
        /// `chronik mirror recover` with either `--anew` or `--accept-gaps`.
        AcceptGaps = 2,
        /// Another action, described in [`Failure::reason`].
        Other = 3,
        /// `chronik tier recall`, so that the records that differ can be saved, and then `chronik mirror recover`.
        Recall = 4,
    }

    /// A producer that still writes to the source.
    pub struct UnmovedProducer {
        /// The producer's id, or -1 for all non-idempotent producers.
        pub producer_id: i64,
        pub topic: String,
        pub is_transactional: bool,
        /// The time since its last batch was copied.
        pub idle_ms: i64,
    }

    /// A group whose offsets follow the source, or have followed it.
    #[derive(Default)]
    pub struct GroupStatus {
        pub group: String,
        /// Whether the group has become active in this cluster, so that its offsets are no longer copied.
        pub has_moved: bool,
        pub has_members_at_source: bool,
        /// The time since its offsets were last equal to the source's.
        pub age_ms: Option<i64>,
    }

    /// The result of [`crate::CheckMirror`].
    #[derive(Default)]
    pub struct Report {
        pub brokers: usize,
        pub survey: Survey,
        pub findings: Vec<Finding>,
    }

    /// One line of a [`Report`].
    pub struct Finding {
        /// Whether the finding prevents mirroring. Otherwise it only reports something that the mirror does not copy.
        pub is_error: bool,
        pub text: String,
        pub remedy: String,
    }

    /// The result of [`crate::CompareMirrorState`].
    #[derive(Default)]
    pub struct Comparison {
        /// The number of the source's items that were compared.
        pub compared: usize,
        pub differences: Vec<Difference>,
        /// When records are compared: the offset ranges for which to call [`crate::CompareMirrorRecords`].
        pub ranges: Vec<SharedRange>,
        /// When groups are compared: the source's groups, which the caller compares with this cluster's.
        pub groups: Vec<SourceGroup>,
    }

    /// An item of the source that is not known to be the same here.
    pub struct Difference {
        pub name: String,
        /// The part of the item that differs, such as a partition or a key. Empty for the whole item.
        pub part: String,
        pub verdict: Verdict,
        pub impact: Impact,
        pub text: String,
    }

    /// The result of comparing an item.
    #[derive(Copy)]
    pub enum Verdict {
        Missing = 0,
        Differs = 1,
        NotChecked = 2,
        /// A client still uses the item at the source.
        InUse = 3,
    }

    /// The steps that a [`Difference`] blocks, unless the operator excludes it.
    #[derive(Copy)]
    pub enum Impact {
        Nothing = 0,
        /// It blocks switching the source off.
        Shutdown = 1,
        /// It blocks both a cut-over and switching the source off.
        Cutover = 2,
    }

    /// The offsets of a partition that both clusters have: from `from` up to, and excluding, `to`.
    pub struct SharedRange {
        pub topic: String,
        pub partition: i32,
        pub from: Offset,
        pub to: Offset,
    }

    /// A group at the source.
    #[derive(Default)]
    pub struct SourceGroup {
        pub name: String,
        pub is_share: bool,
        pub has_members: bool,
        /// Whether the group has offsets in any topic.
        pub has_offsets: bool,
        /// The group's offsets in the compared topics, by topic and partition. No offset is beyond the end of the copy.
        pub offsets: SortedMap<(String, i32), i64>,
        /// For a share group, a lower bound on the number of finished records above `offsets`.
        pub finished: i64,
    }

    /// The result of [`crate::CompareMirrorRecords`].
    #[derive(Default)]
    pub struct ComparedRecords {
        /// The offset at which the next call continues. It does not advance past an open transaction.
        pub next: Offset,
        /// Whether one of the clusters has deleted all records before `next`, so that they were not compared.
        pub has_expired: bool,
        /// The number of bytes that were read from the source.
        pub bytes: u64,
        /// The number of the source's records that compaction has removed from the log here.
        pub compacted: usize,
        /// Where and how the records first differ.
        pub difference: Option<String>,
        /// The committed records that have a key: all of them if the call sets `wants_keys`, and otherwise those from
        /// the first record that one side lacks.
        pub keys: Vec<KeyedRecord>,
        /// The last stable offset at the source. `own_end` is the one in this cluster.
        pub source_end: Offset,
        pub own_end: Offset,
        /// Whether the topic has been writable here for longer than `delete.retention.ms`, so that keys may have been
        /// deleted without leaving a tombstone.
        pub may_have_deleted: bool,
    }

    /// A committed record.
    #[derive(Copy)]
    pub struct KeyedRecord {
        /// A hash of its key.
        pub key: u64,
        pub offset: Offset,
        /// The clusters that have the record.
        pub side: Side,
        pub is_tombstone: bool,
    }

    /// The clusters of a mirror.
    #[derive(Copy, Default)]
    pub enum Side {
        #[default]
        Both = 0,
        Source = 1,
        Here = 2,
    }
}

impl SourceTopic {
    /// Whether the source mirrors this topic from this cluster, and so has no records of its own in it.
    pub fn is_copy_from_here(&self) -> bool {
        self.is_read_only && self.has_id_from_here
    }

    /// Whether a cut-over has fenced the topic at the source. A fenced topic and a mirrored one are both read-only, but
    /// the survey lists `compression.type` only for a mirrored one.
    pub fn is_fenced(&self) -> bool {
        self.is_read_only && !self.settings.contains_key("compression.type")
    }
}

impl Comparison {
    /// Adds a difference that prevents a cut-over.
    pub fn add(
        &mut self,
        verdict: Verdict,
        name: &str,
        part: impl Display,
        text: impl Display,
    ) -> &mut Difference {
        self.differences.push_mut(Difference {
            name: name.to_owned(),
            part: part.to_string(),
            verdict,
            impact: Impact::Cutover,
            text: text.to_string(),
        })
    }

    /// Like [`Comparison::add`], for a setting that has a different value here, or none.
    pub fn add_values(&mut self, name: &str, part: &str, there: &str, here: Option<&str>) -> &mut Difference {
        let here = here.filter(|here| !here.is_empty());
        let verdict = if here.is_some() { Verdict::Differs } else { Verdict::Missing };
        self.add(verdict, name, part, format!("{there} at the source, {} here", here.unwrap_or("none")))
    }

    pub fn merge(&mut self, other: Comparison) {
        self.compared += other.compared;
        self.differences.extend(other.differences);
        self.ranges.extend(other.ranges);
        self.groups.extend(other.groups);
    }
}

impl Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Verdict::Missing => "missing",
            Verdict::Differs => "differs",
            Verdict::NotChecked => "not checked",
            Verdict::InUse => "in use",
        })
    }
}

pub(crate) fn names(topics: &[SourceTopic]) -> Vec<&str> {
    topics.iter().map(|topic| &*topic.name).collect()
}
