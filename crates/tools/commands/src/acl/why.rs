//! `chronik acl why`: shows the authorizer's decision for an operation, and the ACL behind it.
//!
//! The ACLs are fetched from any Kafka-compatible cluster and evaluated locally, the way a broker does. `super.users`
//! and `allow.everyone.if.no.acl.found` are read from a broker; Apache Kafka does not return them.

use std::net::IpAddr;

use anyhow::{Result, bail};
use chronik_admin::authorizer::{rules, state_of};
use chronik_admin::text::acl::{Resource, User, command, operation, resource, word};
use chronik_admin::users::{self, Memberships};
use chronik_admin::{Client, Error};
use chronik_config::AuthorizerConfig;
use chronik_config::stored::{GroupsClaim, Stored, UserGroups};
use chronik_metadata::acl::{Acl, WILDCARD};
use chronik_metadata::cluster::{ClusterState, ResourceKind};
use chronik_metadata::records::{Change, ConfigRecord};
use chronik_security::Principal;
use chronik_security::acl::{Action, Reason, Requester, authorize};
use chronik_types::acl::{Operation, PatternType, Permission};
use chronik_types::{Millis, Network, SortedSet};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::output::print::printable;

#[derive(clap::Args)]
pub struct Arguments {
    /// The user: a name such as alice, or a full principal such as User:CN=alice
    user: User,
    /// The operation: read, write, describe, ...
    #[arg(value_parser = operation)]
    operation: Operation,
    /// The resource: topic:orders, group:billing, transactional-id:x, cluster
    resource: Resource,
    /// The client's address; it only matters for ACLs that name addresses
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    from: IpAddr,
    /// A group that the user's OAUTHBEARER token names; repeat it for more. Declared groups always count
    #[arg(long, value_name = "GROUP")]
    token_group: Vec<String>,
}

/// Runs `chronik acl why`.
///
/// # Errors
/// The cluster has no authorizer, or the client is not authorized to describe ACLs.
pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let Resource { kind, pattern, name } = &arguments.resource;
    if *pattern == PatternType::Prefixed || name == WILDCARD {
        bail!("name a single resource, without a wildcard or a prefix");
    }
    let mut client = connect.client();
    let mut acls = client.acls()?;
    let rules = rules(&mut client);
    let Memberships { declared, denied_only, of_token } = groups_of(&mut client, &arguments.user)?;
    let of_token = if arguments.token_group.is_empty() { &of_token } else { &arguments.token_group };
    let principal = member(&arguments.user.0, &[declared.as_slice(), of_token.as_slice()].concat());
    let former = UserGroups { denied_only: denied_only.into_iter().collect(), ..Default::default() };
    let state_of = |acls: &[Acl]| state_with(acls, &principal.name, &former);
    let requester = Requester { principal: &principal, address: arguments.from };
    let action = Action { operation: arguments.operation, resource: *kind, name };
    let verdict = authorize(&rules, &state_of(&acls), requester, action);
    let others = reversing_groups(&rules, &state_of(&acls), requester, action);
    let wanted = Acl {
        resource: *kind,
        pattern: *pattern,
        name: name.as_str().into(),
        principal: arguments.user.0.as_str().into(),
        host: WILDCARD.into(),
        operation: arguments.operation,
        permission: Permission::Allow,
    };
    // Deleting one deny ACL may not be enough: another may also deny the operation, or no ACL may allow it.
    let mut changes = Vec::new();
    let mut then = verdict.clone();
    while !then.is_allowed {
        let Reason::Entry(denying) = &then.because else {
            changes.push(command("add", &wanted));
            break;
        };
        changes.push(command("delete", denying));
        let before = acls.len();
        acls.retain(|acl| *acl != **denying);
        if acls.len() == before {
            break;
        }
        then = authorize(&rules, &state_of(&acls), requester, action);
    }
    let change = (!changes.is_empty()).then(|| changes.join(" && "));
    let because = verdict.because.to_string();
    let group = if let Reason::Entry(acl) = &verdict.because { acl.user_group() } else { None };
    printer.document(
        &json!({ "allowed": verdict.is_allowed, "because": because, "group": group, "toAllow": change }),
    )?;
    let may = if verdict.is_allowed { "may" } else { "may not" };
    let what = format!("{} {}", word(arguments.operation.word()), resource(&wanted));
    printer.line(format!("{} {may} {what}: {}", arguments.user.0, verdict.because))?;
    if let Some(group) = group
        && &*principal.kind == "User"
    {
        let how = if declared.iter().any(|own| own == group) {
            "a declared member of"
        } else if former.denied_only.contains(group) {
            "a deleted member of"
        } else {
            "named by its token as a member of"
        };
        printer.line(printable(&format!("{} is {how} the group {group}", principal.name)))?;
    }
    if !others.is_empty() {
        let may = if verdict.is_allowed { "may not" } else { "may" };
        printer.line(printable(&format!("a member of {} {may}; try --token-group", others.join(" or "))))?;
    }
    match change {
        Some(change) => printer.line(format!("to allow it: {change}")),
        None => Ok(()),
    }
}

/// Returns the groups that the cluster knows a user to be in.
pub(super) fn groups_of(client: &mut Client, user: &User) -> Result<Memberships, Error> {
    let Some(name) = user.0.strip_prefix("User:") else { return Ok(Memberships::default()) };
    Ok(users::groups(client)?.remove(name).unwrap_or_default())
}

fn state_with(acls: &[Acl], user: &str, groups: &UserGroups) -> ClusterState {
    let mut state = state_of(acls);
    state.apply(&Change::new(ConfigRecord {
        resource_type: ResourceKind::Broker.code(),
        name: UserGroups::key(user).into(),
        value: Some(groups.encode().into()),
        ..Default::default()
    }));
    state
}

fn member(principal: &str, groups: &[String]) -> Principal {
    let claim = GroupsClaim { issued: Millis(0), names: groups.iter().cloned().collect() };
    Principal { claim: Some(claim), ..Principal::parse(principal) }
}

/// Returns the groups that would reverse the decision if the user's token named them too.
fn reversing_groups(
    rules: &AuthorizerConfig,
    state: &ClusterState,
    requester: Requester<'_>,
    action: Action<'_>,
) -> Vec<String> {
    let is_allowed = |principal: &Principal| {
        authorize(rules, state, Requester { principal, address: requester.address }, action).is_allowed
    };
    let reverses = |group: &String| {
        let mut member = requester.principal.clone();
        if let Some(claim) = &mut member.claim {
            claim.names.insert(group.clone());
        }
        is_allowed(&member) != is_allowed(requester.principal)
    };
    let groups: SortedSet<_> =
        state.acls_of(action.resource, action.name).filter_map(|acl| acl.user_group()).collect();
    groups.into_iter().map(str::to_owned).filter(reverses).collect()
}

/// Returns the ACL in `all`, if any, that denies the operation that `acl` allows. `groups` are the groups of `acl`'s
/// user.
pub(super) fn denied_by(all: &[Acl], acl: &Acl, groups: &[String]) -> Option<Acl> {
    let address = acl.host.parse().map_or(IpAddr::from([0; 4]), Network::address);
    let requester = Requester { principal: &member(&acl.principal, groups), address };
    let action = Action { operation: acl.operation, resource: acl.resource, name: &acl.name };
    let verdict = authorize(&AuthorizerConfig::default(), &state_of(all), requester, action);
    let Reason::Entry(deciding) = verdict.because else { return None };
    (!verdict.is_allowed).then(|| Acl::clone(&deciding))
}
