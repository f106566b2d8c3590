//! The properties that must hold in every state (docs/design/elections.md#the-promises).
//!
//! They read only the logs, Kafka's fields of the metadata and a [`History`]. They read none of Chronik's own fields.

use crate::controller::{Request, Stop};
use crate::kafka::Metadata;
use crate::model::{Model, ModelState, Scenario, Step, WRITES_MAX};
use crate::set::{Id, Set};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// A record is lost with ELR on and unclean elections off, although the number of disks that lost data is below the
    /// lowest `min.insync.replicas` since the record was acknowledged.
    Loss,
    /// Without ELR, a record is lost where Kafka would have waited for another replica.
    LossWithoutElr,
    /// A record is lost although the only faults were pauses.
    LossAfterPauses,
    /// After a switch back to Kafka's controller, an election that is safe by Kafka's rules loses a record.
    LossOnTheWayBack,
    /// An election drops a record, although a running replica holds it and can prove that its log is more recent.
    AvoidableLoss,
    /// An election drops a record, although the replica that Kafka would have elected holds it.
    FewerRecordsThanKafka,
    /// The partition stays leaderless, although Kafka would have elected a leader.
    NoLeader,
    /// The partition stays leaderless, although enough of the replicas that failed together are back. One replica is
    /// enough if it was only paused. Otherwise it takes `max(2, min.insync.replicas)` replicas that show no data loss.
    SurvivorsWait,
}

/// What the properties need to know about the steps that led to a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    pub acknowledged: Set,
    /// For each acknowledged record, the lowest `min.insync.replicas` since it was acknowledged.
    min_isr: [u8; WRITES_MAX as usize],
    /// The brokers whose disks have lost something.
    lost: Set,
    /// The brokers that have registered as cleanly stopped although their log was missing. Kafka trusts such a broker.
    misleading: Set,
    /// The members of the last ISR that could commit, and all brokers that have been in the ISR since.
    complete: Set,
    /// The members of the last ISR that had a running leader, except brokers that have shown a data loss since.
    survivors: Set,
    /// Whether a possibly unclean election has happened since the ISR could last commit.
    is_after_unclean: bool,
    has_stopped: bool,
    has_kafka_ruled: bool,
    /// The metadata as it would be if Kafka had made every decision since the partition last had a leader, except for
    /// electing a new one.
    pub under_kafka: Metadata,
}

/// A change of leader.
pub struct Election {
    pub leader: Id,
    pub request: Request,
    pub before: Metadata,
    pub after: Metadata,
    /// Whether this is the first election since the quorum was recovered.
    pub was_recovered: bool,
}

impl Election {
    fn is_forced(&self) -> bool {
        matches!(self.request, Request::ElectUnclean(_))
    }
}

impl History {
    pub fn new(now: Metadata) -> History {
        History { complete: now.isr, survivors: now.isr, under_kafka: now, ..History::default() }
    }

    pub fn lose(&mut self, id: Id) {
        self.lost = self.lost | Set::of(id);
        self.survivors = self.survivors - Set::of(id);
    }

    pub fn restart(&mut self, id: Id, stop: Stop) {
        if stop == Stop::DirectoryMissing {
            self.misleading = self.misleading | Set::of(id);
        }
        if !matches!(stop, Stop::Clean | Stop::Killed) {
            self.survivors = self.survivors - Set::of(id);
        }
    }

    pub fn acknowledge(&mut self, records: Set, min_isr: u8) {
        for record in (records - self.acknowledged).iter() {
            self.min_isr[record as usize] = min_isr;
        }
        self.acknowledged = self.acknowledged | records;
    }

    /// Records an election that violated no property. Records that the new leader lacks no longer count as
    /// acknowledged.
    pub fn elected(&mut self, scenario: Scenario, election: &Election, records: Set) {
        for record in (self.acknowledged - records).iter() {
            self.min_isr[record as usize] = 0;
        }
        self.acknowledged = self.acknowledged & records;
        if scenario.is_unclean || election.is_forced() || election.was_recovered {
            self.survivors = Set::EMPTY;
            self.is_after_unclean = true;
        }
        if election.is_forced() || election.was_recovered {
            // An operator who accepts a loss also accepts that the remaining records may be on only one disk.
            self.acknowledged.iter().for_each(|record| self.min_isr[record as usize] = 1);
        }
    }

