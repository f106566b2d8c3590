//! The applications move to a standby. A cut-over loses nothing, and a failover only what was not yet copied. After
//! either, topics and queues behave as they did.

use std::mem::swap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_admin::Owner;
use chronik_admin::group::share;
use chronik_config::TableMode;
use chronik_runtime::tasks::Tasks;
use chronik_types::SortedMap;

use super::{Mirror, is_mirrored, text};
use crate::excuses::{Excuse, TABLES};
use crate::ledger::{Ending, Job, Ledger, Place, Sent};
use crate::load::tables::Seen;
use crate::operator::{BOUND, FOLLOWING_TIME, Operator};
use crate::settings::{Level, Overrides, Settings, TARGET, TIERING};

/// The settings of a topic that its applications depend on.
pub(super) const PROMISED: [&str; 4] =
    ["cleanup.policy", "retention.ms", TARGET, "errors.deadletterqueue.group.enable"];
/// The prefixes of the topic settings that each site chooses for itself.
const OF_SITE: [&str; 4] = [TableMode::KEY, TIERING, "local.retention.", "internal.segment.bytes"];

/// The offset below which a queue has finished all records, by group and partition.
type Finished = SortedMap<(String, i32), i64>;

impl Operator {
    /// Makes a standby the home: by a cut-over, or by a failover after the sites were cut off for the time `apart`.
    pub(crate) fn move_to(&mut self, name: &str, apart: Option<Duration>) -> Result<()> {
        self.check(false)?;
        self.settings_excuse();
        self.excuse_refusals();
        let round = self.excuses.round;
        let finished = self.with_standby(name, |home, standby| {
            let mirror = standby.mirror.take().with_context(|| format!("{name} has no mirror"))?;
            let next = &mut standby.operator;
            let promised = home.promised();
            if mirror.is_blind {
                next.declare(&promised, |level, _| matches!(level, Level::Group(_)))?;
            }
            let finished = match apart {
                None => home.cut_over(next, &mirror)?,
                Some(apart) => home.fail_over(next, apart)?,
            };
            let former = home.trade_places(next, &mirror)?;
            home.declare(&promised, |level, _| mirror.is_blind && matches!(level, Level::Topic(_)))?;
            // The broker that is asked may not have seen the declared settings yet.
            home.within(BOUND, |home| home.check_promised(&promised))?;
            home.declare(&former, |_, key| OF_SITE.iter().any(|own| key.starts_with(own)))?;
            home.settings = Settings::default();
            home.settings.checked = home.within(BOUND, Operator::overrides)?;
            home.restart_clients(home);
            next.repair()?;
            Ok(finished)
        })?;
        self.standbys.values_mut().for_each(|standby| standby.mirror = None);
        self.check(false)?;
        self.check_finished_stay(&finished, round)
    }

    fn cut_over(&mut self, next: &mut Operator, mirror: &Mirror) -> Result<Finished> {
        let name = self.name.clone();
        next.insist(&format!("mirror forward {name}"))?;
        self.stop_clients(|job| job.kind != "transactions")?;
        let finished = self.within(BOUND, Operator::finished)?;
        for job in self.ledger.lock().jobs(Job::is_queue) {
            self.excuses.give(Excuse::Rewind, &job.group, "mirror cutover");
        }
        let since = self.now();
        self.restart_clients(next);
        self.within(BOUND, |home| {
            let waiting = home.waiting_clients(since, &|_, code| crate::check::may_last(code));
            ensure!(waiting.is_none(), "not served: the mirror forwards, but {waiting:?}");
            Ok(())
        })?;
        if mirror.is_blind {
            self.stop_clients(|job| job.kind == "transactions")?;
        }
        let option = if mirror.is_blind { " --no-fence" } else { "" };
        // The load's consumers read a topic from its start if its id is another here, and must catch up first.
        self.within(3 * BOUND, |home| {
            let excluded = home.verify(next, mirror, "")?;
            next.order(&format!("mirror cutover {name} --yes{option}{excluded}"))
        })?;
        self.stop_clients(|_| true)?;
        // Allow extra time. A member that could not leave stays until its session expires, and the session restarts if
        // its coordinator moves.
        self.within(2 * BOUND, |home| home.verify(next, mirror, " --batches"))?;
        next.insist(&format!("mirror delete {name}"))?;
        self.coverage.cutovers += 1;
        Ok(finished)
    }

