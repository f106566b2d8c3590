//! StreamsGroupTopologyDescriptionUpdate (93, KIP-1331): the graph of an application's processors, for tools to show.
//!
//! Kafka needs a plugin to store this description. Chronik stores it in the topology record, in a field that Kafka
//! ignores, so it survives a coordinator change and is deleted with the group. Heartbeat responses ask for it while it
//! is missing, and when a member joins, because new code may have different processors for the same topics.

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_types::codec::{Reader, Value, Writer};
use chronik_wire::messages::StreamsGroupTopologyDescriptionUpdateRequest as Update;
use chronik_wire::messages::streams_group_describe_response as described;
use chronik_wire::messages::streams_group_topology_description_update_request::TopologyDescription;

use super::request::invalid;
use super::{Live, Streams, StreamsGroup, StreamsMember};
use crate::group::GroupShard;
use crate::group::api::{GroupError, StreamsHeartbeat};
use crate::group::modern::JOIN_EPOCH;
use crate::group::records::{Change, TopologyValue};
use crate::view::EventContext;

/// The maximum size of an encoded description. A description of a thousand processors has about 100 kB.
const BYTES_MAX: usize = 512 * 1024;
/// The minimum interval at which the coordinator asks a group for its description.
const ASK_INTERVAL_MS: i64 = 30_000;

const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;
const SINK: i8 = 3;

impl<T> GroupShard<T> {
    pub(in crate::group) fn update_description(&mut self, request: &Update) -> Result<(), GroupError> {
        let updated = self.description_change(request).map(|change| self.write(change.as_slice()));
        if let Err(GroupError { code: ErrorCode::StreamsTopologyDescriptionUpdateFailed, .. }) = updated {
            self.streams.entry(request.group_id.clone()).or_default().description_refused = true;
        }
        updated
    }

    /// Returns the topology record with the new description, or `None` if the description is unchanged.
    fn description_change(&self, request: &Update) -> Result<Option<Change>, GroupError> {
        GroupError::check_filled(&[
            ("MemberId", Some(&request.member_id)),
            ("GroupId", Some(&request.group_id)),
        ])?;
        let draft = self.draft::<Streams>(&request.group_id, false)?;
        draft.known_member(&request.member_id, None)?;
        let pushed = request.topology_epoch;
        let own = &draft.group().own;
        let Some(topology) = own.topology.as_ref().filter(|topology| topology.value.epoch == pushed) else {
            let current = own.topology_epoch();
            return invalid(format!(
                "The description is of topology epoch {pushed}, but the group is at {current}."
            ));
        };
        check(&request.topology_description)?;
        let description = encode(&request.topology_description);
        if description == topology.value.description {
            return Ok(None);
        }
        let bytes = description.len();
        let change = Change::StreamsTopology(
            draft.key(),
            Some(TopologyValue { description, ..topology.value.clone() }),
        );
        if bytes > BYTES_MAX || !self.fits(std::slice::from_ref(&change)) {
            let message = format!(
                "The topology description has {bytes} bytes. It may have at most {BYTES_MAX}, and must fit into a \
                 batch of __consumer_offsets with the topology."
            );
            return Err(GroupError::with_message(ErrorCode::StreamsTopologyDescriptionUpdateFailed, message));
        }
        Ok(Some(change))
    }
}

impl Live {
    /// Decides whether this heartbeat's response asks for the description.
    pub(super) fn asks_for_description(
        &mut self,
        at: &EventContext<'_>,
        request: &StreamsHeartbeat,
        group: &StreamsGroup,
        member: &StreamsMember,
    ) -> bool {
        let is_missing = group.own.topology.as_ref().is_some_and(|of| of.value.description.is_empty());
        let asks = request.version >= 1
            && member.metadata.topology_epoch == group.own.topology_epoch()
            && (request.member_epoch == JOIN_EPOCH || is_missing && !self.description_refused)
            && self.description_asked.is_none_or(|asked| at.clock.0 - asked.0 >= ASK_INTERVAL_MS);
        if asks {
            self.description_asked = Some(at.clock);
        }
        asks
    }
}

fn check(description: &TopologyDescription) -> Result<(), GroupError> {
    let mut nodes = description.subtopologies.iter().flat_map(|of| &of.nodes);
    if let Some(node) = nodes.find(|node| ![SOURCE, PROCESSOR, SINK].contains(&node.node_type)) {
        return invalid(format!(
            "A node has the type {}, which is no source, processor or sink.",
            node.node_type
        ));
    }
    let mut stores = description.global_stores.iter();
    if stores.any(|store| store.source.node_type != SOURCE || store.processor.node_type != PROCESSOR) {
        return invalid("A global store needs one source node and one processor node.");
    }
    Ok(())
}

fn encode(description: &TopologyDescription) -> Bytes {
    let mut to = Writer::of_record();
    to.set_version(0, true);
    description.write(&mut to);
    // Copy the bytes, because they stay in memory and the writer's buffer may be much larger than its content.
    Bytes::copy_from_slice(&to.into_record())
}

/// Decodes a stored description. Its encoding is the same in the update request v0 and in StreamsGroupDescribe v1.
pub(super) fn decode(stored: &Bytes) -> Option<described::TopologyDescription> {
    let mut from = Reader::of_record(stored.clone());
    from.set_version(1, true);
    Value::read(&mut from, "topology description").ok()
}
