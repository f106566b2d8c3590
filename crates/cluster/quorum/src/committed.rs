//! Applies committed records to the image, by reading the metadata log from the image's end to the high watermark.
//!
//! Reading records back, rather than keeping them in memory, makes leaders and followers apply the same bytes with the
//! same code. A long range is applied in pieces, and an image is published after each. The replay at startup publishes
//! only its last image: nothing would use the others, and since the state is copy-on-write, each would force a copy of
//! whatever the next piece changes.

use bytes::Bytes;
use chronik_log::{Log, LogError};
use chronik_metadata::cluster::{META_TOPIC, Partition};
use chronik_metadata::image::Published;
use chronik_metadata::records::Change;
use chronik_records::batch::BatchIter;
use chronik_runtime::blocking;
use chronik_runtime::metrics::Counter;
use chronik_types::{Millis, NodeId, Offset, PartitionIndex};

use super::batches::{corrupt, for_each_record, for_each_run, read_batches};
use super::warnings::Warnings;
use super::{MemberState, Quorum, features};

/// How many bytes of the log are read at a time, to be applied or converted for the change feed. A larger batch is read
/// whole.
const PIECE_BYTES: usize = 256 << 10;
/// Applying more records than this takes milliseconds, so the thread's other tasks are moved elsewhere first.
const CHEAP_RECORDS_MAX: i64 = 1000;

/// A metadata record that is committed.
pub struct Committed {
    /// The record's offset in the metadata log.
    pub offset: Offset,
    /// The timestamp of the record's batch.
    pub timestamp: Millis,
    /// The record as JSON, with secrets removed.
    pub json: String,
}

impl MemberState {
    /// Whether committed records remain to be applied, and raft's actions are not blocked on the disk.
    pub(super) fn can_apply_more(&self) -> bool {
        self.builder.end() < self.committed && !self.is_blocked()
    }
}

impl Quorum {
    pub(super) fn committed(&self, state: &mut MemberState, high_watermark: Offset) {
        state.committed = high_watermark;
        state.note_committed();
        if high_watermark.0 - state.builder.end().0 > CHEAP_RECORDS_MAX {
            blocking::in_place(&*self.env, || self.apply_more(state));
        } else {
            self.apply_more(state);
        }
    }

    /// Applies the next piece of the committed log, and publishes the image.
    pub(super) fn apply_more(&self, state: &mut MemberState) {
        // While more records remain, one of them may lower an unsupported feature level again. Until they are applied,
        // refuse only a level that introduced records which this node cannot read.
        let refusal = match apply(state, &self.counters.unclean_elections) {
            // All cluster state derives from this log, so the node cannot continue if it is unreadable.
            Err(error) => Some(format!("metadata log cannot be applied: {error}")),
            Ok(()) if state.builder.end() < state.committed => {
                features::lasting_refusal(state.builder.state())
            }
            Ok(()) => features::refusal(state.builder.state()),
        };
        if let Some(reason) = refusal {
            state.committed = Offset::ZERO;
            return self.env.halt(&reason);
        }
        state.is_replaying &= state.builder.end() < state.committed;
        if state.is_replaying {
            return;
        }
        if let Some(published) = state.builder.publish() {
            self.publish(state, published);
        }
        Self::deliver(state);
        Self::share_memory(state);
        if state.raft.is_leader() {
            // The check is needed because raft may have resigned right after this commit, with the `Resigned` action
            // still queued.
            self.activate_controller(state);
            self.create_meta_topic(state);
        }
        Self::warn_if_directory_changed(state);
        self.maybe_snapshot(state);
    }

    /// Warns once if the voter set lists this node with another directory id. A voter is identified by both ids, so a
    /// node with a new disk is only an observer (KIP-853).
    fn warn_if_directory_changed(state: &mut MemberState) {
        let own = state.raft.key();
        let is_other = state
            .raft
            .voters()
            .get(own.id)
            .is_some_and(|voter| voter.key.directory.is_known() && voter.key.directory != own.directory);
        if is_other && !std::mem::replace(&mut state.has_warned, true) {
            tracing::warn!(
                node = %own.id, directory = ?own.directory,
                "the quorum knows this node with another directory: a voter that lost its disk only observes. When it has \
                 caught up, remove the lost voter and add this one (chronik cluster remove-voter, add-voter)"
            );
        }
    }

    /// Makes a new image the current one and passes it to the subscriber.
    pub(super) fn publish(&self, state: &mut MemberState, published: Published) {
        debug_assert!(published.image.end >= self.image.load().end, "the metadata image never goes back");
        self.image.store(published.image.clone());
        log_meta_assignment(&published);
        (state.subscriber)(published);
        self.watch_listeners(state);
        self.images.notify();
    }
}