    fn fail_over(&mut self, next: &mut Operator, apart: Duration) -> Result<Finished> {
        let finished = self.within(BOUND, Operator::finished)?;
        let endings = self.ledger.lock().transactions.clone();
        let copied_ms = self.wire.env.now().0;
        self.client.sleep(FOLLOWING_TIME);
        self.site.inject("cut-off", self.layout.brokers()[0]);
        self.client.sleep(apart);
        for node in self.layout.nodes.keys().copied().collect::<Vec<_>>() {
            self.stop(node, false);
        }
        self.stop_clients(|_| true)?;
        let described = next.insist(&format!("mirror describe {}", self.name))?;
        next.insist(&format!("mirror stop {} --yes", self.name))?;
        let rows = described["partitions"].as_array().into_iter().flatten();
        let ends = rows.filter_map(|row| {
            let topic_id = self.topic_id(text(&row["topic"]))?;
            Some(Place {
                topic_id,
                partition: row["partition"].as_i64()? as i32,
                offset: row["end"].as_i64()?,
            })
        });
        let ends: Vec<Place> = ends.collect();
        self.excuse_uncopied(&ends, &endings, copied_ms);
        self.coverage.failovers += 1;
        Ok(finished)
    }

    /// Tells the checks what a failover may lose: the records of this round from the copy's `ends` on, the transactions
    /// that were not committed according to `endings`, and the deliveries after `copied_ms`.
    fn excuse_uncopied(&mut self, ends: &[Place], endings: &[Ending], copied_ms: i64) {
        const WORD: &str = "mirror stop";
        let is_behind = |topic_id, partition, offset| {
            ends.iter()
                .any(|end| (end.topic_id, end.partition) == (topic_id, partition) && offset >= end.offset)
        };
        let due_ms_max = self.wire.env.now().0 + self.site.clock_error_ms();
        let Ledger { records, scheduled, queues, clients, transactions, round, .. } =
            &mut *self.ledger.lock();
        let is_new = |sent: &Sent| sent.round == *round;
        for sent in records.iter_mut().chain(scheduled.iter_mut().map(|it| &mut it.sent)) {
            if is_new(sent) && is_behind(sent.topic_id, sent.partition, sent.offset.unwrap_or(i64::MAX)) {
                self.excuses.name(Excuse::Lose, sent, WORD);
            }
            let is_late = |at: usize| {
                transactions[at] != Ending::Uncommitted && endings.get(at) != Some(&Ending::Committed)
            };
            if sent.transaction.is_some_and(is_late) {
                self.excuses.name(Excuse::Tear, sent, WORD);
            }
        }
        for record in scheduled {
            if record.due_ms() <= due_ms_max && record.arrivals.values().all(|at| *at >= copied_ms) {
                self.excuses.name(Excuse::Lose, &mut record.sent, WORD);
            }
        }
        for queue in queues.values_mut() {
            queue.rejected.clear();
        }
        for client in clients.iter().filter(|client| !client.job.group.is_empty()) {
            self.excuses.give(Excuse::Rewind, &client.job.group, WORD);
        }
    }

    /// Makes `next` the home, and this cluster the standby. Returns the topics' settings at the former home.
    fn trade_places(&mut self, next: &mut Operator, mirror: &Mirror) -> Result<Overrides> {
        self.settings_excuse();
        next.own_topics()?;
        // Do this even if the topic has been deleted, because its table remains.
        if let Some(topic) = &mirror.late {
            for ((_, partition), floor) in &mirror.floors {
                self.excuses.trim(topic, *partition, *floor);
            }
        }
        for topic in self.topics.iter().filter(|topic| is_mirrored(&topic.name)) {
            let id = next.topic_id(&topic.name).with_context(|| format!("left behind: {}", topic.name))?;
            self.ledger.lock().rename(topic.id, id);
            self.excuses.give(Excuse::Outrun, &topic.name, "the table begins at another site");
            if next.topic_id(TABLES).is_some() {
                self.excuses.give(Excuse::Truncate, &topic.name, "mirror start --failback");
            }
        }
        if next.topic_id(TABLES).is_some() {
            self.excuses.extend_to_deleted(Excuse::Truncate, "mirror start --failback");
        }
        std::mem::replace(&mut self.table_reader, Tasks::new(self.wire.env.clone())).cancel();
        self.ledger.lock().tables = Seen::default();
        swap(&mut self.name, &mut next.name);
        swap(&mut self.site, &mut next.site);
        swap(&mut self.layout, &mut next.layout);
        swap(&mut self.terminals, &mut next.terminals);
        swap(&mut self.client, &mut next.client);
        swap(&mut self.wire, &mut next.wire);
        swap(&mut self.topics, &mut next.topics);
        swap(&mut self.stopped, &mut next.stopped);
        swap(&mut self.lost_dirs, &mut next.lost_dirs);
        swap(&mut self.backup, &mut next.backup);
        swap(&mut self.relaxed, &mut next.relaxed);
        let mut former = std::mem::take(&mut self.settings.checked);
        former.retain(|level, _| matches!(level, Level::Topic(topic) if is_mirrored(topic)));
        Ok(former)
    }

