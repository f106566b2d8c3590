//! What the task of a schedule's partition shares with requests and with the metrics page.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::supervisor::{Monitor, Problem};
use chronik_calls::Refusal;
use chronik_calls::schedule::{Pending, Select, Status};
use chronik_replica::watch::{PartitionEvent, Watch};
use chronik_runtime::metrics::{Counter, Family, Page};
use chronik_runtime::wait::Wait;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset, TopicId, TopicPartition};

use crate::Schedules;
use crate::store::Fault;
use crate::target::Connections;

/// The most queries that wait for one partition.
const QUERIES_MAX: usize = 16;
/// The least time between two warnings of one kind.
const WARNING_PAUSE: Duration = Duration::from_mins(1);
/// The key under which delivery problems are reported to the task's `Monitor`.
const AREA: &str = "delivery";
const STALLED_AFTER: Duration = Duration::from_secs(10);
const STALLED: &str =
    "the schedule's leader waits for its in-sync replicas, or is still reading its log; see `chronik doctor`";

/// A partition of a schedule that this broker leads.
pub(crate) struct Handle {
    pub(crate) schedules: Arc<Schedules>,
    pub(crate) name: TopicPartition,
    pub(crate) topic_id: TopicId,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) connections: Mutex<Arc<Connections>>,
    pub(crate) monitor: Arc<Monitor>,
    /// Wakes the task: when records are committed, and through [`Handle::wake`].
    pub(crate) watch: Arc<Watch>,
    pub(crate) progress: Mutex<Progress>,
    pub(crate) delivered: Counter,
    /// Counts the cancellations whose id matched no pending record.
    pub(crate) unmatched: Counter,
    pub(crate) queries: Mutex<Vec<Arc<Query>>>,
}

#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) is_loading: bool,
    pub(crate) pending: u64,
    pub(crate) rejected: u64,
    pub(crate) next_due: Option<Millis>,
    /// The last time at which no record was due. A record that was produced with a due time in the past counts as late
    /// only from then.
    pub(crate) idle_at: Millis,
    /// The elapsed time at which the task began to load, or began its current pass.
    pub(crate) busy_since: Option<Duration>,
    rejected_warning: Warning,
    unmatched_warning: Warning,
}

/// The elapsed time at which a warning was last logged.
#[derive(Default)]
struct Warning(Option<Duration>);

impl Warning {
    /// Returns whether to log it now.
    fn admit(&mut self, now: Duration) -> bool {
        let is_due = self.0.is_none_or(|at| now.saturating_sub(at) >= WARNING_PAUSE);
        if is_due {
            self.0 = Some(now);
        }
        is_due
    }
}

/// A query for the partition's task, which answers once it has ingested the records that were committed before.
pub(crate) struct Query {
    /// The records to list. With `None`, the query only waits for the ingestion.
    pub(crate) select: Option<Select>,
    pub(crate) limit: usize,
    pub(crate) reply: Mutex<Option<Result<Vec<Pending>, Refusal>>>,
    pub(crate) answered: Arc<Wait>,
}

impl Query {
    /// Whether the request that made this query is still waiting for it.
    fn is_awaited(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }

    pub(crate) fn answer(&self, listed: Result<Vec<Pending>, Fault>) {
        let refusal = |fault: Fault| Refusal::new(ErrorCode::KafkaStorageError, fault.to_string());
        *self.reply.lock() = Some(listed.map_err(refusal));
        self.answered.complete(ErrorCode::None);
    }
}

impl Handle {
    pub(crate) fn wake(&self) {
        self.watch.note(0, PartitionEvent::Committed);
    }

    /// Passes a query to the task. If too many are queued, it completes at once, without a reply.
    pub(crate) fn ask(&self, select: Option<Select>, limit: usize) -> Arc<Query> {
        let query = Arc::new(Query { select, limit, reply: Mutex::default(), answered: Wait::new() });
        let mut queries = self.queries.lock();
        queries.retain(Query::is_awaited);
        if queries.len() < QUERIES_MAX {
            queries.push(Arc::clone(&query));
        } else {
            query.answered.complete(ErrorCode::RequestTimedOut);
        }
        drop(queries);
        self.wake();
        query
    }

    /// Takes the queries for one pass of the task. At most one is a listing, since a listing delays due records.
    pub(crate) fn take_queries(&self) -> Vec<Arc<Query>> {
        let mut queries = self.queries.lock();
        queries.retain(Query::is_awaited);
        let mut has_listing = false;
        let is_taken =
            |query: &mut Arc<Query>| query.select.is_none() || !std::mem::replace(&mut has_listing, true);
        let taken = queries.extract_if(.., is_taken).collect();
        if !queries.is_empty() {
            self.wake();
        }
        taken
    }

