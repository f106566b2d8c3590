//! Simulated members of classic, consumer and streams groups. They join, commit, leave, crash, freeze and commit
//! late.
//!
//! A *slot* is a position in the group: when its member is gone, a new member takes it. A slot with an instance id is
//! always filled by the same static member. A crashed member may leave a zombie, which was only disconnected and
//! commits once more much later. The responses are checked by [`one_owner`](crate::invariants::one_owner) and
//! [`commits_stay`](crate::invariants::commits_stay).

mod classic;
mod consumer;
mod offsets;
mod rest;
mod streams;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chronik_types::{ErrorCode, Name, SortedMap, SortedSet};
use chronik_wire::messages::FindCoordinatorRequest;
use uuid::Uuid;

use super::Clients;
use crate::client::{Address, Lost, Session};
use crate::invariants::Violation;
use crate::invariants::commits_stay::{Commits, Term};
use crate::invariants::one_owner::{Owners, Timeouts};
use crate::world::CLIENTS;

/// The members' session timeout, in milliseconds.
pub const SESSION_TIMEOUT_MS: i32 = 3000;
const REBALANCE_TIMEOUT_MS: i32 = 2000;
const TIMEOUTS: Timeouts = Timeouts {
    session: Duration::from_millis(SESSION_TIMEOUT_MS as u64),
    rebalance: Duration::from_millis(REBALANCE_TIMEOUT_MS as u64),
};
/// The longest freeze, which exceeds the session timeout.
const FROZEN_MAX: Duration = Duration::from_secs(5);
/// The longest delay before a zombie commits.
const ZOMBIE_DELAY_MAX: Duration = Duration::from_secs(8);

/// The group protocol that the members use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// JoinGroup, SyncGroup and Heartbeat.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
    /// StreamsGroupHeartbeat (KIP-1071).
    Streams,
}

/// A consumer group. Clones share its recorded history.
#[derive(Clone)]
pub struct Group {
    name: Name,
    protocol: Protocol,
    partitions: i32,
    known: Arc<Mutex<Known>>,
    calm: Arc<AtomicBool>,
}

/// Statistics of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Members that were started.
    pub members: u64,
    /// Generations, or epochs, in which a member owned something.
    pub generations: u64,
    /// Offsets whose commit was acknowledged.
    pub commits: u64,
    /// Commits that were rejected because the member was no longer in the group.
    pub refused: u64,
}

#[derive(Default)]
struct Known {
    owners: Owners,
    commits: Commits,
    /// The latest incarnation of each static member that got an assignment.
    lives: SortedMap<String, u64>,
    /// Each slot's current generation and owned partitions.
    slots: SortedMap<u64, (i32, SortedSet<i32>)>,
    zombies: u64,
    members: u64,
    refused: u64,
    violations: Vec<String>,
}

impl Group {
    /// An empty group, for a topic with this many partitions.
    pub fn new(name: &'static str, protocol: Protocol, partitions: i32) -> Group {
        let name = name.into();
        Group { name, protocol, partitions, known: Arc::default(), calm: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn judge(&self, inspect: impl FnOnce(&mut Known) -> Result<(), Violation>) {
        let mut known = self.lock();
        if let Err(violation) = inspect(&mut known) {
            let what = format!("group {}: {violation}", &*self.name);
            crate::journal::note(&what);
            known.violations.push(what);
        }
    }

    fn violated(&self, what: &str) {
        let what = format!("group {}: {what}", &*self.name);
        crate::journal::note(&what);
        self.lock().violations.push(what);
    }

    /// Stops members from crashing, freezing and leaving.
    pub fn keep_membership(&self) {
        self.calm.store(true, Ordering::Relaxed);
    }

    /// Whether all members are in the same generation, each partition has exactly one owner, and no zombie is left.
    pub fn is_converged(&self) -> bool {
        let known = self.lock();
        let mut owned: Vec<i32> = known.slots.values().flat_map(|(_, owned)| owned.iter().copied()).collect();
        owned.sort_unstable();
        let generations: SortedSet<i32> = known.slots.values().map(|(generation, _)| *generation).collect();
        owned == (0..self.partitions).collect::<Vec<_>>() && generations.len() == 1 && known.zombies == 0
    }

    /// Returns all violations found.
    pub fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }

    /// Describes the members' assignments, for failure messages.
    pub fn describe(&self) -> String {
        let known = self.lock();
        format!("{}: {:?}, {} ghosts", &*self.name, known.slots, known.zombies)
    }

    /// Returns the group's statistics.
    pub fn counts(&self) -> Counts {
        let known = self.lock();
        Counts {
            members: known.members,
            generations: known.owners.generations(),
            commits: known.commits.count(),
            refused: known.refused,
        }
    }

    fn id(&self) -> Name {
        self.name.clone()
    }
}

/// Why a member's main loop was interrupted.
enum Interruption {
    /// The coordinator must be found again; the membership may still be valid.
    Lost,
    /// The member must join again, as in a rebalance, or the clients are stopping.
    Rejoin,
    /// The member crashed, left or was removed from the group, or does not know whether its last commit succeeded.
    StartOver,
}

impl From<Lost> for Interruption {
    fn from(_: Lost) -> Interruption {
        Interruption::Lost
    }
}

/// What a member does next.
enum MemberAction {
    Crash,
    Freeze,
    Leave,
    Heartbeat,
    Commit,
    FetchOffsets,
}

#[derive(Clone)]
struct Member {
    group: Group,
    slot: u64,
    instance: Option<Name>,
    /// The member's incarnation number within its slot.
    life: u64,
    /// The member id; empty until the coordinator or the member has chosen one.
    id: Name,
    /// The generation or member epoch.
    generation: i32,
    /// The owned partitions, each with the next offset to commit.
    owned: SortedMap<i32, i64>,
    /// The offsets acknowledged on the current coordinator connection.
    acked_here: SortedMap<i32, i64>,
    /// The topic id, as given by the coordinator.
    topic_id: Uuid,
    /// The standby tasks, in a streams group.
    standby: Vec<i32>,
}

impl Clients {
    /// Fills a slot with one member after another until stopped, then checks that the coordinator still has all
    /// committed offsets.
    pub async fn run_member(self, group: Group, slot: u64, instance: Option<&'static str>) {
        let instance = instance.map(Name::from);
        let mut member = Member {
            group,
            slot,
            instance,
            life: 0,
            id: Name::default(),
            generation: -1,
            owned: SortedMap::new(),
            acked_here: SortedMap::new(),
            topic_id: Uuid::nil(),
            standby: Vec::new(),
        };
        member.begin_life();
        while !self.is_stopping() {
            self.does("find the coordinator");
            let Some((mut session, by)) = self.find_group_coordinator(&member.group.name).await else {
                self.pause().await;
                continue;
            };
            self.does("be a member");
            member.acked_here.clear();
            let turn = match member.group.protocol {
                Protocol::Classic => member.run_classic(&self, &mut session).await,
                Protocol::Consumer | Protocol::Streams => member.run_consumer(&self, &mut session, &by).await,
            };
            match turn {
                Interruption::Lost => self.pause().await,
                Interruption::Rejoin => {}
                Interruption::StartOver => member.begin_life(),
            }
        }
        self.does("read what is committed");
        self.read_committed(&member.group).await;
    }

