//! A model of what Kafka 4.4's controller does with one partition (KIP-966).
//!
//! It shares no code with Chronik's controller. `clients/run elections` compares it with the real Kafka.

use crate::controller::{Request, Stop};
use crate::model::Scenario;
use crate::set::{Id, Replicas, Set};

/// The fields of the metadata that Kafka knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Metadata {
    pub replicas: Replicas,
    pub leader: Option<Id>,
    pub isr: Set,
    pub elr: Set,
    pub last_known: Set,
    pub adding: Set,
    pub removing: Set,
    /// The topic's `min.insync.replicas`.
    pub min_isr: u8,
    pub registered: Set,
    /// The brokers that are not fenced.
    pub active: Set,
    /// The brokers on which the replica's assigned log directory is missing.
    pub without_directory: Set,
}

impl Metadata {
    /// `min.insync.replicas`, but at most the number of replicas.
    pub fn min_in_sync(&self) -> u8 {
        self.min_isr.min(self.replicas.set().len())
    }

    pub fn can_commit(&self) -> bool {
        self.leader.is_some() && self.isr.len() >= self.min_in_sync()
    }

    pub fn may_lead(&self) -> Set {
        (self.active - self.without_directory) & self.replicas.set()
    }

    /// Returns the replica in `acceptable` that Kafka would choose as the leader.
    pub fn choice(&self, acceptable: Set, is_unclean: bool) -> Option<Id> {
        let awaited = [self.isr, self.elr, self.last_known].into_iter().find(|set| !set.is_empty());
        let first = |set: Set| self.leader.into_iter().chain(self.replicas.iter()).find(|id| set.has(*id));
        let acceptable = acceptable & self.replicas.set();
        let clean = first(awaited.unwrap_or_default() & acceptable);
        if is_unclean { clean.or(first(acceptable)) } else { clean }
    }
}

/// Kafka's controller.
#[derive(Clone, Copy)]
pub struct Kafka {
    pub has_elr: bool,
    pub is_unclean: bool,
    /// If false, a leaderless partition stays leaderless, and only its replica lists change.
    pub elects: bool,
}

impl Kafka {
    pub fn of(scenario: Scenario) -> Kafka {
        Kafka { has_elr: scenario.has_elr, is_unclean: scenario.is_unclean, elects: true }
    }

    pub fn decide(self, mut now: Metadata, request: Request) -> Metadata {
        let clean = Kafka { is_unclean: false, ..self };
        match request {
            Request::Fence(brokers) => {
                let order = (brokers - now.isr).iter().chain((brokers & now.isr).iter());
                order.fold(now, |now, id| self.remove(now, id, false))
            }
            Request::ShutDown(id) => self.remove(now, id, false),
            Request::Unregister(id) => {
                now.registered = now.registered - Set::of(id);
                self.remove(now, id, false)
            }
            Request::Register(id, stop) => {
                let is_lossy =
                    !matches!(stop, Stop::Clean | Stop::DirectoryMissing) || !now.registered.has(id);
                now.registered = now.registered | Set::of(id);
                if stop.lacks_directory() {
                    now.without_directory = now.without_directory | (Set::of(id) & now.replicas.set());
                }
                self.remove(now, id, is_lossy)
            }
            Request::Unfence(id) => {
                now.active = now.active | Set::of(id);
                self.change(now, now.isr, Set::EMPTY)
            }
            Request::AssignDirectory(id) => {
                now.without_directory = now.without_directory - Set::of(id);
                now
            }
            Request::AlterIsr(isr) => self.change(now, isr, Set::EMPTY),
            Request::SetMinIsr(min_isr) => {
                Metadata { min_isr, elr: Set::EMPTY, last_known: Set::EMPTY, ..now }
            }
            Request::ElectPreferred => {
                let preferred = now.replicas.iter().next().filter(|id| (now.isr & now.may_lead()).has(*id));
                Metadata { leader: preferred.or(now.leader), ..now }
            }
            Request::ElectUnclean(_) => Kafka { is_unclean: true, ..self }.change(now, now.isr, Set::EMPTY),
            // Kafka does not compare logs. It runs its periodic elections instead.
            Request::Compare(_) => self.change(now, now.isr, Set::EMPTY),
            Request::Reassign(wanted) => {
                let removing = now.replicas.set() - wanted.set();
                now.adding = wanted.set() - now.replicas.set();
                now.removing = removing;
                now.replicas = wanted.iter().chain(removing.iter()).collect();
                clean.change(now, now.isr, Set::EMPTY)
            }
            Request::Cancel => self.cancel(now),
            Request::RecoverQuorum => unreachable!("only Chronik recovers a quorum"),
        }
    }

    /// Fences a broker and removes it from the ISR.
    fn remove(self, mut now: Metadata, id: Id, is_lossy: bool) -> Metadata {
        now.active = now.active - Set::of(id);
        let lossy = if is_lossy && self.has_elr { Set::of(id) } else { Set::EMPTY };
        if now.isr.has(id) || !(now.elr & lossy).is_empty() {
            self.change(now, now.isr - Set::of(id), lossy)
        } else {
            now
        }
    }

    fn cancel(self, now: Metadata) -> Metadata {
        let replicas: Replicas = now.replicas.iter().filter(|id| !now.adding.has(*id)).collect();
        let mut isr = now.isr - now.adding;
        if isr.is_empty() {
            if !self.is_unclean {
                return now;
            }
            isr = replicas.iter().take(1).collect();
        }
        self.change(Metadata { replicas, adding: Set::EMPTY, removing: Set::EMPTY, ..now }, isr, Set::EMPTY)
    }

    /// Changes the partition's ISR to `isr`. The replicas in `lossy` may have lost records, and leave the ELR.
    fn change(self, before: Metadata, isr: Set, lossy: Set) -> Metadata {
        let mut now = complete_reassignment(Metadata { isr, ..before });
        let replicas = now.replicas.set();
        now.without_directory = now.without_directory & replicas;
        now.last_known = now.last_known & replicas;
        now.elr = if self.has_elr && now.isr.len() < before.min_in_sync() {
            ((before.elr | before.isr) - now.isr - lossy) & replicas
        } else {
            Set::EMPTY
        };
        if !self.has_elr && now.isr.is_empty() {
            now.isr = before.isr;
        }
        let may_choose = self.elects || before.leader.is_some();
        now.leader = if may_choose { now.choice(now.may_lead(), self.is_unclean) } else { None };
        match now.leader {
            Some(leader) => {
                if !now.isr.has(leader) {
                    now.elr = if now.elr.has(leader) { now.elr - Set::of(leader) } else { Set::EMPTY };
                    now.isr = Set::of(leader);
                }
                now.last_known = Set::EMPTY;
            }
            None if self.has_elr => now.last_known = before.leader.map_or(now.last_known, Set::of) & replicas,
            None => {}
        }
        now
    }
}

fn complete_reassignment(now: Metadata) -> Metadata {
    let replicas: Replicas = now.replicas.iter().filter(|id| !now.removing.has(*id)).collect();
    let isr = now.isr - now.removing;
    let shrinks = now.removing.len() > now.adding.len();
    if isr.is_empty() || !(now.adding - isr).is_empty() || (shrinks && isr != replicas.set()) {
        return now;
    }
    Metadata { replicas, isr, adding: Set::EMPTY, removing: Set::EMPTY, ..now }
}
