//! The ledger: what the clients have sent, and the responses that they got. The checks compare the cluster with it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::{ErrorCode, SortedMap, SortedSet, TopicId};
use parking_lot::Mutex;

use crate::excuses::Excuse;
use crate::load::tables::Seen;
use crate::site::User;
use crate::terminal::Terminal;

/// The header in which a record carries its index in [`Ledger::records`].
pub const SERIAL: &str = "serial";

/// The header in which a record for a schedule carries its index in [`Ledger::scheduled`].
pub(crate) const SCHEDULED: &str = "scheduled";

pub(crate) type Shared = Arc<Mutex<Ledger>>;

#[derive(Default)]
pub(crate) struct Ledger {
    /// The number of checks that have passed.
    pub(crate) round: u32,
    /// Whether most keys are written only once. Otherwise each is written a few times.
    pub(crate) has_unique_keys: bool,
    pub(crate) records: Vec<Sent>,
    pub(crate) scheduled: Vec<Scheduled>,
    pub(crate) transactions: Vec<Ending>,
    pub(crate) clients: Vec<Status>,
    /// What each share group has received, by group id.
    pub(crate) queues: SortedMap<String, Queue>,
    pub(crate) tables: Seen,
    /// The schema id that producers use, by subject.
    pub(crate) schema_ids: SortedMap<String, i32>,
    /// The acknowledged commits that were gone later in this round: the client's index, and a description.
    pub(crate) lost_commits: Vec<(usize, String)>,
    /// The features that were seen at work on each topic in this round.
    pub(crate) features: SortedMap<String, SortedSet<Feature>>,
    /// The former id of each topic that was undeleted.
    pub(crate) undeleted: SortedMap<TopicId, TopicId>,
    /// How often the operator has deleted a quota.
    pub(crate) deleted_quotas: u32,
    /// How many records each kind of client with a real client library has had acknowledged, or has read.
    pub(crate) by_libraries: SortedMap<String, u64>,
}

/// A record that was sent.
pub(crate) struct Sent {
    pub(crate) topic: String,
    pub(crate) topic_id: TopicId,
    /// Whether the request specified the topic by id. If not, a re-created topic may have received the record.
    pub(crate) is_sent_by_id: bool,
    pub(crate) partition: i32,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) round: u32,
    /// When the record was sent, by the producer's clock. It is zero in a record for a schedule.
    pub(crate) sent_ms: i64,
    /// The replicas of the record's partition, if all of them are known to have it. Otherwise empty.
    pub(crate) holders: Vec<i32>,
    /// The record's offset, which is known once the record was acknowledged or read.
    pub(crate) offset: Option<i64>,
    /// The index of the record's transaction in [`Ledger::transactions`].
    pub(crate) transaction: Option<usize>,
    /// Whether a `read_committed` consumer has received the record.
    pub(crate) was_read: bool,
    /// Whether the record is known to have been sent in only one request.
    pub(crate) is_sent_once: bool,
    /// The anomalies, such as loss or duplication, that the checks must tolerate for this individual record.
    pub(crate) excuses: SortedSet<Excuse>,
    /// Whether the coverage statistics already count the record.
    pub(crate) is_counted: bool,
}

/// A record that was sent to a schedule. Times are milliseconds since 1970.
pub(crate) struct Scheduled {
    /// The record. Its `offset` is the offset in the schedule, not in the target.
    pub(crate) sent: Sent,
    pub(crate) when: When,
    pub(crate) id: Option<String>,
    /// When the record was sent, by the producer's clock.
    pub(crate) sent_ms: i64,
    pub(crate) acknowledged_ms: Option<i64>,
    /// When the record was appended, by the leader's clock.
    pub(crate) appended_ms: Option<i64>,
    /// Whether a command has cancelled the record, or made it due.
    pub(crate) is_withdrawn: bool,
    /// The places in the target where the record was found, each with the time when it was first seen.
    pub(crate) arrivals: SortedMap<Place, i64>,
}

impl Scheduled {
    /// Returns when the record is due, by its producer's clock.
    pub(crate) fn due_ms(&self) -> i64 {
        match self.when {
            When::At(due_ms) => due_ms,
            When::After(delay_ms) => self.sent_ms + delay_ms,
            When::Never => i64::MAX,
        }
    }
}

/// When a record is to be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    At(i64),
    After(i64),
    /// The record is never delivered. It only cancels the earlier record with its id.
    Never,
}

/// The place of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) topic_id: TopicId,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

/// What the producer knows of a transaction's end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// No commit was sent, so its records must not be visible.
    Uncommitted,
    /// A commit was sent, and not acknowledged.
    Unknown,
    Committed,
}

