//! Users' credentials and delegation tokens, as scripts.

use crate::support::*;
use chronik_metadata::cluster::*;
use chronik_metadata::records::{DelegationTokenRecord, UserScramCredentialRecord};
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
        11 USER_SCRAM_CREDENTIAL_RECORD v0 name: "alice", mechanism: 1, salt: b"", stored_key: b"", server_key: b"", iterations: 4096
        -> [("", Err(CommandError { code: UNACCEPTABLE_CREDENTIAL, message: Some("The user has no name.") })), ("alice", Ok(())), ("bob", Err(CommandError { code: DUPLICATE_RESOURCE, message: Some("The request names this user twice. Send one request for each credential.") })), ("few", Err(CommandError { code: UNACCEPTABLE_CREDENTIAL, message: Some("Use 4096 to 16384 iterations.") })), ("many", Err(CommandError { code: UNACCEPTABLE_CREDENTIAL, message: Some("Use 4096 to 16384 iterations.") })), ("odd", Err(CommandError { code: UNSUPPORTED_SASL_MECHANISM, message: Some("Use SCRAM-SHA-256 or SCRAM-SHA-512.") }))]
        12 REMOVE_USER_SCRAM_CREDENTIAL_RECORD v0 name: "alice", mechanism: 1
        -> [("alice", Ok(())), ("nobody", Err(CommandError { code: RESOURCE_NOT_FOUND, message: Some("Cannot delete a user credential that does not exist. Check the name and the mechanism.") }))]
    "#]].assert_eq(&cluster.transcript);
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
    let _ = cluster.ask(CreateToken { token: token("one"), lifetime_ms: 1000, renewal_ms: 100 });
    let _ = cluster.ask(CreateToken { token: token("short"), lifetime_ms: -5, renewal_ms: 100 });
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
    let _ = cluster.ask(CreateToken { token: token("removed"), lifetime_ms: -5, renewal_ms: 100 });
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
