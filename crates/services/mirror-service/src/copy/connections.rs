//! Starts the fetchers' requests, and moves partitions between the fetchers of a [`Group`] as its [`Width`] decides.
//!
//! A partition moves only while its fetcher has no request in flight, so no fetched data is discarded. It is prepared
//! (compared with the source) again when it moves, since another connection may reach a different log.

use std::time::Duration;

use super::fetcher::{Fetcher, FetcherId, Group};
use super::width::{Change, Sample, Width, spread};
use super::{Copies, Event, Running, Step};
use crate::mirror::{Mirror, View};

/// No further connection is added to a group while the mirror has this many on this broker, in all groups together.
const MIRROR_CONNECTIONS_MAX: usize = 64;

impl Copies {
    /// The number of connections that fetch records.
    pub(crate) fn connection_count(&self) -> usize {
        self.fetchers.len()
    }

    /// Returns the fetcher for a partition that prefers the group's connection `number`. Falls back to connection 0 if
    /// the mirror may open no further connection.
    pub(super) fn choose_fetcher(&self, group: Group, number: usize) -> FetcherId {
        let id = FetcherId { group, number: number % self.widths.get(&group).map_or(1, Width::connections) };
        let has_room = self.fetchers.contains_key(&id) || self.fetchers.len() < MIRROR_CONNECTIONS_MAX;
        if has_room { id } else { FetcherId { group, number: 0 } }
    }

    /// Takes from idle fetchers the partitions that are due to move, or whose connection has closed, and schedules them
    /// to be prepared again.
    pub(super) fn release_partitions(&mut self, mirror: &Mirror) {
        let is_broken = |_: &FetcherId, fetcher: &mut Fetcher| fetcher.is_idle() && fetcher.is_disconnected();
        for (id, _) in self.fetchers.extract_if(.., is_broken).collect::<Vec<_>>() {
            self.connection_failed(mirror, id, "the source has closed the connection");
        }
        let idle = self.fetchers.values_mut().filter(|fetcher| fetcher.is_idle());
        for (key, to) in idle.flat_map(|fetcher| std::mem::take(&mut fetcher.leaving)).collect::<Vec<_>>() {
            self.wait(key, Some(Duration::ZERO));
            if let Some(copy) = self.copies.get_mut(&key) {
                copy.next_fetcher = Some(to);
            }
        }
    }

    /// Starts the requests that are due. Returns the elapsed time at which a throttle ends or a probe is due.
    pub(super) fn start_fetches<'a>(
        &mut self,
        mirror: &'a Mirror,
        view: &View,
        running: &Running<'a>,
    ) -> Option<Duration> {
        let now = mirror.env().elapsed();
        self.fetchers.retain(|_, one| !one.is_idle() || !one.due.is_empty() || !one.session.is_empty());
        let groups: Vec<Group> = self.fetchers.keys().map(|id| id.group).collect();
        let mut wake: Option<Duration> = None;
        for (&id, fetcher) in &mut self.fetchers {
            if let Some(fetched) = fetcher.take_arrived(mirror) {
                running.push(Box::pin(async move { Event::Fetched(id, fetched.await) }));
            }
            if !fetcher.may_fetch() {
                wake = wake.into_iter().chain(fetcher.probe_if_overdue(now)).min();
                continue;
            }
            let allowed = fetcher.throttled_until.max(self.throttled_until);
            if allowed > now {
                wake = Some(wake.map_or(allowed, |wake| wake.min(allowed)));
                continue;
            }
            for key in std::mem::take(&mut fetcher.due) {
                if let Some(Step::Fetching { fetcher: of, source_epoch, position, .. }) =
                    self.copies.get(&key).map(|copy| &copy.step)
                    && *of == id
                {
                    fetcher.want(key, *source_epoch, position);
                }
            }
            if !fetcher.session.is_empty() {
                // Count the connections that are about to open too. They share the bandwidth, and on a slow network a
                // response that is sized for fewer connections would time out.
                let open = groups.iter().filter(|group| **group == id.group).count();
                let connections = open.max(self.widths.get(&id.group).map_or(1, Width::connections));
                let fetched = fetcher.fetch(mirror, connections, view.config.bytes_per_second);
                running.push(Box::pin(async move { Event::Arrived(id, fetched.await) }));
            }
        }
        wake
    }

    /// Restarts a failed fetcher's partitions on the first connection of their group. If the connection was an
    /// additional one, the group also uses fewer connections, since the source may limit their number.
    pub(super) fn connection_failed(&mut self, mirror: &Mirror, id: FetcherId, error: &str) {
        self.restart_all(mirror, id, error);
        if let Some(width) = self.widths.get_mut(&id.group)
            && (1..width.connections()).contains(&id.number)
        {
            width.back_off(mirror.env().elapsed());
            self.change_width(mirror, id.group, Change::Narrow);
        }
    }

    /// Adds a response to its fetcher's throughput sample, and lets the group's [`Width`] decide once all samples are
    /// complete. `sent` is the elapsed time at which the request was sent.
    pub(super) fn measure(&mut self, mirror: &Mirror, id: FetcherId, sent: Duration, sample: Sample) {
        let width = self.widths.entry(id.group).or_default();
        let Some(fetcher) = self.fetchers.get_mut(&id) else { return };
        if !width.is_warm(sent) {
            return;
        }
        fetcher.sample = Some(fetcher.sample.map_or(sample, |before| before.followed_by(sample)));
        let samples =
            self.fetchers.range(id.group.ids()).map(|(_, one)| one.sample.filter(Sample::is_complete));
        let Some(samples) = samples.collect::<Option<Vec<_>>>() else { return };
        self.fetchers.range_mut(id.group.ids()).for_each(|(_, one)| one.sample = None);
        if let Some(change) = width.decide(&samples, mirror.env().elapsed()) {
            self.change_width(mirror, id.group, change);
        }
    }

    fn change_width(&mut self, mirror: &Mirror, group: Group, change: Change) {
        let connections = self.widths[&group].connections();
        tracing::debug!(mirror = %mirror.name, ?group, ?change, connections, "partitions change connections");
        let id = |number| FetcherId { group, number };
        let moves = match change {
            Change::Spread => {
                let room = MIRROR_CONNECTIONS_MAX.saturating_sub(self.fetchers.len());
                let usable = connections.min(self.fetchers.range(group.ids()).count() + room);
                let behind = |number| {
                    self.fetchers.get(&id(number)).iter().flat_map(|one| &one.behind).copied().collect()
                };
                spread((0..usable).map(behind).collect())
            }
            Change::Narrow => {
                let surplus = self.copies.iter().filter_map(|(key, copy)| match copy.step {
                    Step::Fetching { fetcher, .. }
                        if fetcher.group == group && fetcher.number >= connections =>
                    {
                        Some((key, fetcher.number, fetcher.number % connections))
                    }
                    _ => None,
                });
                surplus.collect()
            }
        };
        for (key, from, to) in moves {
            if let Some(fetcher) = self.fetchers.get_mut(&id(from)) {
                fetcher.leaving.entry(key).or_insert(id(to));
            }
        }
    }
}