/// What the members of a share group have received.
#[derive(Default)]
pub(crate) struct Queue {
    pub(crate) delivered: SortedSet<usize>,
    /// The records whose acceptance was acknowledged.
    pub(crate) accepted: SortedSet<Place>,
    /// The partitions and offsets whose rejection was acknowledged in this round.
    pub(crate) rejected: SortedSet<(i32, i64)>,
    /// How many deliveries may have been lost with a response, by round.
    pub(crate) lost_fetches: SortedMap<u32, usize>,
    /// All deliveries, in the order of their arrival.
    pub(crate) deliveries: Vec<Delivery>,
}

/// One delivery of a record to a member.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) place: Place,
    /// The record's key; empty if it has none.
    pub(crate) key: String,
    pub(crate) count: i16,
    pub(crate) leader: String,
    pub(crate) round: u32,
    /// When the fetch was sent, and when its response came.
    pub(crate) asked: Duration,
    pub(crate) received: Duration,
    /// When the member's lock ends, because it expires or the member gives it up.
    pub(crate) held_until: Duration,
    /// When the acknowledgement was sent, if it has succeeded.
    pub(crate) acknowledged: Option<Duration>,
}

/// The state of one client.
pub(crate) struct Status {
    pub(crate) job: Job,
    /// When its last successful cycle began.
    pub(crate) served: Duration,
    /// When its last failed cycle began, and why it failed.
    pub(crate) failure: Option<(Duration, Failure)>,
    pub(crate) is_paused: bool,
    /// Whether the client has noticed that it is paused, and has stopped.
    pub(crate) is_idle: bool,
    /// The cluster to which the client must connect before its next cycle.
    pub(crate) moves_to: Option<Terminal>,
}

/// What a client does.
#[derive(Clone)]
pub(crate) struct Job {
    /// As in the script: `producer`, `queue` and so on.
    pub(crate) kind: String,
    pub(crate) topic: String,
    /// The group id; empty for a producer.
    pub(crate) group: String,
    /// The target, if the topic is a schedule.
    pub(crate) target: Option<String>,
    pub(crate) user: User,
}

impl Job {
    pub(crate) fn is_queue(&self) -> bool {
        self.kind == "queue" || self.kind == "worker"
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} of {} {}", self.kind, self.topic, self.group)
    }
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No response arrived, so the request may or may not have taken effect.
    Lost(String),
    /// The step that failed, and its error.
    Refused(&'static str, ErrorCode),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Lost(reason) => f.write_str(reason),
            Failure::Refused(what, code) => write!(f, "{what} gets {}", code.name()),
        }
    }
}

/// The features for coverage. Each pair of them must be active on one topic at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Feature {
    Transactions,
    Compaction,
    Tiering,
    Queues,
    DeadLetters,
    Streams,
    Validation,
    Disks,
    /// A login, and the ACLs of that user.
    Logins,
    Quotas,
    Pauses,
    KeyOrder,
    /// The topic is a schedule, or its target.
    Schedules,
    Tables,
    Mirrors,
}

impl Feature {
    pub(crate) const ALL: [Feature; 15] = [
        Feature::Transactions,
        Feature::Compaction,
        Feature::Tiering,
        Feature::Queues,
        Feature::DeadLetters,
        Feature::Streams,
        Feature::Validation,
        Feature::Disks,
        Feature::Logins,
        Feature::Quotas,
        Feature::Pauses,
        Feature::KeyOrder,
        Feature::Schedules,
        Feature::Tables,
        Feature::Mirrors,
    ];
}

impl Ledger {
    pub(crate) fn meet(&mut self, topic: &str, feature: Feature) {
        self.features.entry(topic.to_owned()).or_default().insert(feature);
    }

    pub(crate) fn jobs(&self, is_wanted: fn(&Job) -> bool) -> Vec<Job> {
        self.clients.iter().map(|client| client.job.clone()).filter(is_wanted).collect()
    }

    /// Whether a committed record with the key of `sent` may come after `offset` in its partition.
    pub(crate) fn may_have_successor(&self, sent: &Sent, offset: i64) -> bool {
        self.records.iter().any(|other| {
            (&other.topic, other.partition, &other.key) == (&sent.topic, sent.partition, &sent.key)
                && (other.excuses.contains(&Excuse::Repeat)
                    || other.offset.is_none_or(|its| its > offset)
                        && self.ending(other) != Ending::Uncommitted)
        })
    }

    /// Records that a topic continues under the new id `to`, after an undelete or a move to a copy.
    pub(crate) fn rename(&mut self, from: TopicId, to: TopicId) {
        let renamed = |id| if id == from { to } else { id };
        for sent in self.records.iter_mut().chain(self.scheduled.iter_mut().map(|it| &mut it.sent)) {
            sent.topic_id = renamed(sent.topic_id);
        }
        for Scheduled { arrivals, .. } in &mut self.scheduled {
            *arrivals = arrivals
                .iter()
                .map(|(at, ms)| (Place { topic_id: renamed(at.topic_id), ..*at }, *ms))
                .collect();
        }
    }

    pub(crate) fn ending(&self, record: &Sent) -> Ending {
        record.transaction.map_or(Ending::Committed, |at| self.transactions[at])
    }
}
