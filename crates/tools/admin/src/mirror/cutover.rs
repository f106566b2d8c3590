//! The client side of a cut-over, the planned end of mirroring. It checks that the cut-over is safe, requests it, and
//! waits. The brokers carry it out.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_config::{Exclusion, StateKind};
use chronik_types::SortedSet;

use super::{Mirror, MirrorConfig, MirrorState, Progress, UnmovedProducer, names};
use crate::text::time::lag;
use crate::text::{joined, named};
use crate::{Client, Owner, platform};

/// A producer without transactions counts as moved when it has not written to the source for this long.
pub const QUIET: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// How long to wait for the lag to become known. It is unknown for a moment after a leader election.
const SETTLED_WITHIN: Duration = Duration::from_secs(2);
/// How long to keep waiting after the client's timeout, if the cut-over can no longer be cancelled.
const OVERTIME: Duration = Duration::from_secs(30);

/// How to cut over.
#[derive(Clone, Copy, Debug)]
pub struct Cutover {
    /// Whether to fence the source's topics, so that they refuse writes.
    pub fences: bool,
    pub lag_max: Duration,
    /// Whether to cut over despite a high lag, or producers that still write to the source.
    pub is_forced: bool,
}

impl Mirror {
    /// Checks that the topics can be cut over. Brokers can detect producers that still write to the source only while a
    /// topic forwards its writes there. This function therefore switches the topics to forwarding until the source has
    /// been watched for [`QUIET`]. `announce` is called with the length of the wait.
    ///
    /// # Errors
    /// The topics cannot be cut over, or not safely. The message says why.
    pub fn check_cutover(
        &self,
        client: &mut Client,
        cutover: Cutover,
        announce: &dyn Fn(Duration),
    ) -> Result<Progress> {
        let name = self.name();
        self.ensure_visible()?;
        let idle = names(&self.topics_in(&|state| state.is_read_only() && !state.copies()));
        ensure!(
            idle.is_empty(),
            "{} is not being copied; see `chronik mirror describe {name}`",
            named(&idle)
        );
        let deadline = platform::elapsed() + SETTLED_WITHIN;
        let mut progress = self.progress(client)?;
        while progress.lag_ms().is_none() && platform::elapsed() < deadline {
            client.sleep(POLL);
            progress = self.progress(client)?;
        }
        self.ensure_ready(&progress, cutover)?;
        let unwatched = self.topics_in(&|state| state == MirrorState::Mirroring);
        let left = left_to_watch(&progress);
        if cutover.is_forced || left.is_zero() {
            return Ok(progress);
        }
        self.set(client, &unwatched, MirrorState::Forwarding)?;
        announce(left);
        client.sleep(left);
        let watched = self.progress(client).and_then(|progress| {
            // A record may have been copied just before its topic began to forward, so the wait may have to be
            // extended.
            let rest = left_to_watch(&progress).min(QUIET.saturating_sub(left));
            if rest.is_zero() {
                return Ok(progress);
            }
            client.sleep(rest);
            self.progress(client)
        });
        self.set(client, &unwatched, MirrorState::Mirroring)?;
        let progress = watched?;
        self.ensure_quiet(&progress).map(|()| progress)
    }

    fn ensure_ready(&self, progress: &Progress, cutover: Cutover) -> Result<()> {
        let see = format!("see `chronik mirror describe {}`", self.name());
        for topic in progress.topics.iter().filter(|topic| topic.state.is_read_only()) {
            if let Some(failed) = topic.failed().next() {
                bail!("{}-{} is no longer copied; {see}", topic.name, failed.partition);
            }
            let is_close = topic.lag_ms().is_some_and(|lag| lag as u128 <= cutover.lag_max.as_millis());
            ensure!(
                is_close || cutover.is_forced,
                "the lag of {} is {}, and producers would wait that long; {see}, or raise --max-lag",
                topic.name,
                lag(topic.lag_ms())
            );
        }
        if cutover.is_forced { Ok(()) } else { self.ensure_quiet(progress) }
    }

    fn ensure_quiet(&self, progress: &Progress) -> Result<()> {
        let active = progress
            .unmoved
            .iter()
            .filter(|one| !one.is_transactional && one.idle_ms < QUIET.as_millis() as i64);
        let active: Vec<String> = active.map(|one| format!("{} in {}", producer(one), one.topic)).collect();
        ensure!(
            active.is_empty(),
            "producers still write to the source: {}. Stop them, or move them here after `chronik mirror forward {}`. \
             With --force the cut-over goes ahead, and what they write later does not arrive here",
            named(&active),
            self.name()
        );
        Ok(())
    }

