//! What commands, brokers and the controller tell each other about mirrors (docs/design/mirroring.md).

use std::fmt::{self, Display};

use chronik_types::{Offset, SortedMap, TopicId};

/// The name in a [`Difference`] for the items that a source may have without listing them.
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
        /// Empty if the whole change is refused.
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
        /// [`TopicId::ZERO`] if the source has no ids.
        pub id: TopicId,
        pub partitions: i32,
        pub replicas: i16,
        /// The highest of its partitions, or -1.
        pub leader_epoch: i32,
        /// The valid values of the settings that a mirror follows. Empty if they cannot be read.
        pub settings: SortedMap<String, String>,
        /// If this cluster has a topic of that name: a broker's defaults for its limits and its `cleanup.policy`.
        pub defaults_here: SortedMap<String, String>,
        /// Whether it refuses all producers, as a mirrored or a fenced topic does.
        pub is_read_only: bool,
        /// Whether this cluster has a topic of that name, to which nothing was ever written.
        pub is_empty_here: bool,
        /// Whether its copy was started at a time, and every partition has committed the offsets before that.
        pub has_begun_here: bool,
        /// Whether it is a copy that has its id from this cluster.
        pub has_id_from_here: bool,
        /// An id in its subjects that is another schema in this cluster's registry.
        pub clashing_schema: Option<i32>,
    }

    /// What one broker knows of a mirror.
    #[derive(Default)]
    pub struct Status {
        pub mirror: String,
        /// What fails at present, by area (docs/operate/mirroring.md#failures).
        pub problems: SortedMap<String, String>,
        /// The partitions that the broker leads: the read-only ones, or those of the topics that the call names.
        pub partitions: Vec<PartitionStatus>,
        /// Who has written to a forwarding topic at the source within the last minute.
        pub unmoved: Vec<UnmovedProducer>,
        /// The followed groups that the broker coordinates, unless the call names topics.
        pub groups: Vec<GroupStatus>,
    }

    /// The copy of one partition.
    #[derive(Default)]
    pub struct PartitionStatus {
        pub topic: String,
        pub partition: i32,
        /// The high watermark here. In a topic that is writable again: where the copy has ended.
        pub end: i64,
        /// The source's high watermark, when it was last seen.
        pub source_end: Option<i64>,
        /// How many offsets the source has below the log's start here.
        pub missing_at_start: i64,
        /// For how long no unmoved producer can have escaped its leader: the topic has forwarded, or got no records.
        pub watched_ms: Option<i64>,
        /// All that the source had committed this long ago is committed here. A failover would lose the rest.
        pub lag_ms: Option<i64>,
        /// Whether the log is known to continue in the source's, and is being fetched.
        pub is_verified: bool,
        /// Whether no truncation is to come: this partition has done its part of a recovery, or is writable again.
        pub is_compared: bool,
        /// Whether it is known that no forwarded batch is on its way, and no more are sent.
        pub is_drained: bool,
        /// Why the last attempt has failed, if it will be repeated at once.
        pub error: Option<String>,
        pub failure: Option<Failure>,
    }

    /// Why a partition is no longer copied. It stays readable.
    pub struct Failure {
        pub remedy: Remedy,
        pub reason: String,
    }

    /// What ends a [`Failure`], unless the source recovers.
    #[derive(Copy)]
    pub enum Remedy {
        /// `chronik mirror recover`, which truncates the mirror.
        Truncate = 0,
        /// `chronik mirror recover --anew`, which copies the topic again.
        CopyAnew = 1,
        /// That, or `chronik mirror recover --accept-gaps`.
        AcceptGaps = 2,
        /// The reason names it.
        Other = 3,
        /// `chronik tier recall`, so that the records that differ can be saved, and then `chronik mirror recover`.
        Recall = 4,
    }

    /// A producer that still writes to the source.
    pub struct UnmovedProducer {
        /// -1 stands for all producers without idempotence.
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
        /// Whether it has appeared here, so that its offsets are no longer copied.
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
        /// Whether it keeps topics from being mirrored. Otherwise it names something that does not follow.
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
        /// For records: what [`crate::CompareMirrorRecords`] can compare.
        pub ranges: Vec<SharedRange>,
        /// For groups: what the caller has to compare.
        pub groups: Vec<SourceGroup>,
    }

    /// An item of the source that is not known to be the same here.
    pub struct Difference {
        pub name: String,
        /// Such as a partition or a key. Empty for the whole item.
        pub part: String,
        pub verdict: Verdict,
        pub impact: Impact,
        pub text: String,
    }

    /// What was found of an item.
    #[derive(Copy)]
    pub enum Verdict {
        Missing = 0,
        Differs = 1,
        NotChecked = 2,
        /// A client still uses it at the source.
        InUse = 3,
    }

    /// What a [`Difference`] prevents, unless the operator excludes it.
    #[derive(Copy)]
    pub enum Impact {
        Nothing = 0,
        /// Switching the source off.
        Shutdown = 1,
        /// That, and a cut-over.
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
        /// Whether it has offsets in any topic.
        pub has_offsets: bool,
        /// Those in the compared topics, by topic and partition. None is beyond the end of the copy.
        pub offsets: SortedMap<(String, i32), i64>,
        /// For a share group: at least this many offsets after those are finished.
        pub finished: i64,
    }

    /// The result of [`crate::CompareMirrorRecords`].
    #[derive(Default)]
    pub struct ComparedRecords {
        /// Where to go on. It has not advanced if a transaction is open there.
        pub next: Offset,
        /// Whether one side has deleted all records before that.
        pub has_expired: bool,
        /// What was read from the source.
        pub bytes: u64,
        /// The source's records that a compacted log here lacks.
        pub compacted: usize,
        /// Where and how the records first differ.
        pub difference: Option<String>,
        /// The committed records with a key: all if the call wants them, or else from the first that one side lacks.
        pub keys: Vec<KeyedRecord>,
        /// The last stable offsets.
        pub source_end: Offset,
        pub own_end: Offset,
        /// Whether the topic has taken writes here for longer than it keeps tombstones.
        pub may_have_deleted: bool,
    }

    /// A committed record.
    #[derive(Copy)]
    pub struct KeyedRecord {
        /// A hash of its key.
        pub key: u64,
        pub offset: Offset,
        /// Who has it.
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
    /// Whether the source mirrors it from this cluster, and so has nothing of its own in it.
    pub fn is_copy_from_here(&self) -> bool {
        self.is_read_only && self.has_id_from_here
    }

    /// Whether it has the fence of a cut-over. That hides its codec, which a copy shows.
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

    /// Like [`Comparison::add`], for a value that is another here, or unset.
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
