//! Simulated admin clients. They create and delete topics, add partitions and change configurations, through randomly
//! chosen brokers.

use chronik_types::{ErrorCode, SortedSet, TopicId};
use chronik_wire::messages::create_partitions_request::CreatePartitionsTopic;
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::delete_topics_request::DeleteTopicState;
use chronik_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use chronik_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
};

use super::Clients;
use super::topics::{CONFIG, Topics};
use crate::client::{Lost, Session};

/// The timeout of admin requests, in milliseconds.
const TIMEOUT_MS: i32 = 2_000;
/// The number of topic names that administrators contend for.
const SHARED_NAMES: u64 = 3;

/// The most topics that an administrator owns at a time.
const OWN_MAX: usize = 8;

/// An administrator's own topic, which no other client touches.
struct Own {
    id: TopicId,
    name: String,
    partitions: i32,
    /// Config values that were sent but not acknowledged, and so may still be applied.
    unknown: SortedSet<String>,
    deletion_asked: bool,
}

struct Admin {
    clients: Clients,
    topics: Topics,
    replicas_max: i16,
    next: u64,
    own: Vec<Own>,
}

impl Clients {
    /// Administers topics until stopped.
    pub async fn administer(self, topics: Topics, replicas_max: i16) {
        let mut admin = Admin { clients: self, topics, replicas_max, next: 0, own: Vec::new() };
        while !admin.clients.is_stopping() {
            admin.clients.does("administer");
            let mut session = admin.clients.open_any().await;
            while !admin.clients.is_stopping() && admin.act(&mut session).await.is_ok() {
                admin.clients.pause_briefly().await;
                if admin.clients.world.chance(20) {
                    break;
                }
            }
            admin.clients.pause().await;
        }
    }
}

impl Admin {
    async fn act(&mut self, session: &mut Session) -> Result<(), Lost> {
        let world = &self.clients.world;
        let chosen = world.below((self.own.len() as u64).max(1)) as usize;
        match world.below(100) {
            0..=34 if self.own.len() < OWN_MAX => self.create(session).await,
            _ if self.own.is_empty() => Ok(()),
            0..=59 => self.delete(session, chosen).await,
            60..=79 => self.grow(session, chosen).await,
            _ => self.configure(session, chosen).await,
        }
    }

    async fn create(&mut self, session: &mut Session) -> Result<(), Lost> {
        let world = self.clients.world.clone();
        let is_shared = world.chance(30);
        let name = if is_shared {
            format!("shared-{}", world.below(SHARED_NAMES))
        } else {
            self.next += 1;
            format!("{}-{}", self.clients.host, self.next)
        };
        let partitions = 1 + world.below(4) as i32;
        let replicas = 1 + world.below(self.replicas_max as u64) as i16;
        let topic = CreatableTopic {
            name: name.clone().into(),
            num_partitions: partitions,
            replication_factor: replicas,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
        self.topics.asks_creation(&name, partitions);
        let response = session.call(7, &request).await?;
        let answer = &response.topics[0];
        match answer.error_code {
            ErrorCode::None => {
                let id = answer.topic_id;
                if answer.num_partitions != partitions {
                    self.topics
                        .violated(format!("{name}: asked for {partitions} partitions, told {answer:?}"));
                }
                self.topics.created(world.now(), id, &name, partitions);
                if !is_shared || world.chance(50) {
                    self.own.push(Own {
                        id,
                        name,
                        partitions,
                        unknown: SortedSet::new(),
                        deletion_asked: false,
                    });
                }
            }
            ErrorCode::TopicAlreadyExists | ErrorCode::InvalidReplicationFactor => {}
            code => self.expect_retriable(code, &format!("creation of {name}")),
        }
        Ok(())
    }

    async fn delete(&mut self, session: &mut Session, at: usize) -> Result<(), Lost> {
        let topic = &mut self.own[at];
        topic.deletion_asked = true;
        let id = topic.id;
        let name = topic.name.clone();
        self.topics.asks_deletion(id);
        let wanted = DeleteTopicState { name: None, topic_id: id };
        let request =
            DeleteTopicsRequest { topics: vec![wanted], timeout_ms: TIMEOUT_MS, ..Default::default() };
        let response = session.call(6, &request).await?;
        match response.responses[0].error_code {
            ErrorCode::None => {
                self.topics.deleted(self.clients.world.now(), id);
                self.own.remove(at);
            }
            // An earlier request deleted the topic but its response was lost, or the broker does not know the topic
            // yet.
            ErrorCode::UnknownTopicId => {}
            code => self.expect_retriable(code, &format!("deletion of {name}")),
        }
        Ok(())
    }

    async fn grow(&mut self, session: &mut Session, at: usize) -> Result<(), Lost> {
        let more = 1 + self.clients.world.below(2) as i32;
        let topic = &mut self.own[at];
        // A shared name may refer to a different topic by now.
        if topic.name.starts_with("shared") || topic.partitions > 8 {
            return Ok(());
        }
        let id = topic.id;
        let name = topic.name.clone();
        let count = topic.partitions + more;
        topic.partitions = count;
        self.topics.asks_growth(id, count);
        let wanted = CreatePartitionsTopic { name: name.clone().into(), count, assignments: None };
        let request =
            CreatePartitionsRequest { topics: vec![wanted], timeout_ms: TIMEOUT_MS, ..Default::default() };
        let response = session.call(3, &request).await?;
        match response.results[0].error_code {
            ErrorCode::None => self.topics.grown(id, count),
            ErrorCode::UnknownTopicOrPartition if self.own[at].deletion_asked => {}
            // The forwarding broker retries if the controller does not answer. The retry may find that the partitions
            // already exist.
            ErrorCode::InvalidReplicationFactor
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::InvalidPartitions => {}
            code => self.expect_retriable(code, &format!("growth of {name}")),
        }
        Ok(())
    }

    async fn configure(&mut self, session: &mut Session, at: usize) -> Result<(), Lost> {
        self.next += 1;
        let value = (100_000_000 + self.next).to_string();
        let topic = &mut self.own[at];
        if topic.name.starts_with("shared") {
            return Ok(());
        }
        topic.unknown.insert(value.clone());
        let id = topic.id;
        let name = topic.name.clone();
        self.topics.asks_value(id, &value);
        let config =
            AlterableConfig { name: CONFIG.into(), config_operation: 0, value: Some(value.clone().into()) };
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: name.clone().into(),
            configs: vec![config],
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = session.call(1, &request).await?;
        match response.responses[0].error_code {
            ErrorCode::None => {
                self.own[at].unknown.remove(&value);
                self.topics.has_value(id, &value, &self.own[at].unknown);
            }
            ErrorCode::UnknownTopicOrPartition => {}
            code => self.expect_retriable(code, &format!("configuration of {name}")),
        }
        Ok(())
    }

    /// Reports a violation unless the error is retriable.
    fn expect_retriable(&self, code: ErrorCode, what: &str) {
        if !code.is_retriable() {
            self.topics.violated(format!("{what}: {code}"));
        }
    }
}
