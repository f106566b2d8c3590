//! The administrator of the share scenario: settings, the quota, the dead-letter topic, and the groups' lag.

use chronik_types::{ErrorCode, Name, PartitionIndex};
use chronik_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use chronik_wire::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use chronik_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use chronik_wire::messages::{
    AlterClientQuotasRequest, DescribeShareGroupOffsetsRequest, IncrementalAlterConfigsRequest,
};

use super::{Case, LIMITED_CLIENT, ShareGroup};
use crate::clients::Clients;
use crate::clients::produce::topic;
use crate::invariants::share::Verdict;

/// The dead-letter topic of all groups.
pub const DEAD_LETTERS: &str = "dlq.orders";
const ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The `consumer_byte_rate` of [`LIMITED_CLIENT`].
const BYTE_RATE: f64 = 400.0;

/// `resource_type` of IncrementalAlterConfigs.
const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;

/// What is wrong with the dead-letter topic at first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Nothing.
    None,
    /// The topic does not exist.
    Missing,
    /// The topic does not exist, but the brokers create it on demand.
    CreatedOnDemand,
    /// The topic is not enabled for dead letters.
    Disabled,
    /// No dead letter fits into the topic's `max.message.bytes`.
    TooSmall,
    /// The topic's `min.insync.replicas` equals its replication factor, so that any fault makes it refuse writes.
    NeedsAllReplicas,
}

impl Obstacle {
    /// All obstacles.
    pub const ALL: [Obstacle; 6] = [
        Obstacle::None,
        Obstacle::Missing,
        Obstacle::CreatedOnDemand,
        Obstacle::Disabled,
        Obstacle::TooSmall,
        Obstacle::NeedsAllReplicas,
    ];
}

impl Clients {
    /// Sets a group's configuration. Metadata is applied in order, so a broker that knows a topic created after this
    /// call also has these settings.
    pub async fn configure_group(&self, group: &ShareGroup) {
        let rules = group.rules;
        let either = |is_first, first: &str, second: &str| if is_first { first } else { second }.to_owned();
        let mut configs = vec![
            ("share.record.lock.duration.ms", rules.lock.as_millis().to_string()),
            ("share.delivery.count.limit", rules.attempts_max.to_string()),
            ("share.isolation.level", either(rules.reads_committed, "read_committed", "read_uncommitted")),
            ("share.auto.offset.reset", either(rules.starts_at_latest, "latest", "earliest")),
            ("errors.deadletterqueue.copy.record.enable", rules.copies_records.to_string()),
        ];
        configs.extend(
            rules.has_dead_letters.then(|| ("errors.deadletterqueue.topic.name", DEAD_LETTERS.into())),
        );
        self.set_configs(GROUP_RESOURCE, &group.name, &configs).await;
    }

    /// Sets the `consumer_byte_rate` quota for the client id `LIMITED_CLIENT`.
    pub async fn limit_byte_rate(&self) {
        let entity = EntityData { entity_type: "client-id".into(), entity_name: Some(LIMITED_CLIENT.into()) };
        let rate = OpData { key: "consumer_byte_rate".into(), value: BYTE_RATE, remove: false };
        let entries = vec![EntryData { entity: vec![entity], ops: vec![rate] }];
        let request = AlterClientQuotasRequest { entries, validate_only: false };
        loop {
            let response = self.open_any().await.call(1, &request).await;
            if response.is_ok_and(|response| response.entries[0].error_code == ErrorCode::None) {
                return;
            }
            self.pause().await;
        }
    }

    /// Creates the dead-letter topic with the given obstacle. Does nothing if the obstacle is that the topic is
    /// missing.
    pub async fn create_dead_letter_topic(&self, obstacle: Obstacle, replication_factor: i16) {
        let configs: &[_] = match obstacle {
            Obstacle::Missing | Obstacle::CreatedOnDemand => return,
            Obstacle::None => &[(ENABLE, "true")],
            Obstacle::Disabled => &[],
            Obstacle::TooSmall => &[(ENABLE, "true"), ("max.message.bytes", "100")],
            Obstacle::NeedsAllReplicas => &[(ENABLE, "true"), ("min.insync.replicas", "3")],
        };
        self.create_named_topic(&DEAD_LETTERS.into(), 1, replication_factor, configs).await;
    }

    /// Removes the obstacle, as an operator would after seeing the alert.
    pub async fn repair_dead_letter_topic(
        &self,
        obstacle: Obstacle,
        replication_factor: i16,
        of: &[ShareGroup],
    ) {
        let name = Name::from(DEAD_LETTERS);
        if matches!(obstacle, Obstacle::None | Obstacle::CreatedOnDemand | Obstacle::NeedsAllReplicas) {
            return;
        }
        for group in of.iter().filter(|group| group.rules.has_dead_letters) {
            let known = &mut *group.lock();
            let rejected = known.history.trails.values().filter(|trail| trail.is(Verdict::Reject));
            known.cases.count(Case::Obstructed, rejected.count());
        }
        self.create_dead_letter_topic(Obstacle::None, replication_factor).await;
        let configs = [(ENABLE, "true".to_owned()), ("max.message.bytes", "2000".to_owned())];
        self.set_configs(TOPIC_RESOURCE, &name, &configs).await;
    }

    async fn set_configs(&self, resource_type: i8, name: &Name, configs: &[(&'static str, String)]) {
        self.does("change a configuration");
        let set = |(name, value): &(&'static str, String)| AlterableConfig {
            name: (*name).into(),
            config_operation: 0,
            value: Some(value.clone().into()),
        };
        let configs = configs.iter().map(set).collect();
        let resources = vec![AlterConfigsResource { resource_type, resource_name: name.clone(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        loop {
            match self.open_any().await.call(1, &request).await.as_ref().map(|it| &it.responses[0]) {
                Ok(answer) if answer.error_code == ErrorCode::None => return,
                Ok(answer) => crate::journal::note(&format!("{answer:?}")),
                Err(_) => {}
            }
            self.pause().await;
        }
    }

    /// Waits until the group's lag is zero in each of these partitions.
    pub async fn await_no_lag(&self, group: &ShareGroup, partitions: i32) {
        self.does("wait for the lag to vanish");
        let wanted = DescribeShareGroupOffsetsRequestTopic {
            topic_name: topic(),
            partitions: (0..partitions).map(PartitionIndex).collect(),
        };
        let of_group = DescribeShareGroupOffsetsRequestGroup {
            group_id: group.name.clone(),
            topics: Some(vec![wanted]),
        };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![of_group] };
        loop {
            if let Some((mut session, _)) = self.find_group_coordinator(&group.name).await
                && let Ok(response) = session.call(1, &request).await
            {
                let topics = response.groups.iter().flat_map(|group| &group.topics);
                let found = topics.flat_map(|topic| &topic.partitions);
                let lags: Vec<_> = found.map(|it| (it.error_code, it.start_offset.0, it.lag)).collect();
                let is_done = |(code, _, lag): &&(ErrorCode, i64, i64)| *code == ErrorCode::None && *lag == 0;
                if lags.iter().filter(is_done).count() == partitions as usize {
                    return;
                }
                group.note(&format!("error, start offset and lag: {lags:?}"));
            }
            self.world.sleep(crate::world::CLIENTS, group.rules.lock / 4).await;
        }
    }
}
