//! `chronik acl why`: shows the authorizer's decision for an operation, and the ACL behind it.
//!
//! The ACLs are fetched from any Kafka-compatible cluster and evaluated locally, the way a broker does. `super.users`
//! and `allow.everyone.if.no.acl.found` are read from a broker; Apache Kafka does not return them.

use std::net::IpAddr;

use anyhow::{Result, bail};
use chronik_admin::authorizer::{rules, state_of};
use chronik_admin::text::acl::{Resource, User, command, operation, resource, word};
use chronik_config::AuthorizerConfig;
use chronik_metadata::acl::{Acl, WILDCARD};
use chronik_security::Principal;
use chronik_security::acl::{Action, Reason, Requester, authorize};
use chronik_types::Network;
use chronik_types::acl::{Operation, PatternType, Permission};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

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
}

/// Runs `chronik acl why`.
///
/// # Errors
/// The cluster has no authorizer, or the client is not authorized to describe ACLs.
pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let Resource { kind, pattern, name } = &arguments.resource;
    if *pattern == PatternType::Prefixed || name == WILDCARD {
        bail!("name one resource, in full");
    }
    let mut client = connect.client();
    let mut acls = client.acls()?;
    let rules = rules(&mut client);
    let principal = principal(&arguments.user.0);
    let requester = Requester { principal: &principal, address: arguments.from };
    let action = Action { operation: arguments.operation, resource: *kind, name };
    let verdict = authorize(&rules, &state_of(&acls), requester, action);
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
    printer.document(&json!({ "allowed": verdict.is_allowed, "because": because, "toAllow": change }))?;
    let may = if verdict.is_allowed { "may" } else { "may not" };
    let what = format!("{} {}", word(arguments.operation.word()), resource(&wanted));
    printer.line(format!("{} {may} {what}: {}", arguments.user.0, verdict.because))?;
    match change {
        Some(change) => printer.line(format!("to allow it: {change}")),
        None => Ok(()),
    }
}

fn principal(text: &str) -> Principal {
    let (kind, user) = text.split_once(':').unwrap_or(("User", text));
    Principal { kind: kind.into(), ..Principal::user(user) }
}

/// Returns the ACL in `all` that denies the operation `acl` allows, if any.
pub(super) fn denied_by(all: &[Acl], acl: &Acl) -> Option<Acl> {
    let address = acl.host.parse().map_or(IpAddr::from([0; 4]), Network::address);
    let requester = Requester { principal: &principal(&acl.principal), address };
    let action = Action { operation: acl.operation, resource: acl.resource, name: &acl.name };
    let verdict = authorize(&AuthorizerConfig::default(), &state_of(all), requester, action);
    let Reason::Entry(deciding) = verdict.because else { return None };
    (!verdict.is_allowed).then(|| Acl::clone(&deciding))
}
