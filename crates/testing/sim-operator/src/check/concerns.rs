//! Determines which records an [`Excuse`] applies to. An excuse is an operator action or a fault that permits a record
//! to be lost, repeated or reordered, so that the checks must not report the difference.

use chronik_config::TableMode;
use chronik_types::{NodeId, SortedMap, SortedSet, TopicId};

use crate::excuses::{ALL, Excuse, Excuses, METADATA_LAG_MS, TABLES};
use crate::ledger::{Job, Ledger, Sent};
use crate::operator::Operator;
use crate::settings::Level;

/// The excuses that permit a record to disappear from its topic.
pub(super) const REMOVALS: [Excuse; 6] =
    [Excuse::Expire, Excuse::Trim, Excuse::Compact, Excuse::Lose, Excuse::Delete, Excuse::Tear];

/// Whether a later record may have the key of `sent`.
pub(super) fn may_be_replaced(ledger: &Ledger, excuses: &Excuses, sent: &Sent) -> bool {
    // If batches may be duplicated, a duplicate of an older tombstone may also follow the record.
    excuses.allows(Excuse::Repeat, sent)
        || excuses.covers(Excuse::Repeat, &sent.topic, sent.round)
            && ledger.records.iter().any(|it| it.key == sent.key && !it.is_sent_once)
        || ledger.may_have_successor(sent, sent.offset.unwrap_or_default())
}

impl Operator {
    /// Updates [`Sent::holders`]. If `is_calm` (no faults in this round), it is filled in for the records of partitions
    /// whose replicas are all in sync.
    pub(crate) fn note_holders(&mut self, is_calm: bool) {
        let partitions: SortedMap<_, _> = self
            .topics
            .iter()
            .flat_map(|topic| {
                topic.partitions.iter().map(|partition| ((topic.id, partition.index), partition))
            })
            .collect();
        let known_ms = self.wire.env.now().0 - METADATA_LAG_MS;
        for sent in &mut self.ledger.lock().records {
            let Some(partition) = partitions.get(&(sent.topic_id, sent.partition)) else { continue };
            let is_held = if sent.holders.is_empty() {
                is_calm
                    && sent.offset.is_some()
                    && sent.sent_ms < known_ms
                    && partition.replicas.iter().all(|id| partition.isr.contains(id))
                    && !self.excuses.allows(Excuse::Lose, sent)
            } else {
                partition.replicas.iter().all(|id| sent.holders.contains(id))
            };
            sent.holders = if is_held { partition.replicas.clone() } else { Vec::new() };
        }
    }

    /// Notes that a node may have lost any record.
    pub(crate) fn forget_holder(&mut self, node: NodeId) {
        for sent in self.ledger.lock().records.iter_mut().filter(|sent| sent.holders.contains(&node.0)) {
            sent.holders.clear();
        }
    }

    /// Returns every kind of excuse that would let some check accept a difference for this record: in its topic (whose
    /// id is now `id`), in its table, or in a queue. An excuse is included even if the record does not need it.
    pub(super) fn concerns(&self, ledger: &Ledger, sent: &Sent, id: TopicId) -> SortedSet<Excuse> {
        let excuses = &self.excuses;
        let allows = |excuse| excuses.allows(excuse, sent);
        let ever = |excuse| excuses.covers(excuse, &sent.topic, 0);
        let is_old_tombstone =
            sent.value.is_none() && excuses.has_aged(Excuse::Compact, &sent.topic, sent.sent_ms);
        let mut kinds = vec![
            (Excuse::Expire, allows(Excuse::Expire)),
            (Excuse::Trim, sent.offset < Some(excuses.floor(&sent.topic, sent.partition))),
            (
                Excuse::Compact,
                allows(Excuse::Compact) && (is_old_tombstone || may_be_replaced(ledger, excuses, sent)),
            ),
            (Excuse::Lose, allows(Excuse::Lose)),
            (Excuse::Delete, sent.topic_id != id || !sent.is_sent_by_id && allows(Excuse::Delete)),
            (Excuse::Repeat, allows(Excuse::Repeat)),
            (Excuse::Tear, excuses.may_tear(sent)),
        ];
        let modes = self.settings.values(&Level::Topic(sent.topic.clone()), TableMode::KEY);
        if modes.iter().flatten().any(|mode| *mode != "off")
            || ledger.tables.tables.values().any(|table| table.entry.is_of(sent.topic_id))
        {
            let table = sent.topic.replace('.', "_");
            let row = format!("{table} {}", String::from_utf8_lossy(&sent.key));
            kinds.extend(
                [Excuse::Lose, Excuse::Restore, Excuse::Truncate, Excuse::Skip].map(|it| (it, ever(it))),
            );
            kinds.extend([
                (Excuse::Lose, excuses.covers(Excuse::Lose, TABLES, 0)),
                (
                    Excuse::Outrun,
                    allows(Excuse::Outrun)
                        && allows(Excuse::Compact)
                        && (sent.value.is_none() || may_be_replaced(ledger, excuses, sent)),
                ),
                (Excuse::Outdate, allows(Excuse::Outdate)),
                (Excuse::Drop, excuses.covers(Excuse::Drop, &table, sent.round)),
                (Excuse::Erase, excuses.covers(Excuse::Erase, &row, 0)),
            ]);
        }
        for job in ledger.jobs(Job::is_queue).iter().filter(|job| job.topic == sent.topic) {
            kinds.extend(self.concerns_in_queue(ledger, sent, job));
        }
        kinds.into_iter().filter_map(|(kind, applies)| applies.then_some(kind)).collect()
    }

