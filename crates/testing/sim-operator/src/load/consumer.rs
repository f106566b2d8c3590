//! A consumer, alone in its group. A cycle sends a heartbeat, reads what is new in each partition, and commits.
//!
//! Each commit carries a sequence number in its metadata. The consumer fetches the committed offset before each commit,
//! and so notices a lost commit.

use chronik_admin::Address;
use chronik_types::{ErrorCode, Name, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use chronik_wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use chronik_wire::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
use chronik_wire::messages::{
    ConsumerGroupHeartbeatRequest, OffsetCommitRequest, OffsetFetchRequest, StreamsGroupHeartbeatRequest,
};

use super::read::{EARLIEST, Fetched, Replica};
use super::schedule::note_arrivals;
use super::wire::{GROUP, Route, check, only};
use super::{Client, classic};
use crate::ledger::{Failure, Feature};

/// The member epochs with which a member joins and leaves.
pub(super) const JOINS: i32 = 0;
pub(super) const LEAVES: i32 = -1;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// The consumer assigns itself the partitions, and does not join the group.
    Assigned,
    Classic,
    /// The consumer protocol (KIP-848).
    Consumer,
    /// The streams protocol (KIP-1071).
    Streams,
}

pub(super) struct Consumer {
    protocol: Protocol,
    /// The member epoch or, in a classic group, the generation.
    member_epoch: i32,
    /// The member id that a classic group's coordinator has assigned.
    member_id: Name,
    topic_id: TopicId,
    positions: SortedMap<i32, i64>,
    /// The preferred read replica of each partition. The consumer fetches from it until a fetch fails.
    referrals: SortedMap<i32, Address>,
    commits: u64,
    /// The number of the last commit that was acknowledged.
    acknowledged: Option<u64>,
    /// The commits without an answer. Each may take effect at any later time.
    unanswered: SortedSet<u64>,
}

impl Consumer {
    pub(super) fn new(protocol: Protocol) -> Consumer {
        Consumer {
            protocol,
            member_epoch: JOINS,
            member_id: Name::default(),
            topic_id: TopicId::ZERO,
            positions: SortedMap::new(),
            referrals: SortedMap::new(),
            commits: 0,
            acknowledged: None,
            unanswered: SortedSet::new(),
        }
    }

    pub(super) async fn cycle(&mut self, client: &mut Client) -> Result<(), Failure> {
        let route = client.wire.route(&client.job.topic).await?;
        let former = std::mem::replace(&mut self.topic_id, route.id);
        if former != route.id && client.ledger.lock().undeleted.get(&route.id) != Some(&former) {
            self.positions.clear();
            self.acknowledged = None;
        }
        let coordinator = client.wire.coordinator(GROUP, client.job.group.as_str().into()).await?;
        let epoch = std::mem::replace(&mut self.member_epoch, JOINS);
        self.member_epoch = self.heartbeat(client, &coordinator, epoch).await?;
        for (partition, address) in route.leaders() {
            self.read(client, Replica { route: &route, partition, address }).await?;
        }
        self.commit(client, &coordinator, &route).await
    }

    pub(super) async fn leave(&mut self, client: &mut Client) -> Result<(), Failure> {
        // Forget the read replicas, because the consumer may resume in another cluster.
        self.referrals.clear();
        if std::mem::replace(&mut self.member_epoch, JOINS) > JOINS {
            let coordinator = client.wire.coordinator(GROUP, client.job.group.as_str().into()).await?;
            self.heartbeat(client, &coordinator, LEAVES).await?;
        }
        Ok(())
    }

