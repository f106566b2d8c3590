//! Evaluates a cluster's ACLs locally, as a broker does, for `acl why`, `adopt` and `doctor`.

use chronik_config::AuthorizerConfig;
use chronik_metadata::acl::Acl;
use chronik_metadata::cluster::{ClusterState, REMOTE_LOG_METADATA_TOPIC};
use chronik_metadata::records::Change;
use chronik_security::acl::writers_without_own_acl;
use uuid::Uuid;

use crate::text::named;
use crate::{Client, Owner};

/// Returns a cluster state that has only these ACLs.
pub fn state_of(acls: &[Acl]) -> ClusterState {
    let mut state = ClusterState::default();
    for (id, acl) in acls.iter().enumerate() {
        state.apply(&Change::new(acl.to_record(Uuid::from_u128(id as u128))));
    }
    state
}

/// Returns the authorizer settings that apply in addition to ACLs, as far as a broker reports them.
pub fn rules(client: &mut Client) -> AuthorizerConfig {
    let Some(node) = client.brokers().ok().and_then(|brokers| brokers.into_iter().next()) else {
        return AuthorizerConfig::default();
    };
    let settings = client.settings(&Owner::Broker(node)).unwrap_or_default();
    let value = |name: &str| settings.iter().find(|setting| setting.name == name)?.value.clone();
    let mut own = |key| client.setting(Owner::Broker(node), key).ok().flatten();
    let schemas_topic = own("chronik.registry.listener").and_then(|_| own("chronik.registry.topic"));
    let users = value("super.users").unwrap_or_default();
    AuthorizerConfig {
        super_users: users
            .split(';')
            .map(str::trim)
            .filter(|user| !user.is_empty())
            .map(Into::into)
            .collect(),
        allow_if_no_acl: value("allow.everyone.if.no.acl.found").as_deref() == Some("true"),
        schemas_topic: schemas_topic.map(Into::into),
        ..AuthorizerConfig::default()
    }
}

/// Returns a warning for each of `topics` that some account may write under Kafka, but not under Chronik.
///
/// For the tiered storage catalog and the schemas topic, Chronik requires an ACL with the topic's exact name. Kafka's
/// brokers and Confluent's registry write these topics as ordinary clients, often with only a wildcard ACL.
pub fn describe_writers<'a>(
    rules: &AuthorizerConfig,
    state: &ClusterState,
    topics: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    let of_topic = |topic: &str| {
        let writers: Vec<String> =
            writers_without_own_acl(rules, state, topic).iter().map(ToString::to_string).collect();
        let (during, user) = if topic == REMOTE_LOG_METADATA_TOPIC {
            ("a Kafka broker is running", "a Kafka broker")
        } else {
            ("chronik.registry.forward.urls is set", "another registry")
        };
        (!writers.is_empty()).then(|| {
            format!(
                "{} may write {topic} only while {during}: if {user} uses such an account, give it an ACL with exactly \
                 that topic's name",
                named(&writers)
            )
        })
    };
    topics.into_iter().filter_map(of_topic).collect()
}

/// Like [`describe_writers`], for a running cluster. Returns nothing if it has no ACLs, or the client may not see them.
pub fn writers_of_cluster(client: &mut Client, has_catalog: bool) -> Vec<String> {
    let Ok(acls) = client.acls() else { return Vec::new() };
    let rules = rules(client);
    let catalog = has_catalog.then_some(REMOTE_LOG_METADATA_TOPIC);
    describe_writers(&rules, &state_of(&acls), catalog.into_iter().chain(rules.schemas_topic.as_deref()))
}