    /// Connects to a group's coordinator. Also returns its host.
    pub(super) async fn find_group_coordinator(&self, group: &Name) -> Option<(Session, String)> {
        let mut session = self.open_any().await;
        let request = FindCoordinatorRequest { coordinator_keys: vec![group.clone()], ..Default::default() };
        let response = session.call(4, &request).await.ok()?;
        let found = response.coordinators.first().filter(|found| found.error_code == ErrorCode::None)?;
        let address = Address { host: found.host.clone(), port: u16::try_from(found.port).ok()? };
        let session = self.open(&address).await.ok()?;
        Some((session, address.host.to_string()))
    }

    /// Waits a moment and picks a member's next action. Picks no faults after [`Group::keep_membership`].
    async fn next_action(&self, group: &Group) -> MemberAction {
        let moment = self.world.duration(Duration::from_millis(20), Duration::from_millis(600));
        self.world.sleep(CLIENTS, moment).await;
        let bad = if group.calm.load(Ordering::Relaxed) { 4 } else { 0 };
        match bad + self.world.below(100 - bad) {
            0 => MemberAction::Crash,
            1..=2 => MemberAction::Freeze,
            3 => MemberAction::Leave,
            4..=49 => MemberAction::Heartbeat,
            50..=54 => MemberAction::FetchOffsets,
            _ => MemberAction::Commit,
        }
    }

    async fn freeze(&self) {
        let nap = self.world.duration(Duration::from_millis(500), FROZEN_MAX);
        self.world.sleep(CLIENTS, nap).await;
    }

    /// Spawns a zombie of a crashed member, which commits once more after a delay.
    fn spawn_zombie(&self, mut member: Member) {
        member.group.lock().zombies += 1;
        let here = self.clone();
        let nap = self.world.duration(Duration::ZERO, ZOMBIE_DELAY_MAX);
        self.world.spawn(
            CLIENTS,
            Box::pin(async move {
                here.world.sleep(CLIENTS, nap).await;
                if let Some((mut session, _)) = here.find_group_coordinator(&member.group.name).await {
                    // `commit` checks the response itself.
                    let _ = member.commit(&mut session).await;
                }
                member.group.lock().zombies -= 1;
            }),
        );
    }
}

impl Member {
    fn begin_life(&mut self) {
        self.life += 1;
        self.id = Name::default();
        self.generation = -1;
        self.lose();
        self.group.lock().members += 1;
    }

    /// Drops all owned partitions.
    fn lose(&mut self) {
        self.owned.clear();
        self.group.lock().slots.remove(&self.slot);
    }

    /// Returns the name under which this member owns partitions. A static member keeps it across incarnations.
    fn owner(&self) -> String {
        self.instance.as_ref().unwrap_or(&self.id).to_string()
    }

    fn term(&self) -> Term {
        (self.generation, if self.instance.is_some() { self.life } else { 0 })
    }

    /// Records this member's assignment in the group's shared state.
    fn record_assignment(&self) {
        let has = (self.generation, self.owned.keys().copied().collect::<SortedSet<i32>>());
        let mut known = self.group.lock();
        if known.slots.get(&self.slot) != Some(&has) {
            let group = &*self.group.name;
            let owner = self.owner();
            crate::journal::note(&format!("group {group}: {owner} has {:?} in {}", has.1, has.0));
            known.slots.insert(self.slot, has);
        }
        if let Some(instance) = &self.instance {
            let life = known.lives.entry(instance.to_string()).or_default();
            *life = self.life.max(*life);
        }
    }

    fn check(&self, what: &str, code: ErrorCode) -> Result<(), Interruption> {
        match code {
            ErrorCode::None => Ok(()),
            ErrorCode::RebalanceInProgress => Err(Interruption::Rejoin),
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::FencedInstanceId
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::FencedMemberEpoch => Err(Interruption::StartOver),
            code if code.is_retriable() => Err(Interruption::Lost),
            code => {
                self.group.violated(&format!("{what} of a member: {code}"));
                Err(Interruption::Lost)
            }
        }
    }
}