    /// Cuts over all of the mirror's read-only topics together, and waits until they have moved. Cancels the cut-over
    /// when the client's timeout has passed.
    ///
    /// # Errors
    /// The cut-over is refused, has failed, or was cancelled.
    pub fn cut_over(&self, client: &mut Client, cutover: Cutover) -> Result<()> {
        if cutover.fences != self.config.fences {
            let key = MirrorConfig::key(self.name(), "fence.enable");
            let value = (!cutover.fences).then(|| "false".to_owned());
            client.alter_settings(&[(Owner::AllBrokers, vec![(key, value)])])?;
        }
        let topics = self.topics_in(&|state| state.is_read_only() && !state.holds());
        self.set_at_once(client, names(&topics), MirrorState::Stopping)?;
        self.await_cutover(client)
    }

    /// Finishes a cut-over of all topics by removing the mirror's patterns, so that new topics of the source are no
    /// longer mirrored.
    ///
    /// # Errors
    /// A matching topic was created at the source since the verification, or the source's topics cannot be listed. The
    /// mirror then keeps its patterns.
    pub fn finish_cutover(&self, client: &mut Client, exclusions: &[Exclusion]) -> Result<()> {
        if !self.config.topics.is_empty() && !exclusions.iter().any(|one| one.covers_all(StateKind::Topic)) {
            let again = format!("repeat `chronik mirror cutover {}`", self.name());
            let survey = self.survey(client, self.config.topics.clone());
            let survey =
                survey.with_context(|| format!("the topics have moved; to look for new ones, {again}"))?;
            let moved: SortedSet<&String> = self.topics.iter().map(|one| &one.topic.name).collect();
            let is_new = |name: &String| {
                !moved.contains(name) && !exclusions.iter().any(|one| one.covers(StateKind::Topic, name, ""))
            };
            let theirs = survey.topics.into_iter().filter(|one| !one.is_copy_from_here());
            let new: Vec<String> = theirs.map(|one| one.name).filter(is_new).collect();
            ensure!(
                new.is_empty(),
                "the topics have moved, but the source has got {} meanwhile; {again}",
                named(&new)
            );
        }
        Ok(self.forget_patterns(client)?)
    }

    fn await_cutover(&self, client: &mut Client) -> Result<()> {
        let topics = names(&self.topics_in(&MirrorState::is_read_only));
        let deadline = client.deadline();
        loop {
            let states = Mirror::states_of(client, &topics)?;
            let is_under_way = |state: &MirrorState| *state == MirrorState::Stopping || state.holds();
            if states.iter().all(|state| *state == MirrorState::Moved) {
                return Ok(());
            }
            let now = platform::elapsed();
            let outcome = if !states.iter().any(is_under_way) {
                let states: SortedSet<_> = states.into_iter().collect();
                format!("the topics have not moved, and are {}", joined(states, " or "))
            } else if now >= deadline
                && self.set_at_once(client, topics.clone(), MirrorState::Forwarding).is_ok()
            {
                "the cut-over was called off after --timeout, and the topics are forwarding".to_owned()
            } else if now >= deadline + OVERTIME {
                "the cut-over has not ended, and the brokers go on with it".to_owned()
            } else {
                client.sleep(POLL);
                continue;
            };
            let progress = self.progress(client).unwrap_or_default();
            match progress.problem("cutover") {
                Some(why) => bail!("{outcome}: {why}"),
                None => bail!("{outcome}; a cut-over waits for the transactions that are open at the source"),
            }
        }
    }
}

/// Returns how much longer the source must be watched until every partition has been watched for [`QUIET`]. A partition
/// may fall short because it has only just begun to forward, or has a new leader.
fn left_to_watch(progress: &Progress) -> Duration {
    let filled = progress.topics.iter().flat_map(|topic| topic.partitions.iter().flatten());
    let watched_ms = filled.map(|one| one.watched_ms.unwrap_or(0)).min().unwrap_or(0);
    QUIET.saturating_sub(Duration::from_millis(watched_ms.unsigned_abs()))
}

/// Describes a producer for an error message.
fn producer(one: &UnmovedProducer) -> String {
    match one.producer_id {
        -1 => "producers without idempotence".to_owned(),
        id => format!("producer {id}"),
    }
}
