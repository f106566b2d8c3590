//! Processes a fetch response in three steps: it is received, checked, and appended.
//!
//! A copy's position advances with the check, ahead of its log. The reported status advances only with the append. If
//! the append fails, the copy is prepared again, and its part of the next response is dropped.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_broker_core::replicas::replication::session::is_session_error;
use chronik_config::MirrorState;
use chronik_runtime::blocking;
use chronik_types::{Millis, SortedSet};
use futures_util::future::BoxFuture;

use super::apply::{self, Applied, Checked, NotApplied, Received};
use super::fetcher::{Fetched, FetcherId, Transfer};
use super::position::{CopyError, Gap};
use super::{BACKLOG_OFFSETS, Copies, Event, Running, Step, TICK, Ticket, gap};
use crate::mirror::{Mirror, View};

/// The minimum time between two searches for a gap at the end of a partition's log at the source.
const GAP_RECHECK: Duration = Duration::from_secs(2);
/// The cap on the pause that one response can cause, through the source's throttle time or the mirror's rate limit.
const THROTTLE_MAX: Duration = Duration::from_mins(1);

impl Copies {
    /// Handles a fetch response, and returns the future that checks its batches.
    pub(super) fn fetched<'a>(
        &mut self,
        mirror: &'a Arc<Mirror>,
        view: &View,
        id: FetcherId,
        fetched: Fetched,
        running: &Running<'a>,
    ) -> Option<BoxFuture<'a, Event>> {
        let Fetched { mut transfer, session_epoch, bytes_max, response } = fetched;
        let now = mirror.env().elapsed();
        let fetcher = self.fetchers.get_mut(&id)?;
        let answered = response.and_then(|response| {
            let pause = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0));
            fetcher.throttled_until = now + pause.min(THROTTLE_MAX);
            match fetcher.session.answered(session_epoch, response.error_code, response.session_id) {
                // A throttled response is empty, which says nothing about the partitions.
                Ok(()) => {
                    Ok((pause.is_zero() || !response.responses.is_empty()).then_some(response.responses))
                }
                Err(code) if is_session_error(code) => {
                    fetcher.throttled_until += TICK;
                    Ok(None)
                }
                Err(code) => Err(crate::source::explain(&code.into())),
            }
        });
        let Ok(Some(topics)) = answered else {
            fetcher.is_busy = false;
            answered.err().inspect(|error| self.connection_failed(mirror, id, error));
            return None;
        };
        let mut parts = Vec::new();
        for topic in topics {
            let Some(own) = fetcher.topic(&topic.topic, topic.topic_id) else { continue };
            let asked = topic.partitions.into_iter().map(|data| ((own, data.partition_index), data));
            parts.extend(asked.filter(|(key, _)| fetcher.session.sent(key, session_epoch).is_some()));
        }
        let bytes: usize =
            parts.iter().filter_map(|(_, data)| data.records.as_ref()).map(bytes::Bytes::len).sum();
        transfer.bytes = bytes;
        if bytes <= bytes_max / 2 {
            let served =
                parts.iter().filter(|(_, data)| data.records.as_ref().is_some_and(|all| !all.is_empty()));
            let served: SortedSet<Key> = served.map(|(key, _)| *key).collect();
            for key in fetcher.behind.difference(&served).copied().collect::<Vec<_>>() {
                self.search_gap(mirror, key, running);
            }
        }
        if let Some(rate) = view.config.bytes_per_second {
            let cost = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            self.throttled_until = self.throttled_until.max(transfer.began) + cost.min(THROTTLE_MAX);
        }
        let receive = |(key, data)| {
            let copy = self.copies.get(&key)?;
            let Step::Fetching { position, .. } = &copy.step else { return None };
            let gaps = copy.gaps(&self.fetchers, mirror.env().now());
            Some((
                (key, copy.generation),
                Received { assigned: copy.assigned.clone(), position: position.clone(), gaps, data },
            ))
        };
        let (tickets, received): (Vec<_>, Vec<_>) = parts.into_iter().filter_map(receive).unzip();
        if received.is_empty() {
            return self.checked(mirror, view, (id, transfer), tickets, Vec::new());
        }
        let results = blocking::run(mirror.env(), move || received.into_iter().map(apply::check).collect());
        Some(Box::pin(async move { Event::Checked(id, transfer, tickets, results.await) }))
    }

    /// Advances the fetch offsets, and returns the future that appends the response's batches.
    pub(super) fn checked<'a>(
        &mut self,
        mirror: &'a Arc<Mirror>,
        view: &View,
        (id, transfer): (FetcherId, Transfer),
        tickets: Vec<Ticket>,
        results: Vec<Result<Checked, NotApplied>>,
    ) -> Option<BoxFuture<'a, Event>> {
        let mut accepted = Vec::new();
        for (ticket, result) in tickets.into_iter().zip(results) {
            let Some(copy) = self.current_copy(ticket) else { continue };
            match result {
                Ok(checked) => {
                    self.advance_position(ticket.0, &checked.applied);
                    accepted.push((ticket, checked));
                }
                Err((error, source_epoch)) => {
                    copy.history.source_epoch = source_epoch.unwrap_or(copy.history.source_epoch);
                    self.restart(mirror, ticket, error);
                }
            }
        }
        if let Some(sample) = self.fetchers.get_mut(&id)?.note_checked(&transfer, mirror.env().elapsed()) {
            self.measure(mirror, id, transfer.began, sample);
        }
        let (tickets, all): (Vec<_>, Vec<_>) = accepted.into_iter().unzip();
        if all.iter().all(|one| one.runs.is_empty()) {
            let results = all.into_iter().map(|one| Ok(one.applied)).collect();
            self.applied(mirror, view, (id, transfer.sent), tickets, results);
            return None;
        }
        let owner = Arc::clone(mirror);
        let results = blocking::run(mirror.env(), move || apply::append(&owner, all));
        Some(Box::pin(async move { Event::Applied(id, transfer, tickets, results.await) }))
    }

    fn advance_position(&mut self, key: Key, applied: &Applied) {
        let Some(copy) = self.copies.get_mut(&key) else { return };
        let Step::Fetching { fetcher: id, position, .. } = &mut copy.step else { return };
        let Some(fetcher) = self.fetchers.get_mut(id) else { return };
        position.clone_from(&applied.position);
        fetcher.due.push(key);
        if position.fetch_offset() < applied.source_end {
            fetcher.behind.insert(key);
        } else {
            fetcher.behind.remove(&key);
        }
        let behind = applied.source_end.0.saturating_sub(position.end.0);
        let mut group = id.group;
        group.is_backlog = behind > if group.is_backlog { 0 } else { BACKLOG_OFFSETS };
        if position.is_confirmed && group != id.group {
            fetcher.leaving.insert(key, FetcherId { group, number: 0 });
        }
    }

    /// Begins to look for a gap, since a partition that is behind got no records from a response that had room.
    fn search_gap<'a>(&mut self, mirror: &'a Mirror, key: Key, running: &Running<'a>) {
        let now = mirror.env().elapsed();
        let Some(copy) = self.copies.get_mut(&key).filter(|copy| copy.next_gap_search <= now) else { return };
        let Step::Fetching { position, .. } = &copy.step else { return };
        copy.next_gap_search = Duration::MAX;
        let ticket = (key, copy.generation);
        let found = gap::find(mirror, copy.assigned.at_source(), position.fetch_offset(), copy.last_record);
        running.push(Box::pin(async move { Event::GapSearched(ticket, found.await.ok().flatten()) }));
    }

    pub(super) fn gap_searched(&mut self, mirror: &Mirror, (key, generation): Ticket, gap: Option<Gap>) {
        let Some(copy) = self.copies.get_mut(&key) else { return };
        copy.next_gap_search = mirror.env().elapsed() + GAP_RECHECK;
        let Some(gap) = gap else { return };
        if copy.generation != generation {
            return;
        }
        if copy.assigned.partition.settings().topic.cleanup_compact {
            copy.history.gap = Some(gap);
            self.wait(key, Some(Duration::ZERO));
        } else {
            copy.error = Some(format!(
                "the source's log ends in a gap from offset {} to {}, although the topic is not compacted. The copy \
                 passes it when a record is written there",
                gap.from, gap.until
            ));
        }
    }

    pub(super) fn applied(
        &mut self,
        mirror: &Mirror,
        view: &View,
        (id, sent): (FetcherId, Millis),
        tickets: Vec<Ticket>,
        results: Vec<Result<Applied, CopyError>>,
    ) {
        for (ticket, result) in tickets.into_iter().zip(results) {
            match result {
                Ok(applied) => self.advance(mirror, view, ticket, sent, applied),
                Err(error) => self.restart(mirror, ticket, error),
            }
        }
        if let Some(fetcher) = self.fetchers.get_mut(&id) {
            fetcher.is_appending = false;
            fetcher.answered = Some(sent);
        }
    }

    fn advance(
        &mut self,
        mirror: &Mirror,
        view: &View,
        (key, generation): Ticket,
        sent: Millis,
        applied: Applied,
    ) {
        let Some(copy) = self.copies.get_mut(&key).filter(|copy| copy.generation == generation) else {
            return;
        };
        let committed = copy.committed();
        copy.lag.settle(committed, copy.unchanged(&self.fetchers));
        let Step::Fetching { fetcher: id, position, is_answered, .. } = &mut copy.step else { return };
        let Some(fetcher) = self.fetchers.get_mut(id) else { return };
        if let Some(commit) = applied.commit {
            copy.commit = Arc::downgrade(&commit);
            fetcher.commits.push(commit);
        }
        if applied.is_unwatched || !*is_answered && !copy.assigned.is_watched() {
            copy.watched_since = mirror.env().now();
        }
        if let Some(time) = applied.timestamp.filter(|time| time.0 >= 0) {
            copy.earlier_record = copy.last_record.replace(time);
        }
        if !position.is_confirmed {
            return;
        }
        *is_answered = true;
        copy.lag.note(applied.source_end, sent, committed);
        copy.history.mismatch = None;
        copy.failures = 0;
        copy.error = None;
        copy.failure = None;
        copy.obstacle = None;
        if copy.assigned.of.state == MirrorState::Recovering {
            fetcher.forget(key);
            copy.step = Step::Compared;
            return;
        }
        if applied.source_start <= position.end.min(applied.source_end) {
            copy.source_start = copy.source_start.max(applied.source_start);
        }
        self.raising.extend(copy.bound_retention(&view.config).then_some(key));
    }
}
