//! Excuses. An excuse is a permission for the cluster to differ from what it acknowledged, because an operator's
//! command or a fault allows that. Without an excuse, whatever was acknowledged must stay as it is.
//!
//! An excuse covers either individual records, or the records of one topic or group up to the end of the round in which
//! it is given. Within a topic, retention excuses only the records that are old enough, and an unclean election only
//! the records that were not fully replicated. The history of a run lists each excuse with the command that gave it.

use std::time::Duration;

use chronik_metadata::cluster::{REMOTE_LOG_METADATA_TOPIC, TABLES_TOPIC};
use chronik_types::{SortedMap, SortedSet};

use crate::ledger::Sent;

/// A wildcard subject that matches every topic and group.
pub(crate) const ALL: &str = "*";
pub(crate) const OFFSETS: &str = "__consumer_offsets";
pub(crate) const TRANSACTIONS: &str = "__transaction_state";
pub(crate) const SHARE_STATE: &str = "__share_group_state";
pub(crate) const SCHEMAS: &str = "_schemas";
pub(crate) const CATALOG: &str = REMOTE_LOG_METADATA_TOPIC;
pub(crate) const TABLES: &str = TABLES_TOPIC;
/// How long a broker may take to learn of a change of the metadata.
pub(crate) const METADATA_LAG_MS: i64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Excuse {
    /// The topic's oldest records may be gone.
    Expire,
    /// The records below an offset may be gone. It is given by [`Excuses::trim`].
    Trim,
    /// A record may be gone if a later record has its key, or if it is a tombstone.
    Compact,
    /// Any record may be gone: an unclean election, a lost only copy, or a fault while syncs were relaxed.
    Lose,
    /// Records that were lost may be back.
    Revive,
    /// The topic may be gone.
    Delete,
    /// A retried batch may be stored twice.
    Repeat,
    /// A transaction may hang, or end differently from what its producer was told.
    Tear,
    /// The group's offsets may have moved.
    Move,
    /// The group may receive again the records that it was working on.
    Rewind,
    /// The group's rejected records may lack their dead letters, or the schedule may lack its rejected records.
    Discard,
    /// A record may be delivered early. The subject is a share group or a `deliver-id`.
    Hurry,
    /// The group may deliver a key's records out of order.
    Reorder,
    /// A node's clock has jumped.
    Jump,
    /// A scheduled record may never arrive. The excuse is given for one record or for a `deliver-id`.
    Cancel,
    /// The topic may refuse any record of its schedule for good.
    Refuse,
    /// Partitions may have been added to the topic.
    Grow,
    /// Retention and compaction may not have waited for the topic's table.
    Outrun,
    /// The topic's append table may have dropped old rows.
    Outdate,
    /// The topic's table may have left out the records that it cannot decode.
    Skip,
    /// The rows with a key may be gone. The subject is the table's name, a space, and the key.
    Erase,
    /// The table of this name may be gone.
    Drop,
    /// The topic may be truncated by a failback, to fewer records than its table has.
    Truncate,
    /// The topic may be restored, with fewer records than its table has.
    Restore,
}

#[derive(Default)]
pub(crate) struct Excuses {
    /// The current round.
    pub(crate) round: u32,
    /// The time from which new excuses count: when the current step began, or when the clients had stopped.
    pub(crate) now: Duration,
    /// When each excuse was first given in a round.
    given: SortedMap<(Excuse, String), SortedMap<u32, Duration>>,
    /// The last round in which a topic may have lost records that were not on all replicas.
    partial_losses: SortedMap<String, u32>,
    /// The last round in which a topic may have lost even the records that all its replicas had.
    total_losses: SortedMap<String, u32>,
    /// The shortest time for which each topic has kept records (`Expire`) or tombstones (`Compact`) in this round.
    lifetimes_ms: SortedMap<(Excuse, String), i64>,
    /// For each of those lifetimes, the latest send time of a record that may have outlived it, over all rounds.
    horizons_ms: SortedMap<(Excuse, String), i64>,
    /// The offset below which a partition's records may be gone.
    floors: SortedMap<(String, i32), i64>,
    /// The lines about new excuses that have yet to be added to the history.
    pub(crate) notes: Vec<String>,
}

