//! What the controller decides at each metadata version. `Cluster::ask` checks every record against the version.

use crate::support::*;
use chronik_metadata::acl::Acl;
use chronik_metadata::cluster::*;
use chronik_metadata::records::{DelegationTokenRecord, UserScramCredentialRecord};
use chronik_types::acl::{Operation, PatternType, Permission, ResourceType};
use chronik_types::{ErrorCode, NodeId};
use uuid::Uuid;

fn register(cluster: &mut Cluster, id: i32) -> Result<(), CommandError> {
    cluster.ask(RegisterController {
        id: NodeId(id),
        incarnation: Uuid::from_u128(5),
        zk_migration_ready: false,
        endpoints: Vec::new(),
        features: features(),
    })
}

fn unregister(cluster: &mut Cluster, id: i32) -> Result<(), CommandError> {
    cluster.ask(UnregisterController { id: NodeId(id), active: NodeId(1) })
}

fn allow_from(cluster: &mut Cluster, host: &str) -> Result<(), CommandError> {
    let acl = Acl {
        resource: ResourceType::Topic,
        pattern: PatternType::Literal,
        name: name("orders"),
        principal: name("User:alice"),
        host: name(host),
        operation: Operation::Read,
        permission: Permission::Allow,
    };
    cluster.ask(CreateAcls { acls: vec![Ok(acl)], seed: Seed(host.len() as u128) }).remove(0)
}

#[test]
fn a_command_is_refused_below_the_version_that_has_its_records() {
    for level in MetadataVersion::MIN.0..=MetadataVersion::LATEST.0 {
        let cluster = &mut Cluster::at(MetadataVersion(level), 1);
        let user = UserScramCredentialRecord {
            name: name("a"),
            mechanism: 1,
            iterations: 4096,
            ..Default::default()
        };
        let users = AlterScramCredentials { upsertions: vec![user], deletions: Vec::new() };
        let token = CreateToken {
            token: DelegationTokenRecord::default(),
            lifetime_ms: 9,
            renewal_ms: 9,
            account: None,
        };
        let outcomes = [
            (7, allow_from(cluster, "10.0.0.1")),
            (11, cluster.ask(users).remove(0).1),
            (14, cluster.ask(token).map(drop)),
            (15, register(cluster, 2)),
            (32, allow_from(cluster, "10.0.0.0/8")),
            (33, unregister(cluster, 2)),
        ];
        for (first, outcome) in outcomes {
            let expected = if level < first { Err(ErrorCode::UnsupportedVersion) } else { Ok(()) };
            assert_eq!(outcome.map_err(|refused| refused.code), expected, "from level {first}, at {level}");
        }
    }
}

#[test]
fn only_a_registered_standby_controller_is_unregistered() {
    let cluster = &mut Cluster::of(1);
    for id in [1, 2] {
        register(cluster, id).unwrap();
    }
    assert_eq!(unregister(cluster, 1).unwrap_err().code, ErrorCode::InvalidRequest);
    unregister(cluster, 2).unwrap();
    assert_eq!(unregister(cluster, 2).unwrap_err().code, ErrorCode::ControllerIdNotRegistered);
    assert_eq!(cluster.state().controllers().map(|known| known.id).collect::<Vec<_>>(), [NodeId(1)]);
}