    /// Returns the settings that must be in force wherever the applications are.
    fn promised(&self) -> Overrides {
        let queues = self.ledger.lock().jobs(Job::is_queue);
        let mut promised = self.settings.checked.clone();
        for (level, settings) in &mut promised {
            settings.retain(|key, _| match level {
                Level::Topic(topic) => is_mirrored(topic) && PROMISED.contains(&&**key),
                Level::Group(group) => queues.iter().any(|job| job.group == *group),
                _ => false,
            });
        }
        promised.retain(|_, settings| !settings.is_empty());
        promised
    }

    /// Runs commands that set each entry of `settings` for which `is_wanted` returns true.
    pub(crate) fn declare(
        &mut self,
        settings: &Overrides,
        is_wanted: impl Fn(&Level, &str) -> bool,
    ) -> Result<()> {
        for (level, settings) in settings {
            let wanted = settings.iter().filter(|(key, _)| is_wanted(level, key));
            let changes: Vec<_> = wanted.map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
            if !changes.is_empty() {
                self.act(&level.step(&changes))?;
            }
        }
        Ok(())
    }

    fn check_promised(&mut self, promised: &Overrides) -> Result<()> {
        for (level, settings) in promised {
            let owner = match level {
                Level::Topic(name) => Owner::Topic(name.clone()),
                Level::Group(name) => Owner::Group(name.clone()),
                _ => continue,
            };
            let found = self.client.settings(&owner)?;
            for (key, value) in settings {
                let found = found.iter().find(|it| it.name == *key).and_then(|it| it.value.as_deref());
                // Accept a longer retention: a mirror may have its own, and a failback does not shorten it.
                let limit = |text: &str| text.parse().unwrap_or(u64::MAX);
                ensure!(
                    found == Some(value) || key == "retention.ms" && found.map(limit) >= Some(limit(value)),
                    "setting stays behind: {level:?} had {key}={value}, and has {found:?} at {}",
                    self.name
                );
            }
        }
        Ok(())
    }

    pub(crate) fn finished(&mut self) -> Result<Finished> {
        let mut finished = Finished::new();
        let jobs = self.ledger.lock().jobs(Job::is_queue);
        for job in jobs {
            for ((topic, partition), start) in share::starts(&mut self.client, &job.group, None)? {
                if topic == job.topic
                    && let Some(offset) = start.offset
                {
                    finished.insert((job.group.clone(), partition), offset);
                }
            }
        }
        Ok(finished)
    }

    /// Checks that, since `round` began, no queue has redelivered a record that it had finished in the old cluster.
    fn check_finished_stay(&self, finished: &Finished, round: u32) -> Result<()> {
        let brokers: Vec<String> =
            self.terminals.values().flat_map(|it| &it.servers).map(ToString::to_string).collect();
        for (group, queue) in &self.ledger.lock().queues {
            for delivery in
                queue.deliveries.iter().filter(|it| it.round >= round && brokers.contains(&it.leader))
            {
                let start = finished.get(&(group.clone(), delivery.place.partition));
                ensure!(
                    start <= Some(&delivery.place.offset),
                    "finished, and delivered again: {group} was at {start:?}, and gets {delivery:?}"
                );
            }
        }
        Ok(())
    }

    /// Stops clients, and waits until they have left their groups.
    pub(crate) fn stop_clients(&mut self, is_wanted: fn(&Job) -> bool) -> Result<()> {
        self.ledger.lock().clients.iter_mut().for_each(|client| client.is_paused |= is_wanted(&client.job));
        self.within(BOUND, |home| {
            let is_done = home.ledger.lock().clients.iter().all(|client| client.is_idle || !client.is_paused);
            is_done.then_some(()).context("not served: a client does not stop")
        })?;
        self.excuses.now = self.now();
        Ok(())
    }

    pub(crate) fn resume_clients(&self) {
        self.ledger.lock().clients.iter_mut().for_each(|client| client.is_paused = false);
    }

    /// Starts the stopped clients with the address of `cluster`.
    fn restart_clients(&self, cluster: &Operator) {
        for client in self.ledger.lock().clients.iter_mut().filter(|client| client.is_paused) {
            client.moves_to = Some(cluster.terminals[&client.job.user].clone());
            client.is_paused = false;
        }
    }
}