impl Excuses {
    /// Gives an excuse for a topic or a group. `reason` is the command, setting or fault that justifies it.
    pub(crate) fn give(&mut self, excuse: Excuse, subject: &str, reason: &str) {
        if excuse == Excuse::Lose {
            self.total_losses.insert(subject.to_owned(), self.round);
            self.partial_losses.insert(subject.to_owned(), self.round);
        }
        self.note(excuse, subject, reason);
    }

    /// Allows a topic to lose the records that may not be on all of its replicas.
    pub(crate) fn lose_unreplicated(&mut self, topic: &str, reason: &str) {
        self.partial_losses.insert(topic.to_owned(), self.round);
        self.note(Excuse::Lose, topic, reason);
    }

    /// Notes that a topic may have lost records. Only records passed to [`Excuses::name`] are excused.
    pub(crate) fn lose_named(&mut self, topic: &str, reason: &str) {
        self.note(Excuse::Lose, topic, reason);
    }

    /// Lets a topic remove its records (`Expire`) or tombstones (`Compact`) at an age, until the end of this round.
    pub(crate) fn give_at_age(&mut self, excuse: Excuse, topic: &str, age_ms: i64, reason: &str) {
        let lifetime_ms = self.lifetimes_ms.entry((excuse, topic.to_owned())).or_insert(age_ms);
        *lifetime_ms = age_ms.min(*lifetime_ms);
        self.note(excuse, topic, reason);
    }

    /// Lets a topic remove the records that were sent up to a time, as retention does.
    pub(crate) fn expire_until(&mut self, topic: &str, sent_ms: i64, reason: &str) {
        let horizon_ms = self.horizons_ms.entry((Excuse::Expire, topic.to_owned())).or_default();
        *horizon_ms = sent_ms.max(*horizon_ms);
        self.note(Excuse::Expire, topic, reason);
    }

    /// Advances the horizons to `now_ms`, which must be at least as late as every clock.
    pub(crate) fn advance(&mut self, now_ms: i64) {
        for (key, lifetime_ms) in &self.lifetimes_ms {
            let horizon_ms = self.horizons_ms.entry(key.clone()).or_default();
            *horizon_ms = now_ms.saturating_sub(*lifetime_ms).max(*horizon_ms);
        }
    }

    pub(crate) fn begin_round(&mut self, round: u32) {
        self.round = round;
        self.lifetimes_ms.clear();
    }

    /// Whether a record sent at `sent_ms` may have reached the age that was passed to [`Excuses::give_at_age`].
    pub(crate) fn has_aged(&self, excuse: Excuse, topic: &str, sent_ms: i64) -> bool {
        self.horizons_ms.get(&(excuse, topic.to_owned())).is_some_and(|horizon_ms| sent_ms <= *horizon_ms)
    }

    fn note(&mut self, excuse: Excuse, subject: &str, reason: &str) {
        let rounds = self.given.entry((excuse, subject.to_owned())).or_default();
        if !rounds.contains_key(&self.round) {
            rounds.insert(self.round, self.now);
            self.notes.push(format!("excuse: {excuse:?} for {subject} up to round {}: {reason}", self.round));
        }
    }

    /// Gives an excuse for each topic that may have been deleted.
    pub(crate) fn extend_to_deleted(&mut self, excuse: Excuse, reason: &str) {
        let deleted = self.given.keys().filter(|(given, _)| *given == Excuse::Delete);
        for topic in deleted.map(|(_, topic)| topic.clone()).collect::<Vec<_>>() {
            self.give(excuse, &topic, reason);
        }
    }

    /// Gives an excuse for one record.
    pub(crate) fn name(&mut self, excuse: Excuse, record: &mut Sent, reason: &str) {
        if record.excuses.insert(excuse) {
            let Sent { topic, partition, offset, .. } = record;
            self.notes.push(format!("excuse: {excuse:?} for {topic}-{partition}@{offset:?}: {reason}"));
        }
    }