    /// Reports why records wait, or that they no longer do.
    pub(crate) fn report(&self, reason: Option<String>) {
        self.monitor.report(AREA, reason.map(|reason| self.problem(reason)));
    }

    pub(crate) fn problem(&self, reason: impl ToString) -> Problem {
        let topic = &self.name.topic;
        Problem::new(
            reason,
            format!("due records wait until this is fixed; see `chronik schedule describe {topic}`"),
        )
    }

    pub(crate) fn note_rejected(&self, reason: &str, now: Duration) {
        if self.progress.lock().rejected_warning.admit(now) {
            tracing::warn!(
                partition = %self.name, reason,
                "the target rejects scheduled records, which stay in the schedule; see `chronik schedule describe`"
            );
        }
    }

    pub(crate) fn note_unmatched(&self, offset: Offset, now: Duration) {
        if self.progress.lock().unmatched_warning.admit(now) {
            tracing::warn!(
                partition = %self.name, %offset,
                "a cancellation found no pending record in its partition; if the record has another key, it is still \
                 pending: give all records of an id the same key, or use `chronik schedule cancel --id`"
            );
        }
    }

    pub(crate) fn status(&self, cluster: &Cluster) -> Status {
        let now = cluster.clocks.expiry_time(&*cluster.env);
        let progress = self.progress.lock();
        let late_from = progress.next_due.map(|due| due.max(progress.idle_at));
        let late_ms = late_from.map_or(0, |from| now.0.saturating_sub(from.0).max(0));
        let busy = progress.busy_since.map(|since| cluster.env.elapsed().saturating_sub(since));
        let is_stalled = busy.is_some_and(|busy| busy > STALLED_AFTER);
        // A leader that is loading does not know what is due, so the time spent loading counts as lateness.
        let loading_ms = if progress.is_loading { busy.map_or(0, |busy| busy.as_millis() as i64) } else { 0 };
        let problem = self.monitor.reason(Monitor::RUN).or_else(|| self.monitor.reason(AREA));
        Status {
            topic: self.name.topic.to_string(),
            partition: self.name.partition.0,
            target: self.connections.lock().target.to_string(),
            is_loading: progress.is_loading,
            pending: progress.pending,
            rejected: progress.rejected,
            next_due_ms: progress.next_due.map(|due| due.0),
            late_ms: late_ms.max(loading_ms),
            problem: problem.or_else(|| is_stalled.then(|| STALLED.to_owned())),
        }
    }
}

/// Returns the schedules' part of the metrics page. The partitions of one topic are adjacent in `handles`.
pub(crate) fn page(handles: &[Arc<Handle>], cluster: &Cluster) -> Page {
    type OfTopic = fn(&[(Status, &Handle)]) -> f64;
    const METRICS: [(&str, &str, OfTopic); 6] = [
        (
            "chronik_schedule_pending_records",
            "Records that wait in the partitions that this broker leads",
            |all| all.iter().map(|(one, _)| one.pending as f64).sum(),
        ),
        ("chronik_schedule_rejected_records", "Records that the target has rejected", |all| {
            all.iter().map(|(one, _)| one.rejected as f64).sum()
        }),
        ("chronik_schedule_lateness_seconds", "For how long the first pending record has been due", |all| {
            all.iter().map(|(one, _)| one.late_ms).max().unwrap_or(0) as f64 / 1000.0
        }),
        ("chronik_schedule_partitions_blocked", "Partitions that cannot deliver", |all| {
            all.iter().filter(|(one, _)| one.problem.is_some()).count() as f64
        }),
        ("chronik_schedule_delivered_records_total", "Records appended to the target", |all| {
            all.iter().map(|(_, handle)| handle.delivered.get() as f64).sum()
        }),
        (
            "chronik_schedule_unmatched_cancellations_total",
            "Cancellations whose id named no pending record in their partition",
            |all| all.iter().map(|(_, handle)| handle.unmatched.get() as f64).sum(),
        ),
    ];
    let mut page = Page::default();
    let all: Vec<_> = handles.iter().map(|handle| (handle.status(cluster), &**handle)).collect();
    if all.is_empty() {
        return page;
    }
    for (name, help, read) in METRICS {
        let mut family = Family::new(&mut page, name, help);
        for same in all.chunk_by(|(one, _), (next, _)| one.topic == next.topic) {
            family.sample(&[("topic", &same[0].0.topic)], read(same));
        }
    }
    page
}
