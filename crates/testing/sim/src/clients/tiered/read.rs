//! Consumers that read from any replica and any offset, with both isolation levels, and look offsets up by time.

use chronik_types::{ErrorCode, NodeId, Offset};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_wire::messages::{FetchRequest, ListOffsetsRequest};

use crate::client::{Address, Lost, Session};
use crate::clients::Clients;
use crate::invariants::tiered::{Fetch, History, MAX_TIMESTAMP, Replica};
use crate::plan::{BROKER_PORT, host};
use crate::world::EPOCH_MS;

/// The first version that names topics by id.
const FETCH: i16 = 13;
const LIST_OFFSETS: i16 = 11;

impl Clients {
    /// Reads stretches of random replicas until stopped, half of them from the start.
    pub async fn read_anywhere(self, history: History) {
        let world = &self.world;
        while !self.is_stopping() {
            self.does("read anywhere");
            self.pause_briefly().await;
            let Some(replica) = world.pick(&history.replicas()) else { continue };
            let Ok(mut session) = self.open_replica(&replica).await else { continue };
            let start = replica.view.log_start.0;
            let end = replica.view.high_watermark.0;
            let skipped = if world.chance(50) { 0 } else { world.below((end - start).max(1) as u64) };
            let mut at = Offset(start + skipped as i64);
            let reads_committed = world.chance(60);
            for _ in 0..=world.below(8) {
                let Some(replica) = history.replica(replica.key(), replica.node) else { break };
                if replica.view.leads && world.chance(30) {
                    let time = EPOCH_MS + world.below(world.now().as_millis() as u64 + 30_000) as i64;
                    let wanted = if world.chance(40) { MAX_TIMESTAMP } else { time };
                    if look_up(&history, &mut session, &replica, wanted).await.is_err() {
                        break;
                    }
                    continue;
                }
                let bytes_max = [100, 700, 1 << 14][world.below(3) as usize];
                let wanted = Fetch { replica, at, reads_committed };
                let Some(next) = fetch(&history, &mut session, &wanted, bytes_max, &mut Vec::new()).await
                else {
                    break;
                };
                at = next;
                self.pause().await;
            }
        }
    }

    /// Reads the committed records of a replica from its start to its high watermark, once the cluster has settled.
    pub async fn read_whole(self, history: History, replica: Replica) {
        self.does("read a whole replica");
        let mut at = replica.view.log_start;
        let mut delivered = Vec::new();
        let mut session = None;
        loop {
            let Some(now) = history.replica(replica.key(), replica.node) else { return };
            at = at.max(now.view.log_start);
            if at >= now.view.high_watermark {
                return history.read_whole(&now, &delivered);
            }
            let Some(open) = &mut session else {
                self.pause().await;
                session = self.open_replica(&now).await.ok();
                continue;
            };
            let wanted = Fetch { replica: now, at, reads_committed: true };
            match fetch(&history, open, &wanted, 1 << 14, &mut delivered).await {
                Some(next) => at = next,
                None => session = None,
            }
        }
    }

    async fn open_replica(&self, replica: &Replica) -> Result<Session, Lost> {
        self.open(&Address { host: host(replica.node), port: BROKER_PORT }).await
    }
}

/// Returns the offset of the next fetch, or `None` after an error.
async fn fetch(
    history: &History,
    session: &mut Session,
    fetch: &Fetch,
    bytes_max: i32,
    delivered: &mut Vec<i64>,
) -> Option<Offset> {
    let (topic_id, partition) = fetch.replica.key();
    let wanted = FetchPartition {
        partition,
        fetch_offset: fetch.at,
        partition_max_bytes: bytes_max,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 100,
        min_bytes: 1,
        isolation_level: fetch.reads_committed.into(),
        topics: vec![FetchTopic { topic_id, partitions: vec![wanted], ..Default::default() }],
        ..Default::default()
    };
    let response = session.call(FETCH, &request).await.ok()?;
    history.fetched(fetch, response.responses.first()?.partitions.first()?, delivered)
}

async fn look_up(
    history: &History,
    session: &mut Session,
    leader: &Replica,
    timestamp: i64,
) -> Result<(), Lost> {
    let name = &leader.view.name;
    let wanted = ListOffsetsPartition { partition_index: name.partition, timestamp, ..Default::default() };
    let topics = vec![ListOffsetsTopic { name: name.topic.clone(), partitions: vec![wanted] }];
    let request =
        ListOffsetsRequest { replica_id: NodeId(-1), topics, timeout_ms: 1000, ..Default::default() };
    let response = session.call(LIST_OFFSETS, &request).await?;
    let answer = &response.topics[0].partitions[0];
    history.looked_up(leader, timestamp, answer);
    if answer.error_code == ErrorCode::None { Ok(()) } else { Err(Lost) }
}
