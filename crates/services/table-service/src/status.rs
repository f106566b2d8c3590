//! What a table's committer shares with requests and with the metrics page.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::{Monitor, Problem};
use chronik_calls::Refusal;
use chronik_calls::table::{State, Status, Verdict};
use chronik_runtime::metrics::{Family, Page};
use chronik_runtime::wait::{Changes, unless, until};
use chronik_types::{ErrorCode, Name, Offset, TopicId};
use parking_lot::Mutex;

use crate::catalog::Leadership;
use crate::{Entry, Failure, Tables, committer_id, config_of, table_name};

/// How long a query waits for the committer.
const QUERY_WAIT: Duration = Duration::from_secs(10);
/// How long the result of a verification is kept for its client.
const VERDICT_EXPIRY: Duration = Duration::from_secs(10);

/// The areas of a committer's problems.
const RECORDS: &str = "records";
const MAINTENANCE: &str = "maintenance";

/// A table whose committer this broker is.
pub(crate) struct Handle {
    pub(crate) tables: Arc<Tables>,
    pub(crate) topic_id: TopicId,
    pub(crate) topic: Name,
    pub(crate) leadership: Leadership,
    pub(crate) monitor: Arc<Monitor>,
    /// Wakes the committer.
    pub(crate) woken: Changes,
    /// Wakes the queries that wait for it.
    pub(crate) changed: Changes,
    pub(crate) state: Mutex<Shared>,
}

#[derive(Default)]
pub(crate) struct Shared {
    /// The last stable offsets, when they were last asked for.
    pub(crate) ends: Vec<Offset>,
    /// The last time at which the table had all stable records; at first, the committer's start.
    current_at: Duration,
    /// The id of a table that is to be dropped.
    drop_requested: Option<String>,
    pub(crate) wants_verification: bool,
    /// The result of the last verification, and when that ended.
    verdict: Option<(Result<Verdict, Failure>, Duration)>,
}

/// How a round has ended.
pub(crate) struct Round {
    /// In elapsed time.
    pub(crate) began: Duration,
    /// False if the round has stopped at a limit, so that the next one is due at once.
    pub(crate) is_complete: bool,
    pub(crate) problem: Option<String>,
}

impl Handle {
    pub(crate) fn new(
        tables: &Arc<Tables>,
        monitor: Arc<Monitor>,
        topic_id: TopicId,
        topic: Name,
        leadership: Leadership,
    ) -> Handle {
        let state = Mutex::new(Shared { current_at: tables.env().elapsed(), ..Shared::default() });
        Handle {
            topic_id,
            topic,
            leadership,
            tables: Arc::clone(tables),
            monitor,
            woken: Changes::default(),
            changed: Changes::default(),
            state,
        }
    }

    pub(crate) fn is_drop_requested(&self, entry: &Entry) -> bool {
        self.state.lock().drop_requested.as_ref() == Some(&entry.id)
    }

    /// Reports why records do not reach the table, or that they do again.
    pub(crate) fn report(&self, reason: Option<String>) {
        self.monitor.report(RECORDS, reason.map(|reason| self.problem(reason)));
    }

    pub(crate) fn report_maintenance(&self, reason: Option<String>) {
        self.monitor.report(MAINTENANCE, reason.map(|reason| self.problem(reason)));
    }

    pub(crate) fn problem(&self, reason: impl ToString) -> Problem {
        let topic = &self.topic;
        Problem::new(
            reason,
            format!("it is tried again until this is mended; see `chronik table describe {topic}`"),
        )
    }

    pub(crate) fn note_round(&self, round: Round) {
        if round.is_complete && round.problem.is_none() {
            self.state.lock().current_at = round.began;
        }
        self.report(round.problem);
    }

    pub(crate) fn finish_verification(&self, verdict: Result<Verdict, Failure>, at: Duration) {
        let mut state = self.state.lock();
        state.wants_verification = false;
        state.verdict = Some((verdict, at));
        drop(state);
        self.changed.notify();
    }
}