    /// Sends a heartbeat in the consumer's protocol, and returns the member's new epoch.
    async fn heartbeat(
        &mut self,
        client: &mut Client,
        to: &Address,
        member_epoch: i32,
    ) -> Result<i32, Failure> {
        let joins = member_epoch == JOINS;
        let group_id = Name::from(&*client.job.group);
        let topics = vec![Name::from(&*client.job.topic)];
        let rebalance_timeout_ms = if joins { REBALANCE_TIMEOUT_MS } else { -1 };
        match self.protocol {
            Protocol::Assigned => Ok(LEAVES),
            Protocol::Classic => classic::heartbeat(client, to, &mut self.member_id, member_epoch).await,
            Protocol::Consumer => {
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id: client.name(),
                    member_epoch,
                    rebalance_timeout_ms,
                    subscribed_topic_names: joins.then_some(topics),
                    topic_partitions: Some(Vec::new()),
                    ..Default::default()
                };
                let response = client.wire.call(to, 1, request).await?;
                check("ConsumerGroupHeartbeat", response.error_code).map(|()| response.member_epoch)
            }
            Protocol::Streams => {
                let changelog =
                    TopicInfo { name: format!("{}-changelog", client.name()).into(), ..Default::default() };
                let subtopology = Subtopology {
                    subtopology_id: "0".into(),
                    source_topics: topics,
                    state_changelog_topics: vec![changelog],
                    ..Default::default()
                };
                let request = StreamsGroupHeartbeatRequest {
                    group_id,
                    member_id: client.name(),
                    member_epoch,
                    rebalance_timeout_ms,
                    topology: joins.then(|| Topology { epoch: 0, subtopologies: vec![subtopology] }),
                    active_tasks: Some(Vec::new()),
                    standby_tasks: Some(Vec::new()),
                    warmup_tasks: Some(Vec::new()),
                    process_id: joins.then(|| client.name()),
                    client_tags: joins.then(Vec::new),
                    ..Default::default()
                };
                let response = client.wire.call(to, 1, request).await?;
                if response.active_tasks.is_some_and(|tasks| !tasks.is_empty()) {
                    client.meet(Feature::Streams);
                }
                check("StreamsGroupHeartbeat", response.error_code).map(|()| response.member_epoch)
            }
        }
    }

    async fn read(&mut self, client: &mut Client, at: Replica<'_>) -> Result<(), Failure> {
        let from = match self.positions.get(&at.partition) {
            Some(position) => *position,
            None => client.wire.offset(at, EARLIEST, true).await?,
        };
        // Two kinds of consumer send a rack id. For the others, the broker derives it from `chronik.client.racks`.
        let rack = if matches!(self.protocol, Protocol::Classic | Protocol::Consumer) { "b" } else { "" };
        let referred = self.referrals.remove(&at.partition);
        let replica = Replica { address: referred.as_ref().unwrap_or(at.address), ..at };
        let fetched = client.wire.fetch(replica, from, rack).await;
        if matches!(fetched, Err(Failure::Refused(_, ErrorCode::OffsetOutOfRange))) {
            self.positions.remove(&at.partition);
            return Ok(());
        }
        let Fetched { records, next, referral } = fetched?;
        self.referrals.extend(referral.or(referred).map(|address| (at.partition, address)));
        self.positions.insert(at.partition, next);
        let ledger = &mut client.ledger.lock();
        note_arrivals(ledger, at.route.id, at.partition, &records, client.wire.env.now());
        for (serial, offset) in records.iter().filter_map(|record| Some((record.serial()?, record.offset))) {
            let sent = &mut ledger.records[serial];
            if sent.topic_id == at.route.id {
                sent.offset.get_or_insert(offset);
                sent.was_read = true;
            }
        }
        Ok(())
    }

    async fn commit(&mut self, client: &mut Client, to: &Address, route: &Route) -> Result<(), Failure> {
        let group_id = Name::from(&*client.job.group);
        let partition_indexes = vec![PartitionIndex(0)];
        let topic =
            OffsetFetchRequestTopics { name: route.name.clone(), partition_indexes, ..Default::default() };
        let group = OffsetFetchRequestGroup {
            group_id: group_id.clone(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        let group = only(client.wire.call(to, 8, request).await?.groups)?;
        check("OffsetFetch", group.error_code)?;
        let committed = only(only(group.topics)?.partitions)?;
        check("OffsetFetch", committed.error_code)?;
        let found: Option<u64> = committed.metadata.and_then(|number| number.parse().ok());

        self.commits += 1;
        self.unanswered.insert(self.commits);
        let partitions = route.leaders().map(|(index, _)| OffsetCommitRequestPartition {
            partition_index: PartitionIndex(index),
            committed_offset: Offset(self.positions.get(&index).copied().unwrap_or(0)),
            committed_metadata: Some(self.commits.to_string().into()),
            ..Default::default()
        });
        let topic = OffsetCommitRequestTopic {
            name: route.name.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id,
            generation_id_or_member_epoch: self.member_epoch,
            member_id: match self.protocol {
                Protocol::Assigned | Protocol::Classic => self.member_id.clone(),
                Protocol::Consumer | Protocol::Streams => client.name(),
            },
            topics: vec![topic],
            ..Default::default()
        };
        for answer in only(client.wire.call(to, 9, request).await?.topics)?.partitions {
            check("OffsetCommit", answer.error_code)?;
        }
        self.unanswered.remove(&self.commits);
        // Check the fetched offset only now. The successful commit proves that the coordinator which returned it was
        // current.
        if let Some(expected) = self.acknowledged.replace(self.commits)
            && !found.is_some_and(|found| found == expected || self.unanswered.contains(&found))
        {
            let text = format!("commit {expected} was acknowledged, and then the group had {found:?}");
            client.ledger.lock().lost_commits.push((client.index, text));
        }
        Ok(())
    }
}
