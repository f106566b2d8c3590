//! Groups that change their protocol while they are in use.

use chronik_config::MigrationPolicy;
use chronik_types::ErrorCode;

use super::consumer::{Consumer, converge, world};
use super::*;

fn owned(partitions: &[i32]) -> Vec<(Name, Vec<PartitionIndex>)> {
    vec![("a".into(), partitions.iter().copied().map(PartitionIndex).collect())]
}

fn subscription(partitions: &[i32]) -> Bytes {
    subscription::write(&subscription::Subscription {
        version: 3,
        topics: vec!["a".into()],
        owned: owned(partitions),
        rack: None,
    })
}

fn request(member: &Name, partitions: &[i32]) -> GroupRequest {
    let mut request = join("g", member, 1);
    request.body.protocols = vec![protocol("cooperative-sticky", subscription(partitions))];
    GroupRequest::JoinGroup(request)
}

fn joined(reply: GroupReply) -> JoinGroupResponse {
    match reply {
        GroupReply::JoinGroup(joined) => joined,
        other => panic!("{other:?}"),
    }
}

fn synced(world: &mut World, generation: i32, id: &Name, given: &[i32]) -> SyncGroupResponse {
    let assignment = subscription::write_assignment(3, &owned(given));
    let request = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: generation,
        member_id: id.clone(),
        group_instance_id: None,
        protocol_type: Some("consumer".into()),
        protocol_name: Some("cooperative-sticky".into()),
        assignments: if given.is_empty() { Vec::new() } else { vec![assigned(id, assignment)] },
    };
    match world.ask(GroupRequest::SyncGroup(request)) {
        GroupReply::SyncGroup(synced) => synced,
        other => panic!("{other:?}"),
    }
}

fn beat(world: &mut World, generation: i32, id: &Name) -> ErrorCode {
    let request = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: generation,
        member_id: id.clone(),
        group_instance_id: None,
    };
    match world.ask(GroupRequest::Heartbeat(request)) {
        GroupReply::Heartbeat(error) => error,
        other => panic!("{other:?}"),
    }
}

/// A classic group with one member, which owns all of "a".
fn classic() -> (World, Name) {
    let mut world = world();
    let id = joined(world.ask(request(&"".into(), &[]))).member_id;
    let token = world.start(request(&id, &[]));
    world.pass(3000);
    assert_eq!(joined(world.answer(token)).generation_id, 1);
    assert_eq!(synced(&mut world, 1, &id, &[0, 1, 2, 3]).error_code, ErrorCode::None);
    (world, id)
}

#[test]
fn a_classic_group_becomes_a_consumer_group_and_back() {
    let (mut world, id) = classic();
    let mut two = Consumer::new("two", &["a"]);
    two.beat(&mut world).unwrap();
    assert_eq!(two.count(), 0, "the classic member has everything");
    world.fail_over();
    assert_eq!(beat(&mut world, 1, &id), ErrorCode::RebalanceInProgress);
    let reply = joined(world.ask(request(&id, &[0, 1, 2, 3])));
    assert_eq!((reply.error_code, reply.generation_id, &*reply.leader), (ErrorCode::None, 1, ""));
    let mine = synced(&mut world, 1, &id, &[]);
    let kept = subscription::read_assignment(&mine.assignment).unwrap();
    assert_eq!(kept[0].1.len(), 2, "it is to give two up");
    let indexes: Vec<i32> = kept[0].1.iter().map(|partition| partition.0).collect();
    assert_eq!(beat(&mut world, 1, &id), ErrorCode::RebalanceInProgress);
    let reply = joined(world.ask(request(&id, &indexes)));
    assert_eq!(reply.generation_id, 2);
    assert_eq!(synced(&mut world, 2, &id, &[]).error_code, ErrorCode::None);
    assert_eq!(beat(&mut world, 2, &id), ErrorCode::None);
    two.beat(&mut world).unwrap();
    assert_eq!(two.count(), 2);

    two.leave(&mut world, -1).unwrap();
    let GroupReply::DescribeGroup(Ok(group)) = world.ask(DescribeGroup("g".into()).into()) else { panic!() };
    assert_eq!((&*group.group_state, group.members.len()), ("PreparingRebalance", 1));
    assert!(!group.members[0].member_assignment.is_empty(), "it goes on with what it has until it joins");
    assert_eq!(beat(&mut world, 2, &id), ErrorCode::RebalanceInProgress, "its generation goes on");
    let again = joined(world.ask(request(&id, &indexes)));
    assert_eq!((again.error_code, again.generation_id, &again.leader), (ErrorCode::None, 3, &id));
    world.fail_over();
}

