//! Finds settings and ACLs that work, but may not mean what the operator expects. `chronik doctor` shows them.

use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_broker_core::cluster::Cluster;
use chronik_calls::DescribeAccessRisks;
use chronik_config::{ClientAuth, ListenerSecurity};
use chronik_security::sasl::Mechanism;
use chronik_types::SortedSet;

pub(crate) fn add_handler(cluster: &Arc<Cluster>, handlers: &mut Handlers) {
    handlers.add(cluster, |cluster, _, DescribeAccessRisks {}| async move { Ok(find(&cluster)) });
}

/// Returns a description of each risk, with its remedy.
fn find(cluster: &Cluster) -> Vec<(String, String)> {
    let Some(rules) = &cluster.options.authorizer else { return Vec::new() };
    let config = cluster.config();
    let image = cluster.image();
    let state = &image.state;
    let mut risks = Vec::new();
    let mut add = |text: String, remedy: &str| risks.push((text, remedy.to_owned()));
    let has_denied_group = state.acls_for_groups().any(|acl| acl.denied_group().is_some());
    for (name, listener) in config.security.listeners().filter(|(_, listener)| takes_tokens(listener)) {
        let bearer = &listener.sasl.bearer;
        let all = config.security.listeners();
        let shared: SortedSet<_> = all.flat_map(|(_, other)| shared_names(listener, other)).collect();
        if !shared.is_empty() {
            let exposed = rules.super_users.iter().filter_map(|user| user.strip_prefix("User:"));
            let exposed: Vec<_> = exposed.filter(|user| user.starts_with(&*bearer.user_prefix)).collect();
            let also = if exposed.is_empty() { "" } else { ", also the super user " };
            add(
                format!(
                    "the subject of a token on listener {name} can name a user of {}{also}{}",
                    Vec::from_iter(shared).join(" or "),
                    exposed.join(" or ")
                ),
                "give its users a prefix of their own, such as chronik.sasl.oauthbearer.user.prefix=sso/, and use that \
                 in their ACLs",
            );
        }
        if has_denied_group && bearer.groups_claim.is_none() {
            add(
                format!(
                    "listener {name} reads no groups from tokens, so a group's DENY applies only to members added \
                     with `chronik user join`"
                ),
                "set chronik.sasl.oauthbearer.groups.claim.name",
            );
        }
    }
    if let Some(id) = state.kafka_node()
        && state.acls_for_groups().next().is_some()
    {
        let effect = if has_denied_group { "allows what they deny" } else { "refuses what only they allow" };
        add(
            format!("node {id} runs Kafka, which ignores the ACLs for groups of users, and so {effect}"),
            "give the members ACLs of their own until all nodes run Chronik",
        );
    }
    for group in rules.super_users.iter().filter(|user| user.starts_with("Group:")) {
        add(
            format!("{group} in super.users has no effect"),
            "name single users there, and give the group ACLs",
        );
    }
    risks
}

fn takes_tokens(listener: &ListenerSecurity) -> bool {
    listener.protocol.has_sasl()
        && listener.sasl.mechanisms.iter().any(|name| **name == *Mechanism::OauthBearer.name())
}

/// Returns the authentication methods of the listener `other` whose user names could also be the subject of an OAuth
/// token on `listener`. Such a token would get that user's ACLs.
fn shared_names<'a>(listener: &ListenerSecurity, other: &'a ListenerSecurity) -> Vec<&'a str> {
    let own = &listener.sasl.bearer;
    let mut ways = if !own.user_prefix.is_empty() {
        Vec::new()
    } else if other.protocol.has_sasl() {
        other
            .sasl
            .mechanisms
            .iter()
            .map(|name| &**name)
            .filter(|name| *name != Mechanism::OauthBearer.name())
            .collect()
    } else if other.protocol.has_tls() && other.tls.client_auth != ClientAuth::None {
        vec!["certificates"]
    } else {
        vec!["a listener without logins"]
    };
    let theirs = &other.sasl.bearer;
    if takes_tokens(other) && theirs.issuer != own.issuer && theirs.user_prefix.starts_with(&*own.user_prefix)
    {
        ways.push("another identity provider");
    }
    ways
}
