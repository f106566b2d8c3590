//! Reads records into the page cache before a client asks for them, if it reads from the disk.
//!
//! A consumer's reads pause while the directory's syncs stall ([`chronik_replica::backlog_reads`]). A follower's never
//! do, because producers may be waiting for that follower.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::replicas::Replicas;
use chronik_log::ReadAhead;
use chronik_replica::data_dir::DataDir;
use chronik_runtime::env::Urgency;
use chronik_runtime::wait::Wait;
use chronik_types::ErrorCode;

use super::found::Found;
use crate::client::{Client, ReadAheadProgress};

/// Starts reading what the client will ask for next, if it reads from the disk. A client has one such job at a time;
/// returns the wait for its end.
pub(super) fn read_ahead(found: &[Found], replicas: &Replicas, client: &Client) -> Option<Arc<Wait>> {
    let reads: VecDeque<PartitionRead> = found.iter().filter_map(PartitionRead::of).collect();
    if reads.is_empty() {
        return None;
    }
    let mut last = client.read_ahead.lock();
    if let Some(running) = last.as_ref().filter(|last| last.ended.outcome().is_none()) {
        return Some(Arc::clone(&running.ended));
    }
    let ended = Wait::new();
    let pauses = last.take().map(|last| last.pauses).unwrap_or_default();
    let progress = last.insert(ReadAheadProgress { ended: Arc::clone(&ended), pauses }).clone();
    drop(last);
    Job { cluster: Arc::clone(&replicas.cluster), reads, progress }.schedule();
    Some(ended)
}

/// The read for one partition.
struct PartitionRead {
    ahead: ReadAhead,
    /// The log's directory, unless the read is for a follower.
    paced_by: Option<Arc<DataDir>>,
}

impl PartitionRead {
    fn of(found: &Found) -> Option<PartitionRead> {
        let ahead = found.slice.read_ahead()?;
        Some(PartitionRead {
            ahead,
            paced_by: found.for_consumer.then(|| Arc::clone(&found.partition.dir())),
        })
    }
}

/// The reads that are left of a client's job.
struct Job {
    cluster: Arc<Cluster>,
    reads: VecDeque<PartitionRead>,
    progress: ReadAheadProgress,
}

impl Job {
    /// Returns how long the next read must wait, if at all.
    fn pause(&self) -> Option<Duration> {
        self.progress.pauses.lock().due(self.cluster.env.elapsed())
    }

    /// Queues the job once its pause is over. It takes no thread meanwhile.
    fn schedule(self) {
        let Some(pause) = self.pause() else { return self.queue() };
        let cluster = Arc::clone(&self.cluster);
        let over = cluster.env.sleep(pause);
        cluster.tasks.spawn(async move {
            over.await;
            self.queue();
        });
    }

    fn queue(self) {
        Arc::clone(&self.cluster.env).block(Urgency::ReadAhead, Box::new(move || self.run()));
    }

    /// Reads until all is done or a pause is due. Blocks.
    fn run(mut self) {
        while let Some(PartitionRead { ahead, paced_by }) = self.reads.pop_front() {
            let began = self.cluster.env.elapsed();
            ahead.run();
            let ended = self.cluster.env.elapsed();
            if paced_by.is_some_and(|dir| dir.sync_stalls.lock().limits_reads(ended)) {
                self.progress.pauses.lock().note_read(began, ended);
            }
            if !self.reads.is_empty() && self.pause().is_some() {
                return self.schedule();
            }
        }
        self.progress.ended.complete(ErrorCode::None);
    }
}