    /// Whether the excuse applies to a record, because it was given for that record or for its topic.
    pub(crate) fn allows(&self, excuse: Excuse, record: &Sent) -> bool {
        let applies = match excuse {
            Excuse::Repeat => !record.is_sent_once,
            Excuse::Expire => self.has_aged(excuse, &record.topic, record.sent_ms),
            Excuse::Lose => {
                let losses =
                    if record.holders.is_empty() { &self.partial_losses } else { &self.total_losses };
                has_since(losses, &record.topic, record.round)
            }
            _ => true,
        };
        record.excuses.contains(&excuse) || applies && self.covers(excuse, &record.topic, record.round)
    }

    /// Returns every kind of excuse that was given for a record, its topic or table, or one of these groups, whether or
    /// not it concerns that record.
    pub(crate) fn kinds_for(&self, record: &Sent, groups: &[String]) -> SortedSet<Excuse> {
        let concerns = |subject: &String| {
            subject == ALL || subject.split(' ').next() == Some(&*record.topic) || groups.contains(subject)
        };
        let given = self.given.iter().filter(|((excuse, subject), _)| {
            concerns(subject) && self.times(*excuse, subject).any(|(round, _)| round >= record.round)
        });
        let kinds = given.map(|((excuse, _), _)| *excuse).chain(record.excuses.iter().copied());
        kinds.chain(self.may_tear(record).then_some(Excuse::Tear)).collect()
    }

    /// Like [`Excuses::may_lose_unnamed`], but also true if the topic may have been deleted.
    pub(crate) fn may_lose_any(&self, topic: &str, round: u32) -> bool {
        self.may_lose_unnamed(topic, round) || self.covers(Excuse::Delete, topic, round)
    }

    /// Whether, since `round` began, a topic may have lost records besides the individually excused ones.
    pub(crate) fn may_lose_unnamed(&self, topic: &str, round: u32) -> bool {
        has_since(&self.partial_losses, topic, round)
    }

    /// Whether a record is in a transaction that may be torn.
    pub(crate) fn may_tear(&self, record: &Sent) -> bool {
        let Sent { topic, round, .. } = record;
        record.transaction.is_some()
            && (self.allows(Excuse::Tear, record)
                || self.may_lose_unnamed(topic, *round)
                || self.may_lose_any(TRANSACTIONS, *round))
    }

    /// Whether the excuse was given for `subject` in `round` or later, and so covers what was written in `round`.
    pub(crate) fn covers(&self, excuse: Excuse, subject: &str, round: u32) -> bool {
        self.times(excuse, subject).any(|(given, _)| given >= round)
    }

    /// Returns the rounds in which the excuse was given, each with the first time.
    pub(crate) fn times(&self, excuse: Excuse, subject: &str) -> impl Iterator<Item = (u32, Duration)> {
        let given = [subject, ALL].map(|name| self.given.get(&(excuse, name.to_owned())));
        given.into_iter().flatten().flatten().map(|(round, time)| (*round, *time))
    }

    /// Whether the excuse was given in this round.
    pub(crate) fn has(&self, excuse: Excuse, subject: &str) -> bool {
        self.covers(excuse, subject, self.round)
    }

    /// Whether a topic may have lost records of `round` other than by retention and compaction.
    pub(crate) fn may_have_lost(&self, topic: &str, round: u32) -> bool {
        self.covers(Excuse::Lose, topic, round) || self.covers(Excuse::Delete, topic, round)
    }

    /// Whether the transactions of `round` in a topic may be torn.
    pub(crate) fn may_be_torn(&self, topic: &str, round: u32) -> bool {
        self.covers(Excuse::Tear, topic, round)
            || self.covers(Excuse::Lose, topic, round)
            || self.may_have_lost(TRANSACTIONS, round)
    }

    pub(crate) fn trim(&mut self, topic: &str, partition: i32, offset: i64) {
        let floor = self.floors.entry((topic.to_owned(), partition)).or_default();
        *floor = offset.max(*floor);
    }

    pub(crate) fn floor(&self, topic: &str, partition: i32) -> i64 {
        self.floors.get(&(topic.to_owned(), partition)).copied().unwrap_or(0)
    }
}

/// Whether `losses` records a loss for the topic in `round` or later.
fn has_since(losses: &SortedMap<String, u32>, topic: &str, round: u32) -> bool {
    [topic, ALL].iter().any(|name| losses.get(*name).is_some_and(|last| *last >= round))
}