#[test]
fn a_joining_classic_member_needs_a_protocol_that_all_others_have() {
    let mut world = world();
    Consumer::new("new", &["a"]).beat(&mut world).unwrap();
    let mut join_with = |id: &str, names: [&str; 2]| {
        let mut request = join("g", id, 1);
        request.body.protocols = names.map(|name| protocol(name, subscription(&[]))).into();
        joined(world.ask(GroupRequest::JoinGroup(request))).error_code
    };
    assert_eq!(join_with("one", ["x", "y"]), ErrorCode::None);
    assert_eq!(join_with("two", ["y", "z"]), ErrorCode::None);
    assert_eq!(join_with("three", ["x", "z"]), ErrorCode::InconsistentGroupProtocol);
}

#[test]
fn a_policy_may_forbid_it() {
    let (mut world, _) = classic();
    let options = GroupConfig { migration_policy: MigrationPolicy::Downgrade, ..GroupConfig::default() };
    world.options = Arc::new(options);
    world.fail_over();
    let mut two = Consumer::new("two", &["a"]);
    assert_eq!(two.beat(&mut world), Err(ErrorCode::GroupIdNotFound));
}

#[test]
fn waiting_members_join_again_when_the_group_changes_its_protocol() {
    let mut world = world();
    let id = joined(world.ask(request(&"".into(), &[]))).member_id;
    let token = world.start(request(&id, &[]));
    Consumer::new("two", &["a"]).beat(&mut world).unwrap();
    assert_eq!(joined(world.answer(token)).error_code, ErrorCode::RebalanceInProgress);
    let reply = joined(world.ask(request(&id, &[])));
    assert_eq!((reply.error_code, reply.generation_id), (ErrorCode::None, 2));
}

#[test]
fn a_classic_member_has_no_step_to_take_before_there_is_a_target() {
    let mut world = world();
    let mut two = Consumer::new("two", &["a"]);
    two.beat(&mut world).unwrap();
    let id = joined(world.ask(request(&"".into(), &[]))).member_id;
    let reply = joined(world.ask(request(&id, &[])));
    assert_eq!(
        (reply.error_code, reply.generation_id),
        (ErrorCode::None, 2),
        "the last target was made just now"
    );
    assert_eq!(synced(&mut world, 2, &id, &[]).error_code, ErrorCode::None);
    assert_eq!(beat(&mut world, 2, &id), ErrorCode::None);
    world.pass(1000);
    two.beat(&mut world).unwrap();
    assert_eq!(synced(&mut world, 2, &id, &[]).error_code, ErrorCode::RebalanceInProgress);
    assert_eq!(beat(&mut world, 2, &id), ErrorCode::RebalanceInProgress);
    assert_eq!(joined(world.ask(request(&id, &[]))).generation_id, 3);
}

#[test]
fn a_subscription_that_cannot_be_read_gets_an_id_and_no_further() {
    let mut world = world();
    Consumer::new("two", &["a"]).beat(&mut world).unwrap();
    let mut unreadable = join("g", "", 1);
    // As kafka-go sends it: version 1, with the fields of version 0.
    let subscription = Bytes::from_static(b"\0\x01\0\0\0\x01\0\x01a\xff\xff\xff\xff");
    unreadable.body.protocols = vec![protocol("range", subscription)];
    let reply = joined(world.ask(GroupRequest::JoinGroup(unreadable.clone())));
    assert_eq!(reply.error_code, ErrorCode::MemberIdRequired);
    unreadable.body.member_id = reply.member_id;
    let refused = joined(world.ask(GroupRequest::JoinGroup(unreadable)));
    assert_eq!((refused.error_code, &*refused.member_id), (ErrorCode::InconsistentGroupProtocol, ""));
}

#[test]
fn a_classic_member_may_leave_a_consumer_group() {
    let (mut world, id) = classic();
    let mut two = Consumer::new("two", &["a"]);
    two.beat(&mut world).unwrap();
    let members = vec![MemberIdentity { member_id: id.clone(), group_instance_id: None, reason: None }];
    let left = world.ask(GroupRequest::LeaveGroup(LeaveGroupRequest {
        group_id: "g".into(),
        members,
        ..Default::default()
    }));
    let GroupReply::LeaveGroup(left) = left else { panic!() };
    assert_eq!(left.members[0].error_code, ErrorCode::None);
    converge(&mut world, std::slice::from_mut(&mut two));
    assert_eq!(two.count(), 4);
    assert_eq!(beat(&mut world, 1, &id), ErrorCode::UnknownMemberId);
}

