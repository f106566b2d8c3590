//! An operator who deletes records and topics, and switches tiering off and on.

use std::time::Duration;

use chronik_calls::SetTopicRecall;
use chronik_types::{ErrorCode, Name, Offset, TopicId};
use chronik_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use chronik_wire::messages::delete_topics_request::DeleteTopicState;
use chronik_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use chronik_wire::messages::{DeleteRecordsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest};

use crate::clients::Clients;
use crate::invariants::tiered::{Case, History};
use crate::journal;
use crate::world::CLIENTS;

const TOPIC_RESOURCE: i8 = 2;
const TIMEOUT_MS: i32 = 1000;

impl Clients {
    /// Until stopped, sends DeleteRecords at random intervals. Each request deletes up to half of a random partition.
    pub async fn trim(self, history: History) {
        while self.waits(Duration::from_secs(1), Duration::from_secs(10)).await {
            let mut replicas = history.replicas();
            replicas.retain(|replica| replica.view.name.topic == self.topic);
            let Some(replica) = self.world.pick(&replicas) else { continue };
            let view = &replica.view;
            let partition_index = replica.view.name.partition;
            let half = (view.high_watermark.0 - view.log_start.0).max(0) / 2;
            let offset = Offset(view.log_start.0 + self.world.below(half as u64 + 1) as i64);
            journal::note(&format!("the records of {} below {offset} are to be deleted", view.name));
            history.asks_deletion(replica.key(), offset);
            let partitions = vec![DeleteRecordsPartition { partition_index, offset }];
            let topics = vec![DeleteRecordsTopic { name: self.topic.clone(), partitions }];
            let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS };
            self.does("delete records");
            let _ = self.open_leader(partition_index.0).await.call(2, &request).await;
        }
    }

    /// Switches tiering of this client's topic off and on again until stopped. Switching off either deletes the remote
    /// segments or only stops uploads. In the second case the segments may be recalled (downloaded to the brokers).
    pub async fn switch(self, history: History, topic_id: TopicId, local_bytes: &'static str) {
        let on = [
            ("remote.storage.enable", "true"),
            ("remote.log.copy.disable", "false"),
            ("local.retention.bytes", local_bytes),
        ];
        let deleting = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
        let keeping = [("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")];
        while self.waits(Duration::from_secs(2), Duration::from_secs(8)).await {
            let deletes = self.world.chance(60);
            let recalls = !deletes && self.world.chance(60);
            self.configure(TOPIC_RESOURCE, &self.topic, if deletes { &deleting } else { &keeping }).await;
            history.count(Case::SwitchedOff);
            if recalls {
                self.set_recall(topic_id, true).await;
            }
            self.waits(Duration::from_millis(if recalls { 1000 } else { 10 }), Duration::from_secs(5)).await;
            if recalls {
                self.set_recall(topic_id, false).await;
            }
            self.configure(TOPIC_RESOURCE, &self.topic, &on).await;
        }
    }

    /// Starts or ends a recall, retrying until that is acknowledged.
    async fn set_recall(&self, topic_id: TopicId, is_recalled: bool) {
        self.does("recall a topic");
        let call = SetTopicRecall { topic_id, is_recalled };
        journal::note(&format!("{call:?}"));
        loop {
            match self.open_any().await.call(0, &call).await.map(|reply| reply.result) {
                Ok(Ok(())) => return,
                Ok(Err(refusal)) if !refusal.code.is_retriable() => {
                    return journal::forbid(&format!("{call:?} is refused: {refusal}"));
                }
                _ => self.pause().await,
            }
        }
    }

    /// Deletes a topic, retrying until it is gone.
    pub async fn delete_topic(&self, topic_id: TopicId) {
        self.does("delete a topic");
        journal::note(&format!("the topic {topic_id} is to be deleted"));
        let topics = vec![DeleteTopicState { name: None, topic_id }];
        let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
        loop {
            let response = self.open_any().await.call(6, &request).await;
            if let Ok(ErrorCode::None | ErrorCode::UnknownTopicId) =
                response.map(|it| it.responses[0].error_code)
            {
                return;
            }
            self.pause().await;
        }
    }

    /// Sleeps for a random time, or until the clients stop. Returns false if the clients are stopping.
    async fn waits(&self, least: Duration, most: Duration) -> bool {
        let until = self.world.now() + self.world.duration(least, most);
        while !self.is_stopping() && self.world.now() < until {
            self.world
                .sleep(CLIENTS, until.saturating_sub(self.world.now()).min(Duration::from_millis(500)))
                .await;
        }
        !self.is_stopping()
    }

    /// Sets config keys of a resource, retrying until the change is acknowledged or refused. The only expected refusal
    /// is POLICY_VIOLATION.
    pub async fn configure(&self, resource_type: i8, name: &Name, values: &[(&str, &str)]) {
        self.does("change a configuration");
        journal::note(&format!("{name} is to have {values:?}"));
        let set = |&(key, value): &(&str, &str)| AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.into()),
        };
        let configs = values.iter().map(set).collect();
        let resources = vec![AlterConfigsResource { resource_type, resource_name: name.clone(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        loop {
            if let Ok(response) = self.open_any().await.call(1, &request).await {
                let answer = &response.responses[0];
                if answer.error_code == ErrorCode::None {
                    return;
                }
                // The controller refuses to switch tiering off while a replica is out of sync, or is missing records
                // that other replicas keep locally.
                if answer.error_code == ErrorCode::PolicyViolation {
                    return journal::note(&format!("{values:?} is refused: {answer:?}"));
                }
                if !answer.error_code.is_retriable() {
                    return journal::forbid(&format!("{values:?} is refused: {answer:?}"));
                }
            }
            self.pause().await;
        }
    }
}
