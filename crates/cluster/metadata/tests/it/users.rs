//! Users' credentials, groups and delegation tokens, as scripts.

use crate::support::*;
use chronik_config::stored::GroupsClaim;
use chronik_metadata::acl::Acl;
use chronik_metadata::cluster::*;
use chronik_metadata::records::{DelegationTokenRecord, FeatureRangeRecord, UserScramCredentialRecord};
use chronik_types::Millis;
use chronik_types::acl::{Operation, PatternType, Permission, ResourceType};
use expect_test::expect;

fn credential(user: &str, mechanism: i8, iterations: i32) -> UserScramCredentialRecord {
    UserScramCredentialRecord { name: name(user), mechanism, iterations, ..Default::default() }
}

#[test]
fn each_user_is_handled_separately_and_named_once() {
    let mut cluster = Cluster::of(1);
    let upsertions = vec![
        credential("alice", 1, 4096),
        credential("bob", 1, 4096),
        credential("bob", 2, 4096),
        credential("few", 1, 4095),
        credential("many", 1, 16385),
        credential("odd", 3, 4096),
        credential("", 1, 4096),
    ];
    cluster.ask(AlterScramCredentials { upsertions, deletions: Vec::new() });
    let deletions = vec![(name("alice"), 1), (name("nobody"), 1)];
    cluster.ask(AlterScramCredentials { upsertions: Vec::new(), deletions });
    expect![[r#"
        11 USER_SCRAM_CREDENTIAL_RECORD v0 name: "alice", mechanism: 1, salt: b"", stored_key: b"", server_key: b"", iterations: 4096, account: 12
        -> [("", Err(CommandError { code: UNACCEPTABLE_CREDENTIAL, message: Some("The user has no name.") })), ("alice", Ok(())), ("bob", Err(CommandError { code: DUPLICATE_RESOURCE, message: Some("The request names this user twice. Send one request for each credential.") })), ("few", Err(CommandError { code: UNACCEPTABLE_CREDENTIAL, message: Some("Use 4096 to 16384 iterations.") })), ("many", Err(CommandError { code: UNACCEPTABLE_CREDENTIAL, message: Some("Use 4096 to 16384 iterations.") })), ("odd", Err(CommandError { code: UNSUPPORTED_SASL_MECHANISM, message: Some("Use SCRAM-SHA-256 or SCRAM-SHA-512.") }))]
        12 REMOVE_USER_SCRAM_CREDENTIAL_RECORD v0 name: "alice", mechanism: 1
        -> [("alice", Ok(())), ("nobody", Err(CommandError { code: RESOURCE_NOT_FOUND, message: Some("Cannot delete a user credential that does not exist. Check the name and the mechanism.") }))]
    "#]].assert_eq(&cluster.transcript);
}

#[test]
fn a_user_who_is_deleted_loses_her_tokens_and_her_account() {
    let mut cluster = Cluster::of(1);
    let set = |cluster: &mut Cluster, mechanism| {
        let upsertions = vec![credential("alice", mechanism, 4096)];
        cluster.ask(AlterScramCredentials { upsertions, deletions: Vec::new() });
    };
    let delete = |cluster: &mut Cluster, mechanism| {
        cluster.ask(AlterScramCredentials {
            upsertions: Vec::new(),
            deletions: vec![(name("alice"), mechanism)],
        });
    };
    let create = |cluster: &mut Cluster, owner: &str, account| {
        let owner = name(owner);
        let requester = owner.clone();
        let token_id = owner.clone();
        let token = DelegationTokenRecord { owner, requester, token_id, ..Default::default() };
        cluster.ask(CreateToken { token, lifetime_ms: 1000, renewal_ms: 1000, account }).is_ok()
    };
    set(&mut cluster, 1);
    let account = cluster.state().scram_account("alice").unwrap();
    assert!(create(&mut cluster, "User:alice", Some(account)) && create(&mut cluster, "User:bob", None));
    // Neither a new password nor the deletion of one of two credentials ends anything.
    set(&mut cluster, 1);
    set(&mut cluster, 2);
    delete(&mut cluster, 1);
    delete(&mut cluster, 1);
    assert!(cluster.state().has_scram_account("alice", account) && cluster.state().tokens().len() == 2);
    delete(&mut cluster, 2);
    assert_eq!(cluster.state().tokens().map(|token| &*token.owner).collect::<Vec<_>>(), ["User:bob"]);
    set(&mut cluster, 2);
    assert!(!cluster.state().has_scram_account("alice", account));
    assert!(!create(&mut cluster, "User:alice", Some(account)));
}

#[test]
fn tokens_end_when_they_must() {
    let mut cluster = Cluster::of(1);
    let token = |id: &str| DelegationTokenRecord {
        owner: name("User:alice"),
        requester: name("User:alice"),
        renewers: vec![name("User:bob")],
        token_id: name(id),
        ..Default::default()
    };
    let _ =
        cluster.ask(CreateToken { token: token("one"), lifetime_ms: 1000, renewal_ms: 100, account: None });
    let _ =
        cluster.ask(CreateToken { token: token("short"), lifetime_ms: -5, renewal_ms: 100, account: None });
    for (id, by, ends_in_ms) in [
        ("one", "User:bob", Some(500)),
        ("one", "User:alice", Some(5000)),
        ("one", "User:carol", None),
        ("short", "User:alice", Some(500)),
        ("none", "User:alice", None),
        ("one", "User:alice", None),
    ] {
        let _ = cluster.ask(AlterToken { id: name(id), by: name(by), ends_in_ms });
    }
    let _ =
        cluster.ask(CreateToken { token: token("removed"), lifetime_ms: -5, renewal_ms: 100, account: None });
    let _ = cluster.ask(AlterToken { id: name("removed"), by: name("User:alice"), ends_in_ms: None });
    cluster.ask(RemoveExpiredTokens);
    cluster.ask(RemoveExpiredTokens);
    expect![[r#"
        11 DELEGATION_TOKEN_RECORD v0 owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: 1001, expiration_timestamp: 101, token_id: "one"
        -> Ok(DelegationTokenRecord { owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: 1001, expiration_timestamp: 101, token_id: "one", unknown: Tags([]) })
        12 DELEGATION_TOKEN_RECORD v0 owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: -4, expiration_timestamp: -4, token_id: "short"
        -> Ok(DelegationTokenRecord { owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: -4, expiration_timestamp: -4, token_id: "short", unknown: Tags([]) })
        13 DELEGATION_TOKEN_RECORD v0 owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: 1001, expiration_timestamp: 501, token_id: "one"
        -> Ok(501)
        14 DELEGATION_TOKEN_RECORD v0 owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: 1001, expiration_timestamp: 1001, token_id: "one"
        -> Ok(1001)
        -> Err(CommandError { code: DELEGATION_TOKEN_OWNER_MISMATCH, message: None })
        -> Err(CommandError { code: DELEGATION_TOKEN_EXPIRED, message: None })
        -> Err(CommandError { code: DELEGATION_TOKEN_NOT_FOUND, message: None })
        15 REMOVE_DELEGATION_TOKEN_RECORD v0 token_id: "one"
        -> Ok(1)
        16 DELEGATION_TOKEN_RECORD v0 owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: -4, expiration_timestamp: -4, token_id: "removed"
        -> Ok(DelegationTokenRecord { owner: "User:alice", requester: "User:alice", renewers: ["User:bob"], issue_timestamp: 1, max_timestamp: -4, expiration_timestamp: -4, token_id: "removed", unknown: Tags([]) })
        17 REMOVE_DELEGATION_TOKEN_RECORD v0 token_id: "removed"
        -> Ok(1)
        18 REMOVE_DELEGATION_TOKEN_RECORD v0 token_id: "short"
        -> 1
        -> 0
    "#]].assert_eq(&cluster.transcript);
}

#[test]
fn the_stored_groups_are_those_of_the_newest_token() {
    let mut cluster = Cluster::of(1);
    let mut after = |change| {
        cluster.ask(AlterStoredState::UserGroups { user: name("CN=a,O=b"), change }).unwrap();
        let claim = cluster.state().groups_of("CN=a,O=b").unwrap().claim.clone().unwrap();
        Vec::from_iter(claim.names).concat()
    };
    let token = |ms, group: &str| {
        GroupsChange::Claim(GroupsClaim { issued: Millis(ms), names: [group.to_owned()].into() })
    };
    assert_eq!(after(token(10, "R&D")), "R&D");
    assert_eq!(after(token(20, "sales")), "sales");
    assert_eq!(after(token(10, "R&D")), "sales");
    assert_eq!(after(token(22, "sales")), "sales");
    assert_eq!(after(token(21, "R&D")), "sales");
    assert_eq!(after(GroupsChange::Leave("sales".to_owned())), "");
    assert_eq!(after(token(20, "sales")), "");
}

#[test]
fn kafka_brokers_and_the_deny_of_a_group_exclude_each_other() {
    let add = |cluster: &mut Cluster, principal, permission| {
        let acl = Acl {
            resource: ResourceType::Topic,
            pattern: PatternType::Literal,
            name: name("salaries"),
            principal: name(principal),
            host: name("*"),
            operation: Operation::Read,
            permission,
        };
        let seed = Seed(cluster.state().acls().len() as u128);
        cluster.ask(CreateAcls { acls: vec![Ok(acl)], seed }).remove(0).map_err(|error| format!("{error:?}"))
    };
    let restart = |cluster: &mut Cluster, run, max_supported_version| {
        let incarnation = uuid::Uuid::from_u128(run);
        let mut command = RegisterBroker { incarnation, session_is_valid: false, ..registration(1) };
        let name = name(CHRONIK_FEATURE.name);
        command.features.retain(|feature| feature.name != name);
        command.features.push(FeatureRangeRecord { name, max_supported_version, ..Default::default() });
        cluster.ask(command).map_err(|error| format!("{error:?}"))
    };
    let cluster = &mut Cluster::of(1);
    add(cluster, "Group:staff", Permission::Allow).unwrap();
    restart(cluster, 10, 0).unwrap();
    assert!(add(cluster, "Group:interns", Permission::Deny).unwrap_err().contains("Node 1 runs Kafka"));
    restart(cluster, 11, 1).unwrap();
    assert!(add(cluster, "Group:*", Permission::Deny).unwrap_err().contains("User:*"));
    add(cluster, "Group:interns", Permission::Deny).unwrap();
    assert!(restart(cluster, 12, 0).unwrap_err().contains("DENY Group:interns"));
}
