//! What the clients have sent, and what they were told. The checks compare the cluster with this.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::{ErrorCode, TopicId};
use parking_lot::Mutex;

use crate::site::User;

/// The header in which a record carries its index in [`Ledger::records`].
pub const SERIAL: &str = "serial";

pub(crate) type Shared = Arc<Mutex<Ledger>>;

#[derive(Default)]
pub(crate) struct Ledger {
    /// The number of checks that have passed.
    pub(crate) round: u32,
    pub(crate) records: Vec<Sent>,
    pub(crate) transactions: Vec<Ending>,
    pub(crate) clients: Vec<Status>,
    /// By group.
    pub(crate) queues: BTreeMap<String, Queue>,
    /// The schema id that producers use, by subject.
    pub(crate) schema_ids: BTreeMap<String, i32>,
    /// The acknowledged commits that were gone later in this round: the client's index, and a description.
    pub(crate) lost_commits: Vec<(usize, String)>,
    /// The features that were seen at work on each topic in this round.
    pub(crate) features: BTreeMap<String, BTreeSet<Feature>>,
    /// How often the operator has deleted a quota.
    pub(crate) deleted_quotas: u32,
    /// How many records each kind of client with a real library has had acknowledged, or has read.
    pub(crate) by_libraries: BTreeMap<String, u64>,
}

/// A record that was sent.
pub(crate) struct Sent {
    pub(crate) topic: String,
    pub(crate) topic_id: TopicId,
    /// Whether the request named the topic by its id. If not, another topic of that name may have got the record.
    pub(crate) is_sent_by_id: bool,
    pub(crate) partition: i32,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) round: u32,
    /// Known once the record was acknowledged or read.
    pub(crate) offset: Option<i64>,
    /// Its index in [`Ledger::transactions`].
    pub(crate) transaction: Option<usize>,
    /// Whether a `read_committed` consumer has got it.
    pub(crate) was_read: bool,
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

/// What the member of a share group has got.
#[derive(Default)]
pub(crate) struct Queue {
    pub(crate) delivered: BTreeSet<usize>,
    /// The partitions and offsets whose rejection was acknowledged in this round.
    pub(crate) rejected: BTreeSet<(i32, i64)>,
    /// How many deliveries may have been lost with a response, by round.
    pub(crate) lost_fetches: BTreeMap<u32, usize>,
}

/// A client, and how it fares.
pub(crate) struct Status {
    pub(crate) job: Job,
    /// When its last successful cycle began.
    pub(crate) served: Duration,
    /// When its last failed cycle began, and why it failed.
    pub(crate) failure: Option<(Duration, Failure)>,
    pub(crate) is_paused: bool,
}

/// What a client does.
#[derive(Clone)]
pub(crate) struct Job {
    /// As in the script: `producer`, `queue` and so on.
    pub(crate) kind: String,
    pub(crate) topic: String,
    /// Empty for a producer.
    pub(crate) group: String,
    pub(crate) user: User,
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} of {} {}", self.kind, self.topic, self.group)
    }
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No response came, so it may have taken effect.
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

/// The features whose pairs must meet on one topic.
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
}

impl Feature {
    pub(crate) const ALL: [Feature; 10] = {
        use Feature::{
            Compaction, DeadLetters, Disks, Logins, Queues, Quotas, Streams, Tiering, Transactions,
            Validation,
        };
        [Transactions, Compaction, Tiering, Queues, DeadLetters, Streams, Validation, Disks, Logins, Quotas]
    };
}

impl Ledger {
    pub(crate) fn meet(&mut self, topic: &str, feature: Feature) {
        self.features.entry(topic.to_owned()).or_default().insert(feature);
    }

    pub(crate) fn ending(&self, record: &Sent) -> Ending {
        record.transaction.map_or(Ending::Committed, |at| self.transactions[at])
    }
}
