//! What the members of a share group sent and received.

use std::time::Duration;

use chronik_types::SortedMap;

use super::log::{Content, Log};
use crate::Violation;
use chronik_sim_world::network::Lifetime;

/// How long a group coordinator keeps trying to look up the end offsets at which a group with `latest` starts.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// A partition of the topic, and an offset in it.
pub type Position = (i32, i64);

/// The settings of a group that the invariants depend on.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// `share.record.lock.duration.ms`.
    pub lock: Duration,
    /// `share.delivery.count.limit`.
    pub attempts_max: i16,
    /// `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// `share.auto.offset.reset` is `latest`, not `earliest`.
    pub starts_at_latest: bool,
    /// The group has a dead-letter queue.
    pub has_dead_letters: bool,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_records: bool,
}

/// An answered request, seen from one of its partitions.
#[derive(Clone, Copy, Debug)]
pub struct Exchange {
    /// The share session, as an index into [`History::sessions`].
    pub session: usize,
    /// When the request was sent.
    pub sent: Duration,
    /// When the response arrived.
    pub received: Duration,
    /// The leader epoch of the broker's replica at `sent` and at `received`, or -1 if it had none.
    pub epochs: (i32, i32),
}

/// An offset in the acquired ranges of a ShareFetch response.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The fetch.
    pub exchange: Exchange,
    /// The delivery count.
    pub count: i16,
    /// The record, or `None` for a gap: a marker, or an offset that compaction removed.
    pub content: Option<Content>,
    /// When the member sent the fetch, or the last renewal that succeeded.
    pub locked: Duration,
    /// When the member sent an acknowledgement other than a renewal.
    pub given_up: Option<Duration>,
}

/// The types of acknowledgement, with their codes in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The offset has no record.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record is to be delivered again.
    Release = 2,
    /// The record cannot be processed.
    Reject = 3,
    /// The member needs more time (KIP-1222).
    Renew = 4,
}

/// An acknowledgement that has, or may have, taken effect.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement {
    /// Its type.
    pub verdict: Verdict,
    /// The delivery count of the delivery that is acknowledged.
    pub count: i16,
    /// The request, if it succeeded. `None` if the outcome is unknown.
    pub confirmed: Option<Exchange>,
}

/// The deliveries and acknowledgements of one offset.
#[derive(Clone, Debug, Default)]
pub struct Trail {
    /// Its deliveries, in the order in which they arrived.
    pub deliveries: Vec<Delivery>,
    /// Its acknowledgements, except renewals and acknowledgements that the broker refused.
    pub acknowledgements: Vec<Acknowledgement>,
}

/// A ShareFetch request whose response never arrived. It may have acquired records.
#[derive(Clone, Debug)]
pub struct LostFetch {
    /// The partitions of its session.
    pub partitions: Vec<i32>,
    /// When it was sent.
    pub sent: Duration,
    /// The lifetime of the broker's end of the connection. The fetch acquires nothing once that end is closed.
    pub connection: Lifetime,
}

/// What the members of one group saw.
#[derive(Debug)]
pub struct History {
    /// The group's settings.
    pub rules: Rules,
    /// The offsets that were delivered.
    pub trails: SortedMap<Position, Trail>,
    /// The fetches without a response.
    pub lost: Vec<LostFetch>,
    /// For each share session, the send time of the last request that found the session open.
    pub sessions: Vec<Duration>,
    /// When the first member was started.
    pub began: Duration,
    /// When each partition was first assigned to a member.
    pub assigned: SortedMap<i32, Duration>,
}

/// The history of an offset that was never delivered.
static UNSEEN: Trail = Trail { deliveries: Vec::new(), acknowledgements: Vec::new() };

impl History {
    /// An empty history.
    pub fn new(rules: Rules) -> History {
        let trails = SortedMap::new();
        let assigned = SortedMap::new();
        History { rules, trails, lost: Vec::new(), sessions: Vec::new(), began: Duration::ZERO, assigned }
    }

    /// Returns what happened to an offset.
    pub fn trail(&self, position: Position) -> &Trail {
        self.trails.get(&position).unwrap_or(&UNSEEN)
    }

    /// Returns the records that the group must finish. These are the records visible to it from its start offset on,
    /// except records that compaction or DeleteRecords may have removed.
    pub(super) fn owed<'a>(&'a self, logs: &'a [Log]) -> impl Iterator<Item = Position> + 'a {
        (0..).zip(logs).flat_map(move |(partition, log)| {
            let start = self.start(partition, log);
            let is_owed = move |offset: &i64| {
                *offset >= start && log.is_kept(*offset) && !self.is_hidden((partition, *offset), logs)
            };
            log.offsets().filter(is_owed).map(move |offset| (partition, offset))
        })
    }

    /// Returns an upper bound on the group's start offset. With `latest`, the start is chosen before the partition is
    /// first assigned, unless the partition's leader is unreachable for a long time.
    pub(super) fn start(&self, partition: i32, log: &Log) -> i64 {
        if !self.rules.starts_at_latest {
            return 0;
        }
        let delivered = self.trails.range((partition, 0)..(partition + 1, 0)).next();
        let assigned = self.assigned.get(&partition).filter(|at| **at < self.began + LOOKUP_MAX);
        let assigned = assigned.copied().unwrap_or(Duration::MAX);
        let written = log.offsets().find(|offset| log.written_after(*offset) > assigned);
        written.into_iter().chain(delivered.map(|((_, offset), _)| *offset)).min().unwrap_or(i64::MAX)
    }

    /// Whether the offset belongs to an aborted transaction that the group must not see.
    pub(super) fn is_hidden(&self, position: Position, logs: &[Log]) -> bool {
        let log = &logs[position.0 as usize];
        let content = log.record(position.1).or_else(|| self.trail(position).content());
        self.rules.reads_committed && content.is_some_and(|content| log.is_aborted(position.1, content))
    }

    /// Describes a violation, with the history of its offset.
    pub(super) fn violation(&self, invariant: &'static str, position: Position, what: &str) -> Violation {
        let trail = self.trail(position);
        let deliveries = trail.deliveries.iter().map(|delivery| {
            let gap = if delivery.content.is_none() { " as a gap" } else { "" };
            format!("delivery {}{gap} {}", delivery.count, delivery.exchange)
        });
        let acknowledgements = trail.acknowledgements.iter().map(|one| match one.confirmed {
            Some(exchange) => format!("{:?} of {} {exchange}", one.verdict, one.count),
            None => format!("{:?} of {} with an unknown outcome", one.verdict, one.count),
        });
        let events: Vec<String> = deliveries.chain(acknowledgements).collect();
        Violation::new(invariant, format!("{}@{} {what}: [{}]", position.0, position.1, events.join("; ")))
    }
}

impl Trail {
    /// The record, if a member received it.
    pub fn content(&self) -> Option<&Content> {
        self.deliveries.iter().find_map(|delivery| delivery.content.as_ref())
    }

    /// Whether an acknowledgement of this type may have taken effect.
    pub fn may_be(&self, verdict: Verdict) -> bool {
        self.acknowledgements.iter().any(|one| one.verdict == verdict)
    }

    /// Whether an acknowledgement of this type succeeded.
    pub fn is(&self, verdict: Verdict) -> bool {
        self.acknowledgements.iter().any(|one| one.verdict == verdict && one.confirmed.is_some())
    }
}

impl std::fmt::Display for Exchange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sent = self.sent.as_secs_f64();
        let received = self.received.as_secs_f64();
        write!(f, "in session {} at {sent:.4}-{received:.4}, epoch {}", self.session, self.epochs.0)
    }
}
