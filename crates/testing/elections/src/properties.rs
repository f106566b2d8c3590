//! What must hold in every state (docs/design/elections.md#the-promises).
//!
//! The properties read the logs, Kafka's fields of the metadata and a [`History`], and none of Chronik's own fields.

use crate::controller::{Request, Stop};
use crate::kafka::Metadata;
use crate::model::{Model, Scenario, State, Step, WRITES_MAX};
use crate::set::{Id, Set};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Violation {
    /// With ELR and without unclean elections, a record is lost although fewer disks have lost anything than the lowest
    /// `min.insync.replicas` since it was acknowledged.
    Loss,
    /// Without ELR, a record is lost where Kafka would have waited for another replica.
    LossWithoutElr,
    /// A record is lost although no broker has done more than pause.
    LossAfterPauses,
    /// Kafka's controller loses a record by an election that its own rules make safe.
    LossOnTheWayBack,
    /// An election drops a record that a running replica holds and can show to be newer.
    AvoidableLoss,
    /// An election drops a record that Kafka's choice holds.
    FewerRecordsThanKafka,
    /// The partition stays without a leader, and Kafka would have elected one.
    NoLeader,
    /// The partition stays without a leader, although two, and `min.insync.replicas`, of the replicas that failed
    /// together are back with disks that show no loss, or one that has only paused.
    SurvivorsWait,
}

/// What the properties remember of the way to a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    pub acknowledged: Set,
    /// For each acknowledged record, the lowest `min.insync.replicas` since then.
    min_isr: [u8; WRITES_MAX as usize],
    /// The brokers whose disks have lost something.
    lost: Set,
    /// The brokers that have registered as cleanly stopped without their log. Kafka takes them at their word.
    misleading: Set,
    /// The last ISR that could commit, and all that have been in the ISR since.
    complete: Set,
    /// Those members of the last ISR under a running leader that have shown no loss since.
    survivors: Set,
    /// Whether an election that may have been unclean has followed the last ISR that could commit.
    is_after_unclean: bool,
    has_stopped: bool,
    has_kafka_ruled: bool,
    /// The metadata if Kafka had decided all since the partition last had a leader, and had not elected yet.
    pub under_kafka: Metadata,
}

/// A change of leader.
pub struct Election {
    pub leader: Id,
    pub request: Request,
    pub before: Metadata,
    pub after: Metadata,
    /// Whether it is the first since the quorum was recovered.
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

    /// Notes an election that broke no property. What the new leader lacks is gone.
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
            // An operator who accepts a loss also accepts that one disk is all there is for now.
            self.acknowledged.iter().for_each(|record| self.min_isr[record as usize] = 1);
        }
    }

    /// Notes the metadata after a step.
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
            // Only a roll call keeps a dead broker from leading, and it does not ask Kafka's brokers.
            self.survivors = self.survivors & if now.can_commit() { now.isr } else { now.replicas.set() };
        }
        // States that differ only in what no property of the scenario reads are the same.
        if !scenario.has_elr || scenario.is_unclean {
            self.min_isr = Default::default();
        }
        self.has_stopped &= scenario.is_unclean;
    }
}

/// Judges an election by the acknowledged records that its leader lacks.
pub fn check_election(scenario: Scenario, state: &State, election: &Election) -> Result<(), Violation> {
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
        // Had Kafka always ruled, it would also have elected a replica that was the only one with the records.
        let had_others = !(history.complete - Set::of(leader)).is_empty() || scenario.factor > 1;
        let is_safe = (is_clean && scenario.has_elr && !history.misleading.has(leader) && had_others)
            || ((is_clean || is_guess) && !history.lost.has(leader));
        return fails_if(is_safe, Violation::LossOnTheWayBack);
    }

    // Kafka's controller does not note that a broker has replaced its log, nor without ELR that it has restarted uncleanly.
    let is_unnoted = !scenario.has_elr || history.misleading.has(leader);
    if history.has_kafka_ruled && is_unnoted && (before.isr | before.elr).has(leader) {
        return Ok(());
    }
    // A broker that is opening its logs is waited for, if it is known to have been in sync.
    let is_awaited =
        state.waited < 2 && !election.is_forced() && !history.has_kafka_ruled && !history.is_after_unclean;
    let opening = if is_awaited { state.opening & history.complete } else { Set::EMPTY };
    let running =
        (((state.running & after.active) | opening) & after.replicas.set()) - scenario.kafka_brokers;
    // Beside a Kafka broker or a damaged log, a log cannot show that it is newer than those of the last ISR.
    let unranked = (after.replicas.set() & scenario.kafka_brokers) | (state.damaged & history.complete);
    let is_ranked = unranked.is_empty() || !history.complete.has(leader);
    let running = if is_ranked { running } else { running & history.complete };
    // Nor can a replica that the controller does not know to be as recent as a damaged leader.
    let is_complete_known = (scenario.has_elr || after.min_in_sync() == 1) && !history.is_after_unclean;
    let running = if state.damaged.has(leader) && !is_complete_known { Set::EMPTY } else { running };
    let is_newer = |id: Id| holds_dropped(id) && log(id).rank() > log(leader).rank();
    fails_if(!scenario.kafka_brokers.has(leader) && running.iter().any(is_newer), Violation::AvoidableLoss)?;
    if election.is_forced() {
        return Ok(());
    }

    // Kafka creates a log whose directory is gone, and so would elect its broker too.
    let kafkas =
        if was_recovered { None } else { history.under_kafka.choice(after.active, scenario.is_unclean) };
    // A Kafka broker shows no log. If it was in sync, it is still a better guess than the first replica.
    let is_better_guess = (scenario.kafka_brokers & history.complete).has(leader)
        && history.under_kafka.choice(after.active, false).is_none();
    // Kafka truncates a damaged log, and no replica can show that it has all that follows the damage.
    let has_damage =
        |id: Id| state.damaged.has(id) || (state.damaged.has(leader) && !history.complete.has(id));
    let is_comparable = |id: &Id| !scenario.kafka_brokers.has(*id) && !is_better_guess && !has_damage(*id);
    fails_if(kafkas.filter(is_comparable).is_some_and(holds_dropped), Violation::FewerRecordsThanKafka)?;
    if scenario.is_unclean && !was_recovered {
        return fails_if(!history.has_stopped && !history.has_kafka_ruled, Violation::LossAfterPauses);
    }
    if !scenario.has_elr && !was_recovered {
        // Its disk may only be unmounted.
        let has_dropped = |id: Id| !(log(id).records & dropped).is_empty();
        return fails_if(
            kafkas.is_none() && history.under_kafka.isr.iter().any(has_dropped),
            Violation::LossWithoutElr,
        );
    }
    // Kafka's controller does not note which replicas were in sync, so after it Chronik may know no more than Kafka.
    // Nor does it among Kafka's brokers, which show no logs.
    let are_all_kafka = (after.replicas.set() - scenario.kafka_brokers).is_empty();
    let is_excused = (history.has_kafka_ruled || are_all_kafka) && kafkas.is_some();
    let is_promised = |record: u8| history.lost.len() < history.min_isr[record as usize];
    fails_if(
        !is_excused && (scenario.has_elr && !scenario.is_unclean) && dropped.iter().any(is_promised),
        Violation::Loss,
    )
}

/// Judges a state in which the partition has waited for a leader as long as it has to.
pub fn check_waiting(model: &mut Model, state: &State) -> Result<(), Violation> {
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
    // Each disk that answers could be the one that has lost records, so keeping them comes first.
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