    fn concerns_in_queue(&self, ledger: &Ledger, sent: &Sent, job: &Job) -> [(Excuse, bool); 7] {
        let covers = |excuse| self.excuses.covers(excuse, &job.group, sent.round);
        let is_here = |partition, offset| (sent.partition, sent.offset) == (partition, Some(offset));
        let queue = ledger.queues.get(&job.group);
        let is_rejected =
            queue.is_some_and(|it| it.rejected.iter().any(|(at, offset)| is_here(*at, *offset)));
        let may = |key, is_so: fn(&str) -> bool| {
            self.settings.values(&Level::Group(job.group.clone()), key).into_iter().flatten().any(is_so)
        };
        let is_ordered = may("chronik.share.order", |order| order == "key");
        // Only a redelivery has a backoff, so only a redelivery can come too early.
        let is_paused = may("chronik.share.retry.backoff.ms", |ms| ms != "0")
            && queue.iter().flat_map(|it| &it.deliveries).any(|it| {
                it.count > 1
                    && it.place.topic_id == sent.topic_id
                    && is_here(it.place.partition, it.place.offset)
            });
        let of_key = || {
            queue
                .iter()
                .flat_map(|it| &it.deliveries)
                .filter(|it| it.place.partition == sent.partition && it.key.as_bytes() == sent.key)
        };
        // A record that was delivered before the offsets moved needs no excuse, unless it was rejected and needs a dead
        // letter.
        let mut moves =
            self.excuses.times(Excuse::Move, &job.group).filter(|(round, _)| *round >= sent.round);
        let is_moved = moves.any(|(_, at)| {
            is_rejected
                || !of_key().any(|it| it.received <= at && is_here(it.place.partition, it.place.offset))
        });
        let shares_key = || {
            let is_alike = |it: &&Sent| it.key == sent.key && it.partition == sent.partition;
            ledger.records.iter().filter(is_alike).count() > 1
        };
        // If the queue starts over, the only differences allowed are that a record is redelivered before its backoff
        // has passed, or after a later record with its key.
        let is_parted =
            self.restarts(job).any(|(round, at)| round >= sent.round && of_key().any(|it| it.received <= at));
        [
            (Excuse::Move, is_moved),
            (Excuse::Revive, self.excuses.allows(Excuse::Revive, sent)),
            (
                Excuse::Rewind,
                is_parted && (is_paused || is_ordered && shares_key())
                    || (is_ordered || is_paused) && self.may_lose_state(job, sent.round),
            ),
            (Excuse::Discard, is_rejected && covers(Excuse::Discard)),
            (Excuse::Reorder, is_ordered && covers(Excuse::Reorder)),
            (Excuse::Hurry, is_paused && covers(Excuse::Hurry)),
            (Excuse::Jump, is_paused && self.excuses.covers(Excuse::Jump, ALL, sent.round)),
        ]
    }
}
