//! Ends a round. The faults stop, and the operator applies the remedy that each failed partition reports. Both clusters
//! must then settle with the right records, and every application must be served again.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use chronik_config::MirrorState;
use chronik_metadata::mirror::Remedy;
use chronik_sim_operator::Failure;
use chronik_types::{NodeId, Offset, PartitionIndex};

use super::Operator;
use crate::clients::mirror::{App, Kind, committed, read_all, watch};
use crate::invariants::mirror::{Case, Side};
use crate::scenarios::cluster::is_fully_replicated;
use crate::store::Condition;

/// The timeout of each step after the faults have ended.
const BOUND: Duration = Duration::from_mins(1);
/// How many remedies a copy may need in one round.
const REMEDIES_MAX: usize = 4;

pub(super) fn failed(failure: Failure) -> anyhow::Error {
    anyhow!("{failure}")
}

impl Operator {
    /// Repeats `attempt` until it succeeds. `what` names the violation if it never does.
    pub(super) fn within<T>(
        &mut self,
        what: &str,
        mut attempt: impl FnMut(&mut Operator) -> Result<T>,
    ) -> Result<T> {
        let began = self.world.now();
        loop {
            let outcome = attempt(self);
            let waited = self.world.now().saturating_sub(began);
            if outcome.is_ok() || waited > BOUND {
                return outcome.context(what.to_owned());
            }
            self.sites.sleep(Duration::from_millis(100) + waited / 8);
        }
    }

    /// Waits until all nodes are up, and all replicas in sync.
    pub(super) fn await_whole(&mut self) -> Result<()> {
        self.within("no rest", |operator| {
            for (side, role) in [(operator.copy, "copy"), (1 - operator.copy, "source")] {
                let history = operator.sites.history.lock();
                let topic = if history.may_lose[side] { history.topic(side) } else { None };
                drop(history);
                if topic.is_some_and(|topic| topic.partitions.values().any(|it| it.leader == NodeId::NONE)) {
                    operator.step(&format!("{role} elect unclean orders")).map(drop)?;
                }
                let cluster = &operator.sites.clusters()[side];
                let nodes = || cluster.nodes.values().map(crate::node::SimNode::describe).collect::<Vec<_>>();
                ensure!(is_fully_replicated(cluster), "cluster {side} is not whole: {:?}", nodes());
            }
            Ok(())
        })
    }

    pub(super) fn create_topic(&mut self) -> Result<()> {
        self.within("the topic is not created", |operator| {
            let exists = operator.sites.history.lock().topic(1 - operator.copy).is_some();
            if exists { Ok(()) } else { operator.step("source chronik topic create orders {features}")? }
        })
    }

    pub(super) fn settle(&mut self) -> Result<()> {
        for (cluster, store) in self.sites.clusters().iter_mut().zip(&self.sites.stores) {
            store.set_condition(Condition::Good, Duration::ZERO);
            cluster.heal()?;
        }
        self.pause_apps(true);
        self.await_whole()?;
        for step in std::mem::take(&mut self.undo) {
            self.step(step).map(drop)?;
        }
        self.undo.clear();
        self.within("an application hangs", |operator| {
            operator.apps.lock().apps.iter().all(|app| app.is_idle).then_some(()).context("it is busy")
        })?;
        self.catch_up()?;
        for side in [0, 1] {
            self.within("replicas agree", |operator| operator.sites.history.lock().check_replicas(side))?;
            self.check_records(side)?;
        }
        self.check_offsets()?;
        self.pause_apps(false);
        self.serve()
    }

    fn pause_apps(&self, is_paused: bool) {
        self.apps.lock().apps.iter_mut().for_each(|app| app.is_paused = is_paused);
    }

    /// Waits until the mirror has ended or has caught up, and applies the remedies that it asks for.
    fn catch_up(&mut self) -> Result<()> {
        let mut applied = Vec::new();
        let began = self.world.now();
        while let Some(remedy) = self.within("catches up", |operator| operator.look_at_copy(began))? {
            ensure!(applied.len() < REMEDIES_MAX, "catches up: the copy fails again after {applied:?}");
            self.sites.history.lock().cases.count(Case::Failure, 1);
            let has_recovered = applied.contains(&Remedy::Truncate);
            let option = match remedy {
                Remedy::Truncate if !has_recovered => "",
                Remedy::Truncate if self.sites.history.lock().can_truncate() => {
                    bail!("catches up: a recovery does not find where the copy differs")
                }
                Remedy::AcceptGaps => "{--anew|--anew|--accept-gaps}",
                _ => "--anew",
            };
            let outcome = self.step(&format!("copy chronik mirror recover m --yes {option}"))?;
            // Only the current leader knows that a recall is needed. A new leader asks for another recovery, which
            // fails in the same way.
            let needs_recall =
                outcome.is_err_and(|error| format!("{error:#}").contains("chronik tier recall"));
            applied.push(if needs_recall { Remedy::Recall } else { remedy });
            self.sites.sleep(Duration::from_millis(500));
        }
        Ok(())
    }

