//! Appends to the metadata log. Batches go to the page cache at once, and one sync covers all batches appended since
//! the last.

use std::sync::Arc;

use chronik_log::{AppendError, SyncJob, Synced};
use chronik_raft::AppendBatch;
use chronik_records::batch::{HeaderMut, verify};
use chronik_runtime::blocking::{Steps, end_step};
use chronik_runtime::critical::Locked;
use chronik_runtime::env::Urgency;

use super::{MemberState, Quorum};
use crate::metadata_batch;

impl Quorum {
    pub(super) fn append(&self, state: &mut MemberState, batch: AppendBatch) {
        let bytes = match batch {
            AppendBatch::Control { base_offset, epoch, records } => {
                let batch = metadata_batch::control(self.env.now(), &records);
                batch.base_offset(base_offset).leader_epoch(epoch).build()
            }
            AppendBatch::Proposed { base_offset, epoch, batch } => {
                let mut bytes = batch.to_vec();
                let mut header = HeaderMut::parse(&mut bytes).expect("the batch was built here");
                header.set_base_offset(base_offset);
                header.set_leader_epoch(epoch);
                bytes.into()
            }
            AppendBatch::Fetched(batches) => {
                let all: Vec<&[u8]> = batches.iter().map(|batch| &batch.bytes[..]).collect();
                all.concat().into()
            }
        };
        // A node that appends has given up any snapshot that it was fetching.
        state.snapshots.fetched = None;
        state.history.append(&bytes);
        state.unappended.push_back(bytes);
        self.append_pending(state);
    }

    /// Appends the queued batches. Raft's appends cannot be refused, so for lack of disk space, file descriptors or
    /// memory they stay queued, and this node hands leadership to another voter, if there is one. Any other error halts
    /// the node.
    pub(super) fn append_pending(&self, state: &mut MemberState) {
        while let Some(bytes) = state.unappended.front() {
            let verified = verify(bytes.clone()).ok().flatten();
            let verified = verified.expect("metadata batches are checked before they come here");
            match state.log.append_as_follower(&verified, self.env.now()) {
                Ok(_) => {
                    state.dirty = true;
                    state.unappended.pop_front();
                }
                Err(AppendError::Log(full)) if full.is_disk_full() && self.use_reserve(state) => {}
                Err(AppendError::Log(full)) if full.is_disk_full() => {
                    self.wait_for_space(state, &full);
                    return self.hand_over(state);
                }
                Err(error) => return self.env.halt(&format!("metadata log cannot be appended to: {error}")),
            }
        }
    }

    /// Releases the lock and starts the pending work: the `quorum-state` write, a log sync, and the next piece of a
    /// long task (applying many records, or deciding a command of several steps). No sync is started while one is
    /// running, because the running job syncs again for new appends. All of this runs on other threads, because the
    /// calling thread may serve heartbeats and the disk may hang.
    pub(super) fn settle(&self, mut state: Locked<'_, MemberState>) {
        let is_due = !state.is_continuing && (state.can_apply_more() || state.can_decide_more());
        let continuer = if is_due { self.this.upgrade() } else { None };
        state.is_continuing |= continuer.is_some();
        let persist = self.begin_persist(&mut state);
        let syncer = if state.dirty && !state.syncing { self.this.upgrade() } else { None };
        state.syncing |= syncer.is_some();
        drop(state);
        if let Some(persist) = persist {
            self.env.block(Urgency::Control, persist);
        }
        if let Some(this) = syncer {
            self.env.block_in_steps(Urgency::Control, Steps::new(this.sync_until_clean()));
        }
        if let Some(this) = continuer {
            self.env.block(Urgency::Control, Box::new(move || this.continue_work()));
        }
    }

    /// Applies the next piece of the committed log, or decides the next step of a command. Each piece is a job of its
    /// own, so that other threads can take the lock in between.
    fn continue_work(&self) {
        let mut state = self.lock();
        assert!(state.is_continuing, "one job at a time continues the long tasks");
        state.is_continuing = false;
        if state.can_apply_more() {
            self.apply_more(&mut state);
        } else if state.can_decide_more() {
            self.decide_more(&mut state);
        }
        self.settle(state);
    }

    /// Syncs the log until nothing has been appended during a sync. The lock is not held while the disk works.
    async fn sync_until_clean(self: Arc<Self>) {
        loop {
            let mut synced = None;
            if let Some(job) = self.begin_sync() {
                end_step().await;
                synced = Some(job.run());
                end_step().await;
            }
            if !self.finish_sync(synced) {
                return;
            }
        }
    }

    fn begin_sync(&self) -> Option<SyncJob> {
        let mut state = self.lock();
        assert!(state.syncing, "one job at a time syncs the metadata log");
        state.dirty = false;
        state.log.begin_sync()
    }

    /// Reports the log's durable offset to raft. `synced` is the result of the sync, or `None` if there was nothing to
    /// sync. Returns whether another sync is needed.
    fn finish_sync(&self, synced: Option<Synced>) -> bool {
        let mut state = self.lock();
        if let Some(synced) = synced {
            if let Err(error) = state.log.finish_sync(synced) {
                self.env.halt(&format!("metadata log cannot be synced: {error}"));
                return false;
            }
            // Record the new log bounds before raft is told that the records are durable.
            state.store.record_log_bounds(&state.log);
        }
        self.report_durable(&mut state);
        state.note_committed();
        let is_due = state.dirty;
        state.syncing = is_due;
        self.settle(state);
        is_due
    }
}
