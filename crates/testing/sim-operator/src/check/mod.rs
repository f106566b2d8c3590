//! The check that ends a round. It verifies what a user may expect:
//!
//! 1. While the operator's changes are still in place, anything that is not served must raise the alarms.
//! 2. Once the changes are undone, everything is served within a bounded time.
//! 3. Every acknowledged record is still there, unless there is an *excuse*: a command or fault that permits its loss.
//! 4. Every standby cluster has the same records.
//! 5. No alarm is raised.
//!
//! A liveness property is retried until it holds or times out. A safety violation fails the check at once.

mod alarms;
mod concerns;
mod disaster;
mod key_order;
mod pauses;
mod queues;
pub(crate) mod records;
mod recovery;
mod schedules;
mod table_rows;
mod tables;
mod undelete;
mod undo;
mod wrong_clock;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use chronik_admin::health::Trouble;
use chronik_admin::schemas::Registry;
use chronik_types::{ErrorCode, SortedSet};

use crate::coverage::pairs;
use crate::excuses::{ALL, CATALOG, Excuse, OFFSETS, SCHEMAS};
use crate::ledger::{Failure, Feature, Status};
use crate::operator::{BOUND, Operator, Round, for_good};
use crate::requests;
use crate::settings::{Level, Settings};
use crate::site::User;

/// How long a client or partition may go unserved before the alarms must be raised.
const GRACE: Duration = Duration::from_secs(4);
/// A time limit or size limit that is at least this high is never reached in a run.
const TIME_MAX_MS: i64 = 3_600_000;
const BYTES_MAX: i64 = 100_000_000;

impl Operator {
    /// Ends a round. The last check of a run reads every in-sync replica, the others only the leaders.
    pub(crate) fn check(&mut self, is_last: bool) -> Result<()> {
        self.site.heal();
        self.expect_service_or_alarms()?;
        self.undo()?;
        self.expect_service()?;
        self.settings_excuse();
        self.check_records(is_last)?;
        self.check_schedules()?;
        self.check_queues()?;
        self.check_commits()?;
        self.check_tables()?;
        self.within(BOUND, Operator::check_schemas)?;
        self.check_copies()?;
        self.within(BOUND, |operator| {
            operator.remedy()?;
            operator.acknowledge_losses();
            let raised = operator.alarms(&mut Vec::new()).raised();
            ensure!(raised.is_empty(), "false alarm: all is served, but {}", raised.join("; "));
            Ok(())
        })?;
        self.next_round()
    }

    fn expect_service_or_alarms(&mut self) -> Result<()> {
        let since = self.now();
        let mut pages = Vec::new();
        // A connection limit, like a quota, means that the operator wants clients to wait. It need not raise an alarm.
        self.round.restricts_app |= ["max.connections", "max.connection.creation.rate"]
            .iter()
            .any(|key| self.settings.may_default(key, |value| value == "1"));
        self.within(BOUND, |operator| {
            let is_exempt = |client: &Status| client.job.user == User::App && operator.round.restricts_app;
            let waiting = operator
                .waiting_clients(since, &|client, code| is_exempt(client) || code.is_some_and(is_reason));
            let trouble = waiting.or_else(|| operator.partition_trouble());
            let Some(trouble) = trouble.or_else(|| operator.schedule_trouble(since)) else { return Ok(()) };
            ensure!(operator.now() > since + GRACE, "not served: {trouble}");
            let silent = operator.alarms(&mut pages).silent();
            ensure!(
                silent.is_empty(),
                "no alarm: {trouble}, and there is no word from {}",
                silent.join(", ")
            );
            operator.coverage.alarms += 1;
            Ok(())
        })
    }

    fn expect_service(&mut self) -> Result<()> {
        let since = self.now();
        self.within(BOUND, |operator| {
            if operator.now() > since + GRACE {
                operator.remedy()?;
            }
            if let Some(trouble) = operator
                .partition_trouble()
                .or_else(|| operator.waiting_clients(since, &|_, code| may_last(code)))
            {
                bail!("not served: all is undone, but {trouble}");
            }
            let moving = requests::moving(&mut operator.client).context("not served")?;
            ensure!(moving.is_empty(), "not served: the reassignment of {moving:?} does not end");
            Ok(())
        })
    }