    /// Updates the history with the metadata after a step.
    pub fn observe(&mut self, scenario: Scenario, step: Step, now: Metadata, serving: Set, is_kafka: bool) {
        for record in self.acknowledged.iter() {
            self.min_isr[record as usize] = self.min_isr[record as usize].min(now.min_in_sync());
        }
        self.has_stopped |=
            matches!(step, Step::Kill(_) | Step::Stop(_) | Step::ShutDown(_) | Step::RecoverQuorum);
        self.has_kafka_ruled |= is_kafka;
        self.is_after_unclean &= !now.can_commit();
        self.complete =
            if now.can_commit() { now.isr } else { (self.complete | now.isr) & now.replicas.set() };
        if now.can_commit() && now.leader.is_some_and(|leader| serving.has(leader)) && !is_kafka {
            self.survivors = now.isr;
        } else if is_kafka {
            self.survivors = Set::EMPTY;
        } else if !matches!(step, Step::Detect(_)) || !(now.isr & scenario.kafka_brokers).is_empty() {
            // When the controller detects a failure, it checks which other brokers are alive, so that it elects no dead
            // broker. That check skips Kafka brokers, and runs on no other step, so these steps can lose survivors.
            self.survivors = self.survivors & if now.can_commit() { now.isr } else { now.replicas.set() };
        }
        // Clear the fields that no property reads in this scenario, so that states which differ only there are equal.
        if !scenario.has_elr || scenario.is_unclean {
            self.min_isr = Default::default();
        }
        self.has_stopped &= scenario.is_unclean;
    }
}

/// Checks whether an election may drop the acknowledged records that the new leader lacks.
pub fn check_election(scenario: Scenario, state: &ModelState, election: &Election) -> Result<(), Violation> {
    let &Election { leader, before, after, was_recovered, .. } = election;
    let history = &state.history;
    let log = |id: Id| state.logs[id as usize];
    let dropped = history.acknowledged - log(leader).records;
    let holds_dropped = |id: Id| !(log(id).records & dropped).is_empty() && !after.without_directory.has(id);
    let fails_if = |condition: bool, violation| if condition { Err(violation) } else { Ok(()) };
    if dropped.is_empty() {
        return Ok(());
    }
    if state.is_kafka {
        let is_clean = (before.isr | before.elr).has(leader);
        let is_guess = before.last_known.has(leader) && before.elr.is_empty();
        // If the leader was the only replica with the records, a pure Kafka cluster would have elected it too.
        let had_others = !(history.complete - Set::of(leader)).is_empty() || scenario.factor > 1;
        let is_safe = (is_clean && scenario.has_elr && !history.misleading.has(leader) && had_others)
            || ((is_clean || is_guess) && !history.lost.has(leader));
        return fails_if(is_safe, Violation::LossOnTheWayBack);
    }

    // Kafka's controller does not record that a broker has replaced its log. Without ELR it does not record an unclean
    // restart either.
    let is_unnoted = !scenario.has_elr || history.misleading.has(leader);
    if history.has_kafka_ruled && is_unnoted && (before.isr | before.elr).has(leader) {
        return Ok(());
    }
    // The controller must wait for a broker that is opening its logs, if that broker is known to have been in sync.
    let is_awaited =
        state.waited < 2 && !election.is_forced() && !history.has_kafka_ruled && !history.is_after_unclean;
    let opening = if is_awaited { state.opening & history.complete } else { Set::EMPTY };
    let running =
        (((state.running & after.active) | opening) & after.replicas.set()) - scenario.kafka_brokers;
    // A Kafka broker's log and a damaged log have no rank. If any log is unranked, a replica outside the last ISR
    // cannot prove that it is more recent than an ISR member.
    let unranked = (after.replicas.set() & scenario.kafka_brokers) | (state.damaged & history.complete);
    let is_ranked = unranked.is_empty() || !history.complete.has(leader);
    let running = if is_ranked { running } else { running & history.complete };
    // If the leader's log is damaged, a replica only counts if the controller knows that it was in sync too.
    // Kafka's controller erases that knowledge. Without ELR, it covers only the last ISR, even one that cannot commit.
    let could_any_commit = scenario.min_isr == 1 && after.min_in_sync() == 1;
    let is_complete_known =
        (scenario.has_elr || could_any_commit) && !history.is_after_unclean && !history.has_kafka_ruled;
    let running = if state.damaged.has(leader) && !is_complete_known { Set::EMPTY } else { running };
    let is_newer = |id: Id| holds_dropped(id) && log(id).rank() > log(leader).rank();
    fails_if(!scenario.kafka_brokers.has(leader) && running.iter().any(is_newer), Violation::AvoidableLoss)?;
    if election.is_forced() {
        return Ok(());
    }

    // Kafka creates a new log if the directory is gone, so it would also elect a broker without its directory.
    let kafkas =
        if was_recovered { None } else { history.under_kafka.choice(after.active, scenario.is_unclean) };
    // A Kafka broker does not report its log. If it was in sync, it is still a better guess than the first replica.
    let is_better_guess = (scenario.kafka_brokers & history.complete).has(leader)
        && history.under_kafka.choice(after.active, false).is_none();
    // Kafka would truncate a damaged log. No replica can prove that it has all the records after the damage.
    let was_in_sync = |id: Id| history.complete.has(id) && !history.is_after_unclean;
    let has_damage = |id: Id| state.damaged.has(id) || (state.damaged.has(leader) && !was_in_sync(id));
    let is_comparable = |id: &Id| !scenario.kafka_brokers.has(*id) && !is_better_guess && !has_damage(*id);
    fails_if(kafkas.filter(is_comparable).is_some_and(holds_dropped), Violation::FewerRecordsThanKafka)?;
    if scenario.is_unclean && !was_recovered {
        return fails_if(!history.has_stopped && !history.has_kafka_ruled, Violation::LossAfterPauses);
    }
    if !scenario.has_elr && !was_recovered {
        // A broker without its directory counts here too, because its disk may only be unmounted.
        let has_dropped = |id: Id| !(log(id).records & dropped).is_empty();
        return fails_if(
            kafkas.is_none() && history.under_kafka.isr.iter().any(has_dropped),
            Violation::LossWithoutElr,
        );
    }
    // Kafka's controller does not record which replicas were in sync, so afterwards Chronik may know no more than
    // Kafka. The same is true if all replicas are on Kafka brokers, which do not report their logs.
    let are_all_kafka = (after.replicas.set() - scenario.kafka_brokers).is_empty();
    let is_excused = (history.has_kafka_ruled || are_all_kafka) && kafkas.is_some();
    let is_promised = |record: u8| history.lost.len() < history.min_isr[record as usize];
    fails_if(
        !is_excused && (scenario.has_elr && !scenario.is_unclean) && dropped.iter().any(is_promised),
        Violation::Loss,
    )
}

