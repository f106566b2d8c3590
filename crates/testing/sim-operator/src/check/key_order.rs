//! Checks key order in share groups (queues). With `chronik.share.order=key`, records with the same key are delivered
//! in offset order, and no two of them are locked at the same time, even by different leaders.

use anyhow::{Result, bail, ensure};
use chronik_types::SortedMap;

use super::records::Log;
use crate::excuses::Excuse;
use crate::ledger::{Delivery, Feature, Job, Place};
use crate::operator::Operator;
use crate::settings::Level;

impl Operator {
    /// Checks the order of a queue's deliveries. `logs` holds the records that are known to still be in the topic.
    pub(super) fn check_key_order(&mut self, job: &Job, logs: &[Log]) -> Result<()> {
        let level = Level::Group(job.group.clone());
        if self.settings.constant(&level, "chronik.share.order", "none") != Some("key") {
            self.excuses.give(Excuse::Reorder, &job.group, "chronik.share.order");
            return Ok(());
        }
        let ledger = &mut *self.ledger.lock();
        let is_judged = |it: &&Delivery| {
            !it.key.is_empty() && !self.excuses.covers(Excuse::Reorder, &job.group, it.round)
        };
        let mut earlier: SortedMap<_, Vec<(usize, &Delivery)>> = SortedMap::new();
        let mut has_order = false;
        for next in ledger.queues[&job.group].deliveries.iter().filter(is_judged) {
            let Some(restarts) = self.restarts_before(job, next) else { continue };
            let earlier = earlier.entry((next.place.topic_id, next.place.partition, &next.key)).or_default();
            // The response may have taken so long that its locks expired before it arrived.
            let is_valid = next.held_until >= next.received;
            if is_valid && let Some((_, before)) = earlier.last() {
                let was_kept = if before.leader == next.leader {
                    // A leader ends a lock early if it loses the member's connection. So only a successful
                    // acknowledgement proves that the lock lasted.
                    before.acknowledged.is_some()
                } else {
                    // A new leader blocks a key only if its locked record is still in the log.
                    let covers = |excuse| self.excuses.covers(excuse, &job.topic, before.round);
                    let Place { partition, offset, .. } = before.place;
                    let may_be_gone = offset < self.excuses.floor(&job.topic, partition)
                        || offset < next.place.offset && (covers(Excuse::Compact) || covers(Excuse::Expire));
                    // `logs` is evidence only for this round. Earlier rounds were checked against their own logs.
                    let is_there = next.round == ledger.round
                        && logs.iter().any(|log| {
                            log.partition == partition && log.records.iter().any(|it| it.offset == offset)
                        });
                    !may_be_gone || is_there
                };
                ensure!(
                    !was_kept || before.held_until < next.received,
                    "two locks: {job} holds {before:?} and {next:?}"
                );
            }
            let since_restart = earlier.iter().filter(|(its, _)| *its == restarts).map(|(_, before)| before);
            let mut later = since_restart.filter(|before| before.place.offset > next.place.offset);
            if let Some(before) = later.find(|before| is_valid || before.received <= next.asked) {
                bail!("out of order: {job} got {before:?}, then {next:?}");
            }
            has_order |= next.round == ledger.round && !earlier.is_empty();
            earlier.push((restarts, next));
        }
        if has_order {
            ledger.meet(&job.topic, Feature::KeyOrder);
        }
        Ok(())
    }
}