impl Tables {
    /// Returns the state of the tables that this broker commits to, of the topics that `is_wanted` accepts.
    pub fn status(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<Status> {
        let mut handles = self.committers();
        handles.retain(|handle| is_wanted(&handle.topic));
        let named = if handles.is_empty() { Vec::new() } else { self.catalog.named() };
        let named: BTreeMap<_, _> = named.into_iter().map(|one| (one.1.topic_id(), one)).collect();
        handles.iter().map(|handle| self.status_of(handle, named.get(&handle.topic_id))).collect()
    }

    fn status_of(&self, handle: &Handle, named: Option<&(String, Arc<Entry>)>) -> Status {
        let image = self.cluster.image();
        let config = config_of(&image.state, handle.topic_id);
        let mode = config.mode.map_or("", |mode| mode.name());
        let not_created =
            || (table_name(&handle.topic), Arc::new(Entry { mode: mode.to_owned(), ..Entry::default() }));
        let (name, entry) = named.cloned().unwrap_or_else(not_created);
        let state = match image.state.topic(handle.topic_id) {
            _ if entry.is_dropping => State::Dropping,
            None => State::Orphaned,
            Some(_) if self.active_config(handle).is_some() => State::Active,
            Some(_) => State::Off,
        };
        let shared = handle.state.lock();
        let next = |at: usize| entry.next_offsets.get(at).map_or(0, |next| (*next).max(0));
        let lag = shared.ends.iter().enumerate().map(|(at, end)| (end.0 - next(at)).max(0) as u64).sum();
        let behind = self.env().elapsed().saturating_sub(shared.current_at);
        let (lag, behind_ms) = if state == State::Active { (lag, behind.as_millis() as u64) } else { (0, 0) };
        let maintenance =
            handle.monitor.reason(MAINTENANCE).map(|problem| format!("its maintenance fails: {problem}"));
        Status {
            id: entry.id.clone(),
            name,
            topic: handle.topic.to_string(),
            mode: entry.mode.clone(),
            state,
            catalog: entry.outside.as_ref().map(|outside| (outside.url.clone(), outside.namespace.clone())),
            port: self.cluster.options.registry.as_ref().map(|registry| registry.address.1),
            location: entry.location.clone(),
            interval_ms: config.interval_ms,
            next_offsets: entry.next_offsets.clone(),
            lag,
            behind_ms,
            totals: entry.totals,
            problem: handle.monitor.reason(Monitor::RUN).or(handle.monitor.reason(RECORDS)).or(maintenance),
        }
    }

    /// Returns the committer of a table, if it belongs to `topic`, for which the client was authorized.
    fn committer_of(&self, id: &str, topic: &str) -> Result<Arc<Handle>, Refusal> {
        let entry = self
            .find(id)
            .filter(|entry| *entry.topic == *topic)
            .ok_or_else(|| Refusal::new(ErrorCode::ResourceNotFound, "there is no such table"))?;
        let id = committer_id(&entry.topic.as_str().into(), entry.topic_id());
        Ok(self.cluster.supervisor.task(&id).ok_or(ErrorCode::NotCoordinator)?)
    }

    /// Compares a table with its topic. Returns `None` while that is still running.
    ///
    /// # Errors
    /// There is no such table, this broker is not the table's committer, or the table or the topic cannot be read.
    pub async fn verdict(&self, id: &str, topic: &str) -> Result<Option<Verdict>, Refusal> {
        let handle = self.committer_of(id, topic)?;
        let take = || {
            let mut state = handle.state.lock();
            let fresh = state.verdict.take().filter(|(_, at)| self.env().elapsed() < *at + VERDICT_EXPIRY);
            if fresh.is_none() && !std::mem::replace(&mut state.wants_verification, true) {
                handle.woken.notify();
            }
            fresh.map(|(verdict, _)| verdict)
        };
        let verdict = unless(until(|| handle.changed.next(), take), self.env().sleep(QUERY_WAIT)).await;
        verdict.transpose().map_err(|failure| Refusal::new(ErrorCode::KafkaStorageError, failure.to_string()))
    }

    /// Has a table deleted, and waits until that is decided.
    ///
    /// # Errors
    /// There is no such table, this broker is not the table's committer, or the table is not switched off.
    pub async fn drop_table(&self, id: &str, topic: &str) -> Result<(), Refusal> {
        let handle = self.committer_of(id, topic)?;
        // The client may just have switched it off through another broker.
        let image = self.cluster.current_image().await?;
        if config_of(&image.state, handle.topic_id).mode.is_some() {
            let message =
                format!("{} would get a new table at once: first set its chronik.table to off", handle.topic);
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        handle.state.lock().drop_requested = Some(id.to_owned());
        handle.woken.notify();
        let is_decided = || self.find(id).is_none_or(|entry| entry.is_dropping).then_some(());
        let decided =
            unless(until(|| self.catalog.advanced.next(), is_decided), self.env().sleep(QUERY_WAIT)).await;
        Ok(decided.ok_or(ErrorCode::RequestTimedOut)?)
    }
}

/// Returns the tables' part of the metrics page. Those of deleted topics have none: a name may be in use again.
pub(crate) fn page(tables: &[Status]) -> Page {
    type Read = fn(&Status) -> f64;
    const METRICS: [(&str, &str, Read); 9] = [
        ("lag_offsets", "Stable offsets of the topic that its table lacks", |one| one.lag as f64),
        ("behind_seconds", "For how long the table has not had all stable records", |one| {
            one.behind_ms as f64 / 1000.0
        }),
        ("interval_seconds", "The topic's chronik.table.interval.ms", |one| one.interval_ms as f64 / 1000.0),
        ("rows", "Rows in the table", |one| one.totals.rows as f64),
        ("files", "Data files and delete files of the table's current snapshot", |one| {
            (one.totals.data_files + one.totals.delete_files) as f64
        }),
        ("bytes", "The size of those files", |one| one.totals.bytes as f64),
        ("bad_records_total", "Records that could not be decoded", |one| one.totals.bad_records as f64),
        ("missed_offsets_total", "Offsets that were deleted before the table had them", |one| {
            one.totals.missed_offsets as f64
        }),
        ("diverged_offsets_total", "Offsets that the table has and the topic has lost", |one| {
            one.totals.diverged_offsets as f64
        }),
    ];
    let shown: Vec<_> = tables.iter().filter(|one| matches!(one.state, State::Active | State::Off)).collect();
    let mut page = Page::default();
    for (name, help, read) in METRICS.into_iter().filter(|_| !shown.is_empty()) {
        let name = format!("chronik_table_{name}");
        let mut family = Family::new(&mut page, &name, help);
        for table in &shown {
            family.sample(&[("topic", &table.topic)], read(table));
        }
    }
    page
}
