//! Checks that nodes configured like this one could connect and authenticate to each other, and would be authorized.

use anyhow::{Context, Result, ensure};
use chronik_config::{ClientAuth, ListenerSecurity, NodeConfig, SaslConfig, Severity};
use chronik_net::kerberos::OwnTickets;
use chronik_net::own_token::OwnToken;
use chronik_net::stores::Stores;
use chronik_security::sasl::{Client, JaasEntry, Mechanism};
use chronik_security::tls::{MappingRules, Store};

use super::kerberos;
use super::report::Report;

const ANONYMOUS: &str = "ANONYMOUS";

/// Checks a listener that the node connects to.
pub(super) fn check(report: &mut Report<'_>, node: &NodeConfig, stores: Option<&Stores>) {
    let security = report.security;
    let is_quorum_listener = *report.name == node.listeners.controller_names[0];
    let listens = !is_quorum_listener || node.is_controller;
    let key = if is_quorum_listener {
        "sasl.mechanism.controller.protocol"
    } else {
        "sasl.mechanism.inter.broker.protocol"
    };
    if security.protocol.has_sasl()
        && let Err(error) = check_login(&security.sasl, listens)
    {
        let text = format!(
            "this node cannot log in to others ({key} and the listener's sasl.jaas.config): {error:#}"
        );
        report.add(Severity::Risk, text);
    }
    let is_between_controllers = is_quorum_listener && node.is_controller && !node.is_only_controller();
    if is_between_controllers
        && security.protocol.has_sasl()
        && security.sasl.own_mechanism.starts_with("SCRAM")
    {
        let text = format!(
            "controllers cannot log in to each other with SCRAM, whose users they know only once they have elected \
             a leader: set {key} to PLAIN, OAUTHBEARER or GSSAPI, or use client certificates"
        );
        report.add(Severity::Error, text);
    }
    let mut advertised = node.listeners.advertised_broker.iter().chain(&node.listeners.advertised_controller);
    if let Some(own) = advertised.find(|own| own.listener == *report.name && OwnTickets::is_needed(security))
    {
        kerberos::check_host(report, own);
    }
    if listens
        && let Some(own) = stores
        && let Err(error) = own.accepts(own, &security.tls)
    {
        report.add(Severity::Risk, format!("nodes with this trust store would refuse this node: {error:#}"));
    }
    check_rights(report, node, stores, is_quorum_listener);
}

fn check_login(sasl: &SaslConfig, listens: bool) -> Result<()> {
    let name = &sasl.own_mechanism;
    let mechanism = Mechanism::from_name(name).with_context(|| format!("{name} is not supported"))?;
    ensure!(!listens || sasl.mechanisms.contains(name), "{name} is not in sasl.enabled.mechanisms");
    let entry = JaasEntry::own(sasl)?;
    if mechanism == Mechanism::Gssapi {
        return OwnTickets::check(sasl).map(drop);
    }
    if mechanism != Mechanism::OauthBearer {
        Client::new(mechanism, &entry, None, 0)?;
    }
    if listens
        && mechanism == Mechanism::Plain
        && let Some(user) = entry.option("username")
    {
        let is_known =
            entry.users().any(|(name, password)| name == user && Some(password) == entry.option("password"));
        ensure!(is_known, "there is no user_{user} with the node's own password");
    }
    Ok(())
}

fn check_rights(
    report: &mut Report<'_>,
    node: &NodeConfig,
    stores: Option<&Stores>,
    is_quorum_listener: bool,
) {
    let Some((rules, user)) = node.authorizer.as_ref().zip(own_user(report.security, stores)) else { return };
    let is_super =
        |user: &str| rules.super_users.iter().any(|known| known.strip_prefix("User:") == Some(user));
    let quorum = &node.quorum;
    if is_super(&user) || node.is_only_controller() {
        return;
    }
    let fact = format!("this node is User:{user} to other nodes, which is not in super.users");
    let remedy = if user == ANONYMOUS {
        "give the listener a login or client certificates and add that user, or add User:ANONYMOUS if only nodes can reach it"
    } else {
        "add it on all nodes"
    };
    if is_quorum_listener && node.is_controller {
        // If each node has its own certificate or user, its `super.users` may list only the other nodes, so this is not
        // always an error.
        let sasl = &report.security.sasl;
        let is_plain =
            report.security.protocol.has_sasl() && sasl.mechanisms == [Mechanism::Plain.name().into()];
        let no_peer_is_super = user == ANONYMOUS
            || rules.super_users.is_empty()
            || is_plain
                && JaasEntry::own(sasl).is_ok_and(|entry| !entry.users().any(|(name, _)| is_super(name)));
        let severity =
            if no_peer_is_super && quorum.voters.len() > 1 { Severity::Error } else { Severity::Risk };
        let effect = "Controllers know no ACLs until they have elected a leader, so they cannot elect one";
        report.add(severity, format!("{fact}. {effect}: {remedy}"));
    } else if !rules.allow_if_no_acl {
        report.add(
            Severity::Warning,
            format!("{fact}. Unless ACLs allow it ClusterAction on the cluster, they refuse it: {remedy}"),
        );
    }
}

/// Returns the principal name under which this node authenticates to other nodes, or `None` if the settings do not
/// determine it, as when an identity provider decides it.
fn own_user(security: &ListenerSecurity, stores: Option<&Stores>) -> Option<String> {
    if OwnTickets::is_needed(security) {
        return kerberos::own_user(&security.sasl);
    }
    if security.protocol.has_sasl() {
        let entry = JaasEntry::own(&security.sasl).ok()?;
        if OwnToken::is_needed(security) {
            let subject = entry.option("unsecuredLoginStringClaim_sub")?;
            return Some(format!("{}{subject}", security.sasl.bearer.user_prefix));
        }
        return entry.option("username").map(str::to_owned);
    }
    if !security.protocol.has_tls() || security.tls.client_auth == ClientAuth::None {
        return Some(ANONYMOUS.to_owned());
    }
    let name = stores?.own.as_ref().and_then(Store::certificate)?.name();
    MappingRules::parse(&security.tls.mapping_rules).ok()?.apply(&name)
}
