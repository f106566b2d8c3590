//! Finds the leader of another registry that uses the same topic.
//!
//! The instances of Confluent's registry and of Karapace elect their leader in a classic group with the protocol type
//! `sr`. The assignment holds the leader's address. That leader expects no other writers, so brokers register nothing
//! while the group has members. Any client can write an assignment, so only addresses listed by the operator are used.

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_client::peers::Purpose;
use chronik_config::RegistryConfig;
use chronik_registry::{Code, Error};
use chronik_schema::Json;
use chronik_types::ErrorCode;
use chronik_wire::messages::DescribeGroupsRequest;
use chronik_wire::messages::describe_groups_response::DescribedGroup;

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
        leader_of(described).map_err(|why| unknown(&why))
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

/// Returns the base URL of the registry that leads a group, `None` if no registry is in it, or why that is unknown.
fn leader_of(described: &DescribedGroup) -> Result<Option<String>, String> {
    match described.error_code {
        ErrorCode::GroupIdNotFound => Ok(None),
        ErrorCode::None if described.members.is_empty() || &*described.protocol_type != "sr" => Ok(None),
        ErrorCode::None => {
            let leader = described.members.iter().find_map(|member| leader_url(&member.member_assignment));
            leader.map(Some).ok_or_else(|| "it has members, but they have not elected a leader".to_owned())
        }
        code => Err(code.to_string()),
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

#[cfg(test)]
mod tests {
    use chronik_wire::messages::describe_groups_response::DescribedGroupMember;

    use super::*;

    const ELECTED: &str = r#"{"master_identity":{"host":"sr","port":8081}}"#;

    fn group(error_code: ErrorCode, protocol_type: &str, assignments: &[&'static str]) -> DescribedGroup {
        let member = |assignment: &&'static str| DescribedGroupMember {
            member_assignment: assignment.as_bytes().into(),
            ..Default::default()
        };
        let members = assignments.iter().map(member).collect();
        DescribedGroup { error_code, protocol_type: protocol_type.into(), members, ..Default::default() }
    }

    #[test]
    fn brokers_write_only_if_the_group_is_known_to_have_no_registry() {
        for (described, expected) in [
            (group(ErrorCode::GroupIdNotFound, "", &[]), Ok(None)),
            (group(ErrorCode::None, "sr", &[]), Ok(None)),
            (group(ErrorCode::None, "consumer", &[ELECTED]), Ok(None)),
            (group(ErrorCode::None, "sr", &["", ELECTED]), Ok(Some("http://sr:8081".to_owned()))),
            (group(ErrorCode::None, "sr", &[""]), Err(())),
            (group(ErrorCode::CoordinatorLoadInProgress, "", &[]), Err(())),
        ] {
            assert_eq!(leader_of(&described).map_err(drop), expected, "{described:?}");
        }
    }

    fn url_of(identity: &str) -> Option<String> {
        leader_url(format!(r#"{{"master_identity":{identity}}}"#).as_bytes())
    }

    #[test]
    fn the_address_of_a_leader_is_normalized() {
        for (identity, expected) in [
            (r#"{"host":"SR-1.example","port":443,"scheme":"https"}"#, "https://sr-1.example:443"),
            (r#"{"host":"sr","port":65535,"scheme":"file"}"#, "http://sr:65535"),
            (r#"{"host":"[::1]","port":8081}"#, "http://[::1]:8081"),
            (r#"{"host":"0:0:0:0:0:0:0:1","port":8081}"#, "http://[::1]:8081"),
        ] {
            assert_eq!(url_of(identity).as_deref(), Some(expected));
        }
    }

    #[test]
    fn an_assignment_with_anything_but_a_host_and_a_port_names_no_leader() {
        for identity in [
            "null",
            r#"{"host":"sr"}"#,
            r#"{"host":"sr","port":65536}"#,
            r#"{"host":"sr","port":-1}"#,
            r#"{"host":"sr@evil","port":8081}"#,
            r#"{"host":"sr/path","port":8081}"#,
            r#"{"host":"sr\r\nX: y","port":8081}"#,
        ] {
            assert_eq!(url_of(identity), None, "{identity}");
        }
        let with_length = |length| url_of(&format!(r#"{{"host":"{}","port":1}}"#, "a".repeat(length)));
        assert_eq!([255, 256].map(|length| with_length(length).is_some()), [true, false]);
    }
}