    /// Describes a client that has not been served since `since`, unless `tolerates` accepts its latest error.
    pub(crate) fn waiting_clients(
        &self,
        since: Duration,
        tolerates: &dyn Fn(&Status, Option<ErrorCode>) -> bool,
    ) -> Option<String> {
        let ledger = self.ledger.lock();
        let mut waiting = ledger.clients.iter().filter(|client| !client.is_paused && client.served < since);
        waiting.find_map(|client| {
            let failure =
                client.failure.as_ref().filter(|(began, _)| *began >= since).map(|(_, failure)| failure);
            let code = if let Some(Failure::Refused(_, code)) = failure { Some(*code) } else { None };
            let why = failure.map_or("its cycle does not end".to_owned(), ToString::to_string);
            (!tolerates(client, code)).then(|| format!("{} waits: {why}", client.job))
        })
    }

    /// Describes a partition that is unavailable or under-replicated, if there is one.
    pub(crate) fn partition_trouble(&mut self) -> Option<String> {
        match self.client.all_topics() {
            Ok(topics) => self.topics = topics,
            Err(error) => return Some(error.to_string()),
        }
        self.topics.iter().find_map(|topic| {
            let (trouble, partition): (Trouble, _) =
                topic.partitions.iter().find_map(|it| Some((it.trouble()?, it)))?;
            Some(format!("{}-{} is {} ({partition:?})", topic.name, partition.index, trouble.words()))
        })
    }

    /// Records the excuses that this round's settings imply, such as data loss under a short retention.
    pub(crate) fn settings_excuse(&mut self) {
        let is_short: fn(&str) -> bool =
            |value| value.parse().is_ok_and(|limit: i64| (0..TIME_MAX_MS).contains(&limit));
        self.note_holders(false);
        let now_ms = self.wire.env.now().0 + self.site.clock_error_ms();
        let may_elect =
            self.layout.brokers().len() > 1 && (self.round.has_outage || self.round.gives_up_replicas);
        let settings = &self.settings;
        let excuses = &mut self.excuses;
        // Include deleted topics. Their tables remain, and lack the records that were removed before the table began.
        let deleted = settings.cleared.iter().filter_map(|level| match level {
            Level::Topic(topic) => Some(topic.as_str()),
            _ => None,
        });
        for topic in self.topics.iter().map(|topic| &*topic.name).chain(deleted) {
            let only_compacts =
                settings.constant(&Level::Topic(topic.to_owned()), "cleanup.policy", "") == Some("compact");
            let least_age_ms = |prefix| {
                let least = |unit| {
                    settings.least(
                        topic,
                        [&format!("{prefix}retention.{unit}"), &format!("log.{prefix}retention.{unit}")],
                    )
                };
                let by_size = least("bytes").filter(|bytes| *bytes < BYTES_MAX).map(|_| 0);
                by_size.or(least("ms").filter(|ms| *ms < TIME_MAX_MS))
            };
            if !only_compacts && let Some(age_ms) = least_age_ms("") {
                excuses.give_at_age(Excuse::Expire, topic, age_ms, "retention.*");
            }
            if let Some(untiering) = self.round.untiered.get(topic)
                && let Some(age_ms) = if untiering.is_unread { Some(0) } else { least_age_ms("local.") }
            {
                excuses.expire_until(
                    topic,
                    untiering.until_ms.min(now_ms) - age_ms,
                    "tiering is switched off",
                );
            }
            let policies = ["cleanup.policy", "log.cleanup.policy"];
            if topic != SCHEMAS && settings.may(topic, policies, |value| value.contains("compact")) {
                let age_ms =
                    settings.least(topic, ["delete.retention.ms", "log.cleaner.delete.retention.ms"]);
                excuses.give_at_age(Excuse::Compact, topic, age_ms.unwrap_or(TIME_MAX_MS), "cleanup.policy");
            }
            if settings.may(topic, ["flush.messages", "log.flush.interval.messages"], |value| value != "1") {
                self.relaxed.insert(topic.to_owned());
            }
            let is_unclean = may_elect
                && settings.may(topic, ["unclean.leader.election.enable"; 2], |value| value == "true");
            if is_unclean {
                excuses.lose_unreplicated(topic, "unclean.leader.election.enable");
            }
            if self.round.loses_unsynced && self.relaxed.contains(topic) {
                excuses.give(Excuse::Lose, topic, "flush.messages, and a fault");
            }
        }
        excuses.advance(now_ms);
        let forgets_producers = settings.may_default("producer.id.expiration.ms", is_short);
        let is_unverified =
            settings.may_default("transaction.partition.verification.enable", |value| value == "false");
        for (excuse, word, applies) in [
            (Excuse::Lose, "the tier's catalog may have lost records", excuses.has(Excuse::Lose, CATALOG)),
            (Excuse::Repeat, "producer.id.expiration.ms", forgets_producers),
            (Excuse::Tear, "transaction.partition.verification.enable", is_unverified),
        ] {
            if applies {
                excuses.give(excuse, ALL, word);
            }
        }
    }

