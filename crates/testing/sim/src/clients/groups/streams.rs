//! Members of a streams group (KIP-1071). They behave like consumer protocol members, with active tasks in place
//! of partitions: the topology has one stateful subtopology, which reads the workload's topic.

use chronik_types::{Name, PartitionIndex};
use chronik_wire::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use chronik_wire::messages::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_response};

use super::consumer::{Answer, JOINS};
use super::{Member, REBALANCE_TIMEOUT_MS};
use crate::client::{Lost, Session};
use crate::clients::produce::topic;

const HEARTBEAT: i16 = 1;
const SUBTOPOLOGY: &str = "0";

impl Member {
    /// Sends a heartbeat that reports `active` and the member's standby tasks.
    pub(super) async fn ask_streams(
        &mut self,
        session: &mut Session,
        epoch: i32,
        active: &[i32],
    ) -> Result<Answer, Lost> {
        let joins = epoch == JOINS;
        if joins {
            self.standby.clear();
        }
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.group.id(),
            member_id: self.id.clone(),
            member_epoch: epoch,
            instance_id: self.instance.clone(),
            rebalance_timeout_ms: if joins { REBALANCE_TIMEOUT_MS } else { -1 },
            topology: joins.then(topology),
            active_tasks: Some(tasks(active)),
            standby_tasks: Some(tasks(&self.standby)),
            warmup_tasks: Some(Vec::new()),
            process_id: joins.then(|| format!("process-{}", self.slot).into()),
            client_tags: joins.then(Vec::new),
            ..Default::default()
        };
        let response = session.call(HEARTBEAT, &request).await?;
        let partitions = |tasks: &Vec<streams_group_heartbeat_response::TaskIds>| {
            tasks.iter().flat_map(|tasks| &tasks.partitions).map(|index| index.0).collect::<Vec<i32>>()
        };
        let assignment = response.active_tasks.as_ref().map(partitions);
        if let Some(standby) = response.standby_tasks.as_ref().map(partitions) {
            if assignment.iter().flatten().any(|task| standby.contains(task)) {
                self.group.violated(&format!("{} has a task in both roles: {response:?}", self.owner()));
            }
            self.standby = standby;
        }
        Ok(Answer { code: response.error_code, epoch: response.member_epoch, assignment })
    }
}

fn tasks(partitions: &[i32]) -> Vec<TaskIds> {
    let partitions: Vec<_> = partitions.iter().copied().map(PartitionIndex).collect();
    Vec::from_iter(
        (!partitions.is_empty()).then(|| TaskIds { subtopology_id: SUBTOPOLOGY.into(), partitions }),
    )
}

fn topology() -> Topology {
    let subtopology = Subtopology {
        subtopology_id: SUBTOPOLOGY.into(),
        source_topics: vec![topic()],
        state_changelog_topics: vec![TopicInfo {
            name: Name::from("counts-changelog"),
            ..Default::default()
        }],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![subtopology] }
}
