//! Finds the leader of another registry that uses the same topic.
//!
//! The instances of Confluent's registry and of Karapace elect their leader in a classic group with the protocol type
//! `sr`, whose assignment has its address. That leader expects no other writers, so brokers register nothing while the
//! group has members. Any client can write an assignment, so the address is used only if the operator has listed it.

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_client::peers::Purpose;
use chronik_config::RegistryConfig;
use chronik_registry::{Code, Error};
use chronik_schema::Json;
use chronik_types::ErrorCode;
use chronik_wire::messages::DescribeGroupsRequest;

use super::{Registry, TIMEOUT};

impl Registry {
    /// Returns the base URL of the other registry's leader; `None` if its group is known to have no members.
    ///
    /// Errors: [`Code::NoLeader`] while the group's coordinator does not answer or its members are electing.
    pub(super) async fn foreign_leader(&self) -> Result<Option<String>, Error> {
        let state = &self.cluster.image().state;
        let group = self.config.group.clone();
        let unknown = |why: &dyn std::fmt::Display| {
            let group = &self.config.group;
            Code::NoLeader
                .with(format!("It is not known whether another registry leads the group {group}: {why}."))
        };
        if state.topic_id(CoordinatorTopic::GROUPS.name).is_none() {
            return Ok(None);
        }
        let coordinator = CoordinatorTopic::GROUPS.leader(state, &group);
        let channel = coordinator
            .and_then(|broker| self.cluster.channel_to(broker, Purpose::TopicRequests("registry")));
        let channel = channel.ok_or_else(|| unknown(&ErrorCode::CoordinatorNotAvailable))?;
        let request = DescribeGroupsRequest { groups: vec![group], ..Default::default() };
        let response = channel.ask(TIMEOUT, move |_| request).await.map_err(|error| unknown(&error))?;
        let described = response.groups.first().ok_or_else(|| unknown(&ErrorCode::UnknownServerError))?;
        match described.error_code {
            ErrorCode::GroupIdNotFound => Ok(None),
            ErrorCode::None if described.members.is_empty() || &*described.protocol_type != "sr" => Ok(None),
            ErrorCode::None => {
                let leader =
                    described.members.iter().find_map(|member| leader_url(&member.member_assignment));
                leader.map(Some).ok_or_else(|| unknown(&"it has members, but they have not elected a leader"))
            }
            code => Err(unknown(&code)),
        }
    }

    /// Refuses a leader that is not in `chronik.registry.forward.urls`.
    pub(super) fn check_named(&self, leader: &str) -> Result<(), Error> {
        if self.config.forward_urls.iter().any(|named| named == leader) {
            return Ok(());
        }
        let group = &self.config.group;
        if let Some(left_out) = self.lines.take(self.cluster.env.elapsed()) {
            tracing::warn!(%group, leader, left_out, "the registry refuses writes: another one leads, and is not in chronik.registry.forward.urls");
        }
        Err(Code::Forwarding.with(format!(
            "Another registry leads the group {group}, at {leader}. Nothing is written until it stops, or the operator \
             adds that address to chronik.registry.forward.urls."
        )))
    }
}

fn leader_url(assignment: &[u8]) -> Option<String> {
    let assignment = Json::parse(str::from_utf8(assignment).ok()?).ok()?;
    let leader = assignment.get("master_identity")?;
    let host = leader.get("host")?.as_str()?;
    let port = u16::try_from(leader.get("port")?.as_i64()?).ok()?;
    let scheme = if leader.get("scheme").and_then(Json::as_str) == Some("https") { "https" } else { "http" };
    let host = host.trim_matches(['[', ']']);
    let is_host = host.chars().all(|char| char.is_ascii_alphanumeric() || ".-_:".contains(char));
    (is_host && host.len() <= 255).then(|| RegistryConfig::base_url(scheme, host, port))
}