impl Quorum {
    /// Returns committed records starting at `from` (or the log start, if later), and the offset to continue from. May
    /// stop before `end`, but reads at least one batch if any is committed in that range. If the log is damaged below
    /// the latest snapshot's end offset, all records up to that offset are skipped.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn committed_from(&self, from: Offset, end: Offset) -> Result<(Vec<Committed>, Offset), LogError> {
        let state = self.lock();
        let from = from.max(state.log.start_offset());
        let end = end.min(state.builder.end());
        if from >= end {
            return Ok((Vec::new(), end));
        }
        let covered = state.store.latest_id().unwrap_or_default().offset.min(end);
        let Some(bytes) = read_unless_lost(&state.log, from, covered, end)? else {
            return Ok((Vec::new(), covered));
        };
        let dir = state.log.dir().to_owned();
        drop(state);
        let mut found = Vec::new();
        let mut next = from;
        for batch in BatchIter::new(&bytes) {
            let batch = batch.map_err(|error| corrupt(&dir, &error))?;
            let header = batch.header();
            let timestamp = header.max_timestamp();
            let after = header.next_offset();
            for_each_record(batch, |offset, value| {
                if offset >= from {
                    let change = Change::decode(&value).map_err(|error| corrupt(&dir, &error))?;
                    found.push(Committed { offset, timestamp, json: feed_json(change) });
                }
                Ok(())
            })
            .map_err(|fault| fault.at(&dir))?;
            next = after;
        }
        Ok((found, next))
    }
}

/// Reads a piece of the log. Returns `None` if it is damaged below `covered`, the latest snapshot's end offset. Such
/// damage is permanent, because startup verifies and repairs only the records after the snapshot.
pub(super) fn read_unless_lost(
    log: &Log,
    from: Offset,
    covered: Offset,
    end: Offset,
) -> Result<Option<Bytes>, LogError> {
    let is_covered = from < covered;
    match read_batches(log, from, if is_covered { covered } else { end }, PIECE_BYTES) {
        Err(damage @ LogError::Corrupt { .. }) if is_covered => {
            tracing::error!(
                %damage, %from, until = %covered,
                "old records of the metadata log are damaged, and the change feed leaves them out: check the disk"
            );
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// Renders a change for the change feed. A record too large for a feed batch, which another controller may have
/// accepted, is replaced by a stub.
fn feed_json(change: Change) -> String {
    const BYTES_MAX: usize = 512 << 10;
    let kind = change.record.name();
    let version = change.version;
    let json = change.without_secrets().to_json();
    if json.len() <= BYTES_MAX {
        return json;
    }
    format!(r#"{{"type":"{kind}","version":{version},"omittedBytes":{}}}"#, json.len())
}

/// Logs the assignment of `__meta` when the topic is created, in the wording of docs/reference/metadata-log.md.
fn log_meta_assignment(published: &Published) {
    let image = &published.image.state;
    let Some(topic) = image.topic_named(META_TOPIC) else { return };
    if published.delta.topics_created.contains(&topic.id)
        && let Some(partition) = topic.partition(PartitionIndex(0))
    {
        tracing::info!("Assigned partition __meta-0: {}", format_assignment(partition));
    }
}

/// Formats a partition's assignment for the log lines that docs/reference/metadata-log.md lists.
pub(super) fn format_assignment(partition: &Partition) -> String {
    let list = |nodes: &[NodeId]| {
        let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        nodes.join(", ")
    };
    format!(
        "replicas=[{}], leader={}, ISR=[{}]",
        list(&partition.replicas),
        partition.leader,
        list(&partition.isr)
    )
}

/// Applies a piece of the log's committed records from the image's end on.
///
/// Errors: the log cannot be read, or holds an invalid metadata record.
fn apply(state: &mut MemberState, unclean_elections: &Counter) -> Result<(), LogError> {
    let MemberState { builder, log, snapshots, controlling, committed, .. } = state;
    let mut applied = 0;
    let mut warnings = Warnings::default();
    // A read stops at the end of its segment, so one piece may take several reads.
    while builder.end() < *committed && applied < PIECE_BYTES / 2 {
        let from = builder.end();
        let bytes = read_batches(log, from, *committed, PIECE_BYTES)?;
        applied += bytes.len();
        for batch in BatchIter::new(&bytes) {
            let batch = batch.map_err(|error| corrupt(log.dir(), &error))?;
            let header = batch.header();
            let epoch = header.leader_epoch();
            let next = header.next_offset();
            snapshots.last_timestamp = header.max_timestamp();
            for_each_run(batch, from, log.dir(), |run| {
                // Apply nothing more after an unsupported feature level. The caller then halts the node.
                if features::lasting_refusal(builder.state()).is_some() {
                    return;
                }
                snapshots.bytes_since += run.bytes;
                if controlling.is_some() {
                    run.changes.iter().for_each(|change| warnings.note(builder.state(), change));
                }
                builder.apply_all(run.offset, epoch, &run.changes);
            })?;
            builder.skip_to(next, epoch);
        }
    }
    warnings.finish(unclean_elections);
    Ok(())
}
