//! A share consumer's main loop: it sends heartbeats, finds the leaders of its partitions, and polls them in turn.
//!
//! A consumer keeps using a leader until it gets an error from it, so it also talks to deposed leaders.

use std::time::Duration;

use chronik_types::{ErrorCode, Name, NodeId, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::ShareGroupHeartbeatRequest;

use super::session::{Identity, ShareSession};
use super::{LIMITED_CLIENT, ShareGroup};
use crate::client::{Address, Lost, Session};
use crate::clients::Clients;
use crate::clients::produce::{find_leader, topic};
use crate::node::NodeHandle;
use crate::plan::{BROKER_PORT, host};
use crate::world::CLIENTS;

const HEARTBEAT: i16 = 1;
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(700);
const MS: Duration = Duration::from_millis(1);

struct Member {
    identity: Identity,
    epoch: i32,
    coordinator: Option<Session>,
    heartbeat_due: Duration,
    topic_id: TopicId,
    assigned: SortedSet<i32>,
    leaders: SortedMap<i32, NodeId>,
    sessions: SortedMap<NodeId, ShareSession>,
}

impl Clients {
    /// Runs one share consumer after another, until stopped.
    pub async fn consume_shared(self, group: ShareGroup, nodes: SortedMap<NodeId, NodeHandle>) {
        group.lock().history.began = self.world.now();
        while !self.is_stopping() {
            self.does("consume from a share group");
            Member::new(&self, &group).run(&nodes).await;
        }
    }
}

impl Member {
    fn new(clients: &Clients, group: &ShareGroup) -> Member {
        let world = &clients.world;
        let version = if world.chance(80) { 2 } else { 1 };
        let identity = Identity {
            clients: clients.clone(),
            group: group.clone(),
            id: Name::from(TopicId(uuid::Uuid::from_u64_pair(world.bits(), world.bits())).to_string()),
            version,
            limits_records: version >= 2 && world.chance(50),
            is_limited: !group.is_calm() && world.chance(20),
        };
        Member {
            identity,
            epoch: JOINS,
            coordinator: None,
            heartbeat_due: Duration::ZERO,
            topic_id: TopicId::default(),
            assigned: SortedSet::new(),
            leaders: SortedMap::new(),
            sessions: SortedMap::new(),
        }
    }

    /// Consumes until the member crashes or leaves, or the clients stop.
    async fn run(mut self, nodes: &SortedMap<NodeId, NodeHandle>) {
        let clients = self.identity.clients.clone();
        let group = self.identity.group.clone();
        let world = &clients.world;
        while !clients.is_stopping() {
            if world.now() >= self.heartbeat_due && self.heartbeat(self.epoch).await.is_err() {
                self.coordinator = None;
            }
            self.find_leaders().await;
            self.poll(nodes).await;
            let is_calm = group.is_calm();
            let pause = match if is_calm { 100 } else { world.below(100) } {
                // The process dies, and its connections close.
                0 => return,
                // The host dies, and its connections stay open for a while.
                1 => return world.work(CLIENTS, 3 * group.rules.lock, Box::new(move || drop(self))),
                2 => return self.leave().await,
                3..=4 => group.rules.lock / 2 + world.duration(Duration::ZERO, 2 * group.rules.lock),
                _ if is_calm && self.identity.is_limited => return self.leave().await,
                _ => world.duration(10 * MS, 250 * MS),
            };
            world.sleep(CLIENTS, pause).await;
        }
    }

    async fn heartbeat(&mut self, epoch: i32) -> Result<(), Lost> {
        let Identity { clients, group, id, .. } = &self.identity;
        // A member sends a full heartbeat when it joins, and after it has lost its coordinator.
        let is_full = epoch == JOINS || self.coordinator.is_none();
        let session = match &mut self.coordinator {
            Some(session) => session,
            none => none.insert(clients.find_group_coordinator(&group.name).await.ok_or(Lost)?.0),
        };
        let request = ShareGroupHeartbeatRequest {
            group_id: group.name.clone(),
            member_id: id.clone(),
            member_epoch: epoch,
            subscribed_topic_names: is_full.then(|| vec![topic()]),
            ..Default::default()
        };
        let response = session.call(HEARTBEAT, &request).await?;
        match response.error_code {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                self.epoch = JOINS;
                self.assigned.clear();
                return Ok(());
            }
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress => return Err(Lost),
            code => {
                group.violated(&format!("ShareGroupHeartbeat with epoch {epoch}: {code}"));
                return Err(Lost);
            }
        }
        self.epoch = response.member_epoch;
        let now = clients.world.now();
        if let Some(assignment) = response.assignment {
            self.assigned.clear();
            for topic in assignment.topic_partitions {
                self.topic_id = topic.topic_id;
                self.assigned.extend(topic.partitions.iter().map(|index| index.0));
            }
            group.note(&format!("{} has {:?} in epoch {}", &**id, self.assigned, self.epoch));
            for partition in &self.assigned {
                group.lock().history.assigned.entry(*partition).or_insert(now);
            }
        }
        self.heartbeat_due = now + HEARTBEAT_INTERVAL / if self.assigned.is_empty() { 4 } else { 1 };
        Ok(())
    }

    async fn find_leaders(&mut self) {
        self.leaders.retain(|partition, _| self.assigned.contains(partition));
        if self.leaders.len() == self.assigned.len() {
            return;
        }
        let mut session = self.identity.clients.open_any().await;
        for partition in &self.assigned {
            if !self.leaders.contains_key(partition)
                && let Some((leader, _)) = find_leader(&mut session, &topic(), *partition).await
            {
                self.leaders.insert(*partition, leader);
            }
        }
    }

    /// Sends one request to a random broker that leads one of the member's partitions or has a session with the member.
    async fn poll(&mut self, nodes: &SortedMap<NodeId, NodeHandle>) {
        let clients = &self.identity.clients;
        let brokers: SortedSet<NodeId> = self.leaders.values().chain(self.sessions.keys()).copied().collect();
        let Some(broker) = clients.world.pick(&Vec::from_iter(brokers)) else { return };
        let wanted = self.leaders.iter().filter(|(_, leader)| **leader == broker);
        let wanted: SortedSet<i32> = wanted.map(|(partition, _)| *partition).collect();
        let mut session = match self.sessions.remove(&broker) {
            Some(session) if wanted.is_empty() && clients.world.chance(50) => return session.close().await,
            Some(session) => session,
            None => {
                let address = Address { host: host(broker), port: BROKER_PORT };
                let Ok(mut connection) = clients.open(&address).await else {
                    return self.leaders.retain(|_, leader| *leader != broker);
                };
                if self.identity.is_limited {
                    connection.client_id = LIMITED_CLIENT;
                }
                ShareSession::new(&self.identity, connection, nodes[&broker].clone(), self.topic_id)
            }
        };
        match session.exchange(&wanted).await {
            Ok(moved) => {
                self.leaders.retain(|partition, _| !moved.contains(partition));
                self.sessions.insert(broker, session);
            }
            Err(Lost) => self.leaders.retain(|_, leader| *leader != broker),
        }
    }

    async fn leave(mut self) {
        for session in std::mem::take(&mut self.sessions).into_values() {
            session.close().await;
        }
        if self.epoch != JOINS {
            // If the request is lost, the member's session times out.
            let _ = self.heartbeat(LEAVES).await;
        }
    }
}
