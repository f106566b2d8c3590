//! Fuzzes ACL records, each prefixed by a length byte. The index must find the same ACLs for a resource as a full scan,
//! a DENY entry must always win, and nothing may panic.

use std::net::{IpAddr, Ipv4Addr};

use bytes::Bytes;
use chronik_config::AuthorizerConfig;
use chronik_metadata::acl::{Acl, AclFilter, PatternFilter};
use chronik_metadata::cluster::ClusterState;
use chronik_metadata::records::{Change, Record};
use chronik_security::Principal;
use chronik_security::acl::{Action, Requester, authorize, authorize_any};
use chronik_types::acl::{Operation, Permission};

pub(crate) fn run(bytes: &[u8]) {
    let mut state = ClusterState::default();
    let mut rest = bytes;
    while let Some((len, after)) = rest.split_first() {
        let (value, after) = after.split_at(after.len().min(usize::from(*len)));
        rest = after;
        let Ok(change) = Change::decode(&Bytes::copy_from_slice(value)) else { continue };
        // Apply only ACL records: other kinds depend on earlier records.
        if matches!(change.record, Record::AccessControlEntry(_) | Record::RemoveAccessControlEntry(_)) {
            assert_eq!(Change::decode(&change.encode()).ok().as_ref(), Some(&change));
            state.apply(&change);
        }
    }
    let acls: Vec<Acl> = state.acls().filter_map(|record| Acl::from_record(record)).collect();
    for acl in &acls {
        judge(&state, &acls, acl, &acl.name);
        judge(&state, &acls, acl, &format!("{}.more", acl.name));
    }
}

/// Authorizes the principal of `acl` on the resource `name`, and checks the invariants.
fn judge(state: &ClusterState, acls: &[Acl], acl: &Acl, name: &str) {
    let meant = AclFilter {
        resource: Some(acl.resource),
        pattern: PatternFilter::Match,
        name: Some(name.into()),
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };
    let mut wanted: Vec<&Acl> = acls.iter().filter(|acl| meant.matches(acl)).collect();
    let mut found: Vec<&Acl> = state.acls_of(acl.resource, name).map(|acl| &**acl).collect();
    wanted.sort();
    found.sort();
    assert_eq!(found, wanted, "{name}");

    let (kind, user) = acl.principal.split_once(':').unwrap_or(("User", "alice"));
    let principal = Principal { kind: kind.into(), ..Principal::user(user) };
    let address = acl.host.parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let rules = AuthorizerConfig::default();
    let requester = Requester { principal: &principal, address };
    for &operation in Operation::ALL {
        let verdict = authorize(&rules, state, requester, Action { operation, resource: acl.resource, name });
        let denies = |acl: &&Acl| {
            acl.permission == Permission::Deny
                && [Operation::All, operation].contains(&acl.operation)
                && principal.is_named(&acl.principal)
                && &*acl.host == "*"
        };
        assert!(!verdict.is_allowed || !found.iter().any(denies), "{name}: {}", verdict.because);
    }
    authorize_any(&rules, state, requester, acl.operation, acl.resource);
}