/// Checks that a partition which is still leaderless after all timeouts has a good reason to be.
pub fn check_waiting(model: &mut Model, state: &ModelState) -> Result<(), Violation> {
    if state.waited < model.longest_wait(state)
        || !model.is_at_rest(state)
        || model.controller.awaits_recovery(state.version)
    {
        return Ok(());
    }
    for id in state.serving().iter() {
        let next = model.next(*state, Step::Heartbeat(id))?;
        if model.metadata(&next).leader.is_some() {
            return Ok(());
        }
    }
    let Scenario { has_elr, is_unclean, kafka_brokers, .. } = model.scenario;
    let now = model.metadata(state);
    let history = &state.history;
    let reporting = now.active - kafka_brokers - now.without_directory;
    // Any disk that answers could be the one that lost records. Durability then takes priority over availability.
    let needed = now.min_in_sync().min(history.complete.len());
    let is_conflict = has_elr && !is_unclean && needed > 1 && (history.complete & reporting).len() < needed;
    // Kafka elects a broker that has stopped cleanly even if it returns without its log.
    let has_its_log = |id: Id| is_unclean || !history.misleading.has(id);
    if history.under_kafka.choice(now.may_lead(), is_unclean).is_some_and(has_its_log) && !is_conflict {
        return Err(Violation::NoLeader);
    }
    let survivors = history.survivors & reporting;
    // Without ELR the controller must assume that an ISR of any size has committed records.
    let has_paused = !(survivors & state.were_in_isr).is_empty() && (has_elr || now.min_in_sync() == 1);
    if has_paused || (has_elr && survivors.len() >= now.min_in_sync().max(2)) {
        return Err(Violation::SurvivorsWait);
    }
    Ok(())
}
