//! The work that a share group needs from the share coordinator. The shard decides a [`ShareJob`] and records its
//! intent; once that is committed, the broker carries the job out and sends it back with each partition's result.
//!
//! A group runs one job at a time. Each job that writes state uses a new group epoch as its state epoch, so the share
//! coordinator fences late requests of earlier jobs, even from a previous group coordinator. Deletions cannot be
//! fenced, because their request has no epoch. Jobs are not durable: after a coordinator change, the next heartbeat or
//! the client's retry starts a new one.

use chronik_types::{Millis, Name, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::{AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse};

use super::Share;
use crate::group::GroupShard;
use crate::group::api::{JobKind, JobPartition, ShareJob, Start};
use crate::group::commands::after;
use crate::group::modern::Draft;
use crate::view::EventContext;

/// The pause after a failed initialization.
const RETRY_MS: i32 = 1_000;

/// The admin request that waits for a job, with the part of its response that is already known.
pub(in crate::group) enum ShareRequester {
    AlterOffsets(AlterShareGroupOffsetsResponse),
    DeleteOffsets(DeleteShareGroupOffsetsResponse),
    DeleteGroup,
    Mirror,
}

/// The in-memory state of a shard's share groups.
pub(in crate::group) struct ShareJobs<T> {
    last_id: u64,
    /// The jobs that have not started, each with the offset up to which the log must be committed first.
    waiting: Vec<(Offset, ShareJob)>,
    /// The id of each group's job, and the admin request that waits for it.
    running: SortedMap<Name, (u64, Option<(T, ShareRequester)>)>,
    /// The groups whose partitions a heartbeat must check again, because an initialization has ended.
    recheck: SortedMap<Name, Recheck>,
    /// The heartbeats that wait for their group's initialization, with their member ids.
    pub(in crate::group) held: SortedMap<Name, Vec<(T, Name)>>,
}

struct Recheck {
    from: Millis,
    /// The start offsets of a failed initialization, which the retry uses again.
    starts: SortedMap<(TopicId, PartitionIndex), Start>,
}

impl<T> ShareJobs<T> {
    pub(in crate::group) fn new() -> Self {
        let running = SortedMap::new();
        let recheck = SortedMap::new();
        let held = SortedMap::new();
        ShareJobs { last_id: 0, waiting: Vec::new(), running, recheck, held }
    }

    pub(in crate::group) fn is_running(&self, group: &str) -> bool {
        self.running.contains_key(group)
    }

    pub(in crate::group) fn serves_admin(&self, group: &str) -> bool {
        self.running.get(group).is_some_and(|(_, requester)| requester.is_some())
    }

    /// After an initialization has ended, returns the earliest time at which a heartbeat may start the next one.
    /// Returns `None` once a heartbeat has checked the partitions again.
    pub(in crate::group) fn recheck_from(&self, group: &str) -> Option<Millis> {
        self.recheck.get(group).map(|recheck| recheck.from)
    }

    /// Returns the start offset that a failed initialization had chosen for the partition.
    pub(in crate::group) fn former_start(
        &self,
        group: &str,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<Start> {
        self.recheck.get(group)?.starts.get(&(topic, index)).copied()
    }

    pub(in crate::group) fn checked(&mut self, group: &str) {
        self.recheck.remove(group);
    }

    /// Drops the jobs whose records were rolled back because the log now ends at `end`, and the held heartbeats of
    /// `groups`. Returns their callers.
    pub(in crate::group) fn refused(&mut self, end: Offset, groups: &SortedSet<Name>) -> Vec<T> {
        let mut callers = Vec::new();
        let dropped: SortedSet<Name> =
            self.waiting.extract_if(.., |(until, _)| *until > end).map(|(_, job)| job.group).collect();
        for group in &dropped {
            callers.extend(
                self.running.remove(group).and_then(|(_, requester)| requester).map(|(token, _)| token),
            );
        }
        for group in groups.union(&dropped) {
            callers.extend(self.held.remove(group).into_iter().flatten().map(|(token, _)| token));
        }
        callers
    }

    pub(in crate::group) fn into_waiting_callers(self) -> impl Iterator<Item = T> {
        let requesters = self.running.into_values().filter_map(|(_, requester)| Some(requester?.0));
        requesters.chain(self.held.into_values().flatten().map(|(token, _)| token))
    }
}

impl<T> GroupShard<T> {
    /// Queues a job, which starts once all decisions so far are committed.
    pub(in crate::group) fn start_job(
        &mut self,
        group: &Name,
        kind: JobKind,
        partitions: Vec<JobPartition>,
        requester: Option<(T, ShareRequester)>,
    ) {
        assert!(!partitions.is_empty(), "a job has something to do");
        if let JobKind::Initialize { state_epoch } | JobKind::Reset { state_epoch } = kind {
            debug_assert_eq!(
                self.state().share.get(group).map(|group| group.epoch),
                Some(state_epoch),
                "a job writes state under the group epoch that is logged before it"
            );
        }
        self.shares.last_id += 1;
        let id = self.shares.last_id;
        let until = self.ledger().end();
        let before = self.shares.running.insert(group.clone(), (id, requester));
        assert!(before.is_none(), "a group runs one job at a time");
        self.shares.checked(group);
        self.shares.waiting.push((until, ShareJob { id, group: group.clone(), kind, partitions }));
    }

    /// Removes and returns the jobs whose decisions are committed.
    pub fn share_jobs(&mut self) -> Vec<ShareJob> {
        let mut waiting = std::mem::take(&mut self.shares.waiting);
        let ready = waiting.extract_if(.., |(until, _)| self.ledger().is_committed(*until));
        let ready = ready.map(|(_, job)| job).collect();
        self.shares.waiting = waiting;
        ready
    }

    /// Records a job's results and answers the requests that waited for it. Ignores a job that is no longer running.
    pub(in crate::group) fn finish_job(&mut self, at: &EventContext<'_>, job: &ShareJob) {
        let name = &job.group;
        if self.shares.running.get(name).is_some_and(|(id, _)| *id == job.id) {
            let requester = self.shares.running.remove(name).and_then(|(_, requester)| requester);
            let is_success = self.record_results(at, job);
            match requester {
                Some((caller, requester)) => self.answer_requester(job, caller, requester),
                None => {
                    let starts = if is_success {
                        SortedMap::new()
                    } else {
                        job.partitions.iter().map(|one| ((one.topic, one.index), one.start)).collect()
                    };
                    let from = after(at, if is_success { 0 } else { RETRY_MS });
                    self.shares.recheck.insert(name.clone(), Recheck { from, starts });
                    self.resume_held(at, name, true);
                }
            }
        }
    }

    /// Records the results of a job, and returns whether it succeeded for all topics. A topic counts as done only if
    /// all of its partitions succeeded. Otherwise the failed ones would later be mistaken for partitions that were
    /// added to a known topic, and be read from the beginning.
    fn record_results(&mut self, at: &EventContext<'_>, job: &ShareJob) -> bool {
        let failed: SortedSet<TopicId> =
            job.partitions.iter().filter(|one| !one.error.is_none()).map(|one| one.topic).collect();
        let mut draft = Draft::<Share>::new(self.state(), &job.group);
        draft.edit_partitions(at.view, |partitions| {
            for done in job.partitions.iter().filter(|one| !failed.contains(&one.topic)) {
                match job.kind {
                    JobKind::Delete => partitions.end_deleting(done.topic),
                    _ => partitions.end_initializing(done.topic, done.index),
                }
            }
        });
        let changes = draft.changes;
        self.write(&changes);
        failed.is_empty()
    }
}