    fn look_at_copy(&mut self, began: Duration) -> Result<Option<Remedy>> {
        match self.state() {
            Some(MirrorState::Moved | MirrorState::Stopped) => return Ok(None),
            Some(MirrorState::Mirroring | MirrorState::Forwarding) => self.create_topic()?,
            Some(MirrorState::Paused) => self.step("copy chronik mirror resume m")??,
            Some(state) => bail!("the topic is {state}"),
            None => {
                self.create_topic()?;
                // A failback is refused if the topics have nothing in common, or this one has more partitions.
                if self.step("copy mirror")?.is_err() && self.state().is_none() {
                    self.step("copy chronik topic delete orders --execute").map(drop)?;
                }
                bail!("the mirror has not begun");
            }
        }

        let mut wire = self.shells[self.copy].wire();
        let mut statuses = Vec::new();
        let brokers = self.sites.clusters()[self.copy].plan.broker_ids();
        for broker in brokers {
            statuses.extend(self.sites.block_on(watch::statuses(&mut wire, broker)).map_err(failed)?);
        }
        let remedy = self.sites.history.lock().caught_up(self.copy, &statuses)?;
        // Wait for a lag that was measured after the faults. A fetch that was lost in a fault takes long to time out,
        // and the source may compact in the meantime.
        let waited = self.world.now().saturating_sub(began).as_millis() as i64;
        let is_current = statuses.iter().all(|status| status.lag_ms.is_some_and(|lag| lag < waited));
        ensure!(remedy.is_some() || is_current, "the source has not answered since the faults: {statuses:?}");
        Ok(remedy)
    }

    /// Reads and checks all records of a cluster, waiting for every transaction to end.
    fn check_records(&mut self, side: Side) -> Result<()> {
        let history = self.sites.history.lock();
        if history.topic(side).is_none() || history.accepts_gaps || history.has_lost_marker {
            return Ok(());
        }
        drop(history);
        let mut wire = self.shells[side].wire();
        self.within("transactions end", |operator| {
            let before = operator.sites.history.lock().ends(side);
            let all = operator.sites.block_on(read_all(&mut wire)).map_err(failed)?;
            let history = operator.sites.history.lock();
            ensure!(history.ends(side) == before, "a request that a fault had delayed has arrived meanwhile");
            let check = |(index, (start, read)): (_, &(_, Vec<_>))| {
                history.check_read(side, PartitionIndex(index), *start, read)
            };
            Ok((0..).zip(&all).try_for_each(check))
        })??;
        Ok(())
    }

    fn check_offsets(&mut self) -> Result<()> {
        let source = 1 - self.copy;
        let is_followed = |app: &App| app.kind == Kind::Consumer(watch::FOLLOWED) && app.side == source;
        if !self.apps.lock().apps.iter().any(is_followed) || self.state() == Some(MirrorState::Stopped) {
            return Ok(());
        }
        self.await_offsets()
    }

    /// Waits until a group that has not moved has the same offsets in both clusters.
    pub(super) fn await_offsets(&mut self) -> Result<()> {
        self.within("offsets follow", |operator| {
            let [theirs, own] = [1 - operator.copy, operator.copy].map(|side| {
                operator
                    .sites
                    .block_on(committed(&mut operator.shells[side].wire(), watch::FOLLOWED))
                    .map_err(failed)
            });
            let own = own?;
            // The mirror stops copying a group's offsets once the group has a commit with a timestamp after the
            // failback (docs/design/mirror-following.md).
            let has_moved = own.values().any(|(_, made_in)| *made_in == operator.copy)
                && operator.sites.history.lock().may_have_committed_since_failback(operator.copy);
            for (index, (offset, _)) in theirs? {
                let due = offset.min(operator.sites.history.lock().copied_end(operator.copy, index));
                let found = own.get(&index).map_or(Offset::ZERO, |(offset, _)| *offset);
                ensure!(
                    has_moved || (due..=offset).contains(&found),
                    "partition {index} has {found}, and at the source {offset}"
                );
            }
            Ok(())
        })
    }

    /// Moves each application to a cluster that can serve it, and waits until each reports a success.
    fn serve(&mut self) -> Result<()> {
        let state = self.state();
        let writable = if state.is_some_and(MirrorState::is_read_only) { 1 - self.copy } else { self.copy };
        for app in &mut self.apps.lock().apps {
            let is_forwarded =
                matches!(app.kind, Kind::Plain | Kind::Idempotent) && state == Some(MirrorState::Forwarding);
            app.side = if is_forwarded { app.side } else { writable };
            app.outcome = None;
        }
        let mut waiting: Vec<usize> = (0..self.apps.lock().apps.len()).collect();
        self.within("not served", |operator| {
            let apps = &operator.apps.lock().apps;
            waiting.retain(|number| apps[*number].outcome != Some(Ok(())));
            waiting.first().map_or(Ok(()), |number| Err(anyhow!("{:?}", apps[*number])))
        })
    }
}
