//! Expires committed offsets and empty groups (`GroupCoordinatorShard.cleanupGroupMetadata`).
//!
//! An offset expires after `offsets.retention.minutes`, unless a member subscribes to its topic or an open transaction
//! is about to replace it. That time counts from the commit or, in an empty classic group, from when the group became
//! empty. Nothing expires in a classic group that is rebalancing or has unknown subscriptions. An empty group is
//! deleted with its last offset. An offset copied by a mirror ages only from when its topic became writable.

use chronik_runtime::panics;
use chronik_types::Millis;
use chronik_types::Name;
use chronik_types::PartitionIndex;
use chronik_types::permit::{Deletion, Reason};

use super::offset_delete::deletion;
use super::rebalance::after;
use crate::ages::Ages;
use crate::group::kind::Existing;
use crate::group::shard::{ClassicState, TICK_WORK_MAX, TIMER_WORK, Timer};
use crate::group::{GroupShard, Offsets};
use crate::view::EventContext;

impl<T> GroupShard<T> {
    /// Expires the offsets of as many groups as one tick allows. Schedules another tick if groups remain, and otherwise
    /// the next periodic check.
    pub(in crate::group) fn expire_offsets(&mut self, at: &EventContext<'_>) {
        if self.expiring.is_empty() {
            self.expiring = self.group_ids();
            self.forget_kept_offsets(at.view);
        }
        let mut work = 0;
        while work < TICK_WORK_MAX
            && let Some(name) = self.expiring.pop_first()
        {
            if !self.suspended.contains(&name) {
                work += TIMER_WORK + self.state().offsets(&name).map_or(0, Offsets::len);
                panics::attribute(&name, || self.expire_group(at, &name));
            }
        }
        if self.expiring.is_empty() {
            self.ages.end_check();
            self.schedule_expiry(at);
        } else {
            self.timers.set(Timer::Expiry, at.clock);
        }
    }

    pub(in crate::group) fn schedule_expiry(&mut self, at: &EventContext<'_>) {
        let interval_ms = i32::try_from(self.options.offsets_retention_check_interval_ms).unwrap_or(i32::MAX);
        self.timers.set(Timer::Expiry, after(at, interval_ms));
    }

    fn expire_group(&mut self, at: &EventContext<'_>, name: &Name) {
        let mut ages = std::mem::take(&mut self.ages);
        let expired = self.expired_offsets(at, &mut ages, name);
        self.ages = ages;
        if !expired.is_empty() {
            self.write_many(self.tombstones(at.view.trust(), Reason::OffsetRetention, name, expired));
        }
        if !self.has_offsets(name) && self.pending_partitions(name).is_empty() && self.may_expire(name) {
            self.forget_group(name);
        }
    }

    /// Returns what a check of all groups would delete now.
    pub(in crate::group) fn pending_expiries(&self, at: &EventContext<'_>) -> Vec<Deletion> {
        // Check against `date`, which is never before `expiry_time`, so that the list has everything that may expire.
        let at = &EventContext { expiry_time: at.date, ..*at };
        let mut pending = Vec::new();
        for (name, _) in
            self.state().groups_with_offsets().filter(|(name, _)| !self.suspended.contains(*name))
        {
            let expired = self.expired_offsets(at, &mut Ages::default(), name);
            pending.extend(expired.iter().map(|(topic, _)| deletion(Reason::OffsetRetention, name, topic)));
        }
        pending.dedup();
        pending
    }

    fn expired_offsets(
        &self,
        at: &EventContext<'_>,
        ages: &mut Ages,
        name: &Name,
    ) -> Vec<(Name, PartitionIndex)> {
        let mut expired = Vec::new();
        let pending = self.pending_partitions(name);
        let is_subscribed = self.subscriptions(name);
        for (topic, partition, value) in self.state().offsets(name).into_iter().flat_map(|of| of.iter()) {
            let base = self.expiry_base(name, Millis(value.commit_timestamp));
            let base = match value.is_copied.then(|| at.view.mirrored(topic)).flatten() {
                Some(of) if of.state.is_read_only() => None,
                Some(of) => base.map(|base| base.max(of.since)),
                None => base,
            };
            let is_expired = |base| match value.expire_timestamp {
                ..0 => ages.age_ms(at, name, base) >= self.options.offsets_retention_ms,
                // The commit set its own `retention_time_ms`.
                end => {
                    let committed = Millis(value.commit_timestamp);
                    ages.age_ms(at, name, committed) >= end.saturating_sub(committed.0)
                }
            };
            let is_pending = || {
                pending.contains(&(topic.clone(), partition))
                    && !chronik_types::planted!(ExpirePendingOffsets)
            };
            let expires = base.is_some_and(is_expired) && !is_subscribed(topic) && !is_pending();
            if expires {
                expired.push((topic.clone(), partition));
            }
        }
        expired
    }

    fn may_expire(&self, name: &Name) -> bool {
        match self.existing(name) {
            Existing::Modern(group) if !group.kind().commits_offsets() => false,
            group => !group.has_members(),
        }
    }

    /// Returns the time from which retention counts for an offset that was committed at `committed`, or `None` if the
    /// offset does not expire in the group's current state.
    fn expiry_base(&self, name: &Name, committed: Millis) -> Option<Millis> {
        let Some(group) = self.classic.get(name).filter(|group| group.protocol_type.is_some()) else {
            return Some(committed);
        };
        match group.state {
            ClassicState::Empty => Some(if group.since == Millis::NONE { committed } else { group.since }),
            ClassicState::Stable if group.has_consumer_protocol() && group.topics.is_some() => {
                Some(committed)
            }
            _ => None,
        }
    }
}