    fn check_commits(&self) -> Result<()> {
        let ledger = self.ledger.lock();
        for (client, text) in &ledger.lost_commits {
            let job = &ledger.clients[*client].job;
            let is_excused = self.excuses.has(Excuse::Move, &job.group)
                || self.excuses.has(Excuse::Rewind, &job.group)
                || self.excuses.has(Excuse::Delete, &job.topic)
                || self.excuses.may_have_lost(OFFSETS, self.excuses.round);
            ensure!(is_excused, "lost commit: {job}: {text}");
        }
        Ok(())
    }

    pub(crate) fn may_have_lost_schemas(&self) -> bool {
        self.excuses.covers(Excuse::Lose, SCHEMAS, 0)
    }

    /// Checks that each schema id still has its meaning.
    fn check_schemas(&mut self) -> Result<()> {
        if self.schemas.is_empty() || self.may_have_lost_schemas() {
            return Ok(());
        }
        let url = Registry::url_of(&mut self.client, chronik_config::SecurityProtocol::Plaintext)
            .context("schemas")?
            .context("schemas: there is no registry")?;
        let mut registry = Registry::new(&url, None);
        chronik_admin::platform::with(self.terminals[&User::Admin].platform.clone(), || {
            self.schemas.iter().try_for_each(|(id, file)| {
                let found = registry.find(&format!("/schemas/ids/{id}")).context("schemas")?;
                let text = found.as_ref().and_then(|found| found.get("schema")?.as_str());
                let wrong = || anyhow!("schemas: the id {id} was given to {file}, and now has {text:?}");
                match text {
                    Some(text) if std::fs::read_to_string(file)?.trim() != text => Err(for_good(wrong())),
                    // A registry may still be reading its topic.
                    None if !self.excuses.covers(Excuse::Compact, SCHEMAS, 0) => Err(wrong()),
                    _ => Ok(()),
                }
            })
        })
    }

    fn next_round(&mut self) -> Result<()> {
        let checked = self.within(BOUND, Operator::overrides)?;
        let ledger = &mut *self.ledger.lock();
        for (topic, mut features) in std::mem::take(&mut ledger.features) {
            let has = |key: &str, value: &str| {
                let found = checked.get(&Level::Topic(topic.clone())).and_then(|all| all.get(key));
                found.is_some_and(|found| found.contains(value))
            };
            features.extend(has("cleanup.policy", "compact").then_some(Feature::Compaction));
            features.extend(has("chronik.value.validation", "payload").then_some(Feature::Validation));
            self.coverage.pairs.extend(pairs(&features.into_iter().collect::<Vec<_>>()));
        }
        ledger.lost_commits.clear();
        ledger.queues.values_mut().for_each(|queue| queue.rejected = SortedSet::new());
        ledger.round += 1;
        self.excuses.begin_round(ledger.round);
        self.settings = Settings { checked, ..Settings::default() };
        self.round = Round::default();
        self.coverage.checks += 1;
        Ok(())
    }
}

/// Whether a client may keep getting this error after a check, because schema validation and topic deletion are not
/// undone.
pub(crate) fn may_last(code: Option<ErrorCode>) -> bool {
    matches!(
        code,
        Some(
            ErrorCode::InvalidRecord | ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException
        )
    )
}

/// Whether an error tells the client why it is not served, as opposed to making it wait.
fn is_reason(code: ErrorCode) -> bool {
    code == ErrorCode::UnknownTopicOrPartition
        || !code.is_retriable() && code != ErrorCode::UnknownServerError
}