#[test]
fn a_static_member_that_changes_its_protocol_takes_its_own_place() {
    let (mut world, id) = classic();
    // Another member makes it a consumer group. Then a static member joins it with the classic protocol.
    Consumer::new("two", &["a"]).beat(&mut world).unwrap();
    let mut request = join("g", &Name::from(""), 3);
    request.body.protocols = vec![protocol("cooperative-sticky", subscription(&[]))];
    request.body.group_instance_id = Some("i".into());
    let before = joined(world.ask(GroupRequest::JoinGroup(request)));
    assert_eq!(before.error_code, ErrorCode::None);
    let mut after = Consumer { instance: Some("i".into()), ..Consumer::new("three", &["a"]) };
    assert!(after.beat(&mut world).is_ok(), "a rolling upgrade");
    assert_eq!(beat(&mut world, before.generation_id, &before.member_id), ErrorCode::UnknownMemberId);
    assert_ne!(beat(&mut world, 1, &id), ErrorCode::UnknownMemberId);
}

#[test]
fn a_static_classic_member_that_restarts_takes_its_step_towards_the_target() {
    let mut world = world();
    let restart = |world: &mut World, asked| {
        let mut request = join("g", &Name::from(""), asked);
        request.body.protocols = vec![protocol("cooperative-sticky", subscription(&[]))];
        request.body.group_instance_id = Some("i".into());
        world.start(GroupRequest::JoinGroup(request))
    };
    let token = restart(&mut world, 1);
    world.pass(3000);
    let first = joined(world.answer(token));
    synced(&mut world, first.generation_id, &first.member_id, &[0, 1, 2, 3]);
    let mut two = Consumer::new("two", &["a"]);
    two.beat(&mut world).unwrap();
    // The static member restarts without having seen the rebalance, so it owns no partitions.
    let token = restart(&mut world, 2);
    let again = joined(world.answer(token));
    let mine = synced(&mut world, again.generation_id, &again.member_id, &[]);
    assert_eq!(subscription::read_assignment(&mine.assignment).unwrap()[0].1.len(), 2);
    two.beat(&mut world).unwrap();
    assert_eq!(two.count(), 2);
}

#[test]
fn a_static_member_that_returns_to_the_classic_protocol_causes_no_rebalance() {
    let mut world = world();
    let mut one = Consumer { instance: Some("i".into()), ..Consumer::new("one", &["a"]) };
    converge(&mut world, std::slice::from_mut(&mut one));
    one.leave(&mut world, -2).unwrap();
    let mut back = join("g", &Name::from(""), 3);
    back.body.protocols = vec![protocol("cooperative-sticky", subscription(&[]))];
    back.body.group_instance_id = Some("i".into());
    let back = joined(world.ask(GroupRequest::JoinGroup(back)));
    assert_eq!((back.error_code, back.generation_id), (ErrorCode::None, 2));
    assert_eq!(beat(&mut world, back.generation_id, &back.member_id), ErrorCode::None);
    let mine = synced(&mut world, back.generation_id, &back.member_id, &[]);
    assert_eq!(subscription::read_assignment(&mine.assignment).unwrap()[0].1.len(), 4);
    world.fail_over();
}

#[test]
fn a_static_classic_member_has_no_id_of_its_own() {
    let (mut world, _) = classic();
    Consumer::new("two", &["a"]).beat(&mut world).unwrap();
    let mut request = join("g", &Name::from("mine"), 3);
    request.body.protocols = vec![protocol("cooperative-sticky", subscription(&[]))];
    request.body.group_instance_id = Some("i".into());
    assert_eq!(joined(world.ask(GroupRequest::JoinGroup(request))).error_code, ErrorCode::UnknownMemberId);
}

#[test]
fn a_group_with_assignment_user_data_stays_classic() {
    let (mut world, id) = classic();
    let assign = |world: &mut World, reply: &[u8]| {
        let rejoined = joined(world.ask(request(&id, &[])));
        let mut assignment = subscription::write_assignment(3, &owned(&[0])).to_vec();
        assignment.truncate(assignment.len() - 4);
        assignment.extend((reply.len() as i32).to_be_bytes());
        assignment.extend(reply);
        let mut request = sync("g", rejoined.generation_id, &id, &[]);
        request.protocol_name = None;
        request.assignments = vec![assigned(&id, assignment.into())];
        world.ask(GroupRequest::SyncGroup(request));
    };
    let mut two = Consumer::new("two", &["a"]);
    assign(&mut world, b"more");
    assert_eq!(two.beat(&mut world), Err(ErrorCode::GroupIdNotFound));
    assign(&mut world, b"");
    assert!(two.beat(&mut world).is_ok());
}
