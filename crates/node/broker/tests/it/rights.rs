//! ACLs and quotas. `clients/run rights` covers every API and compares the results with Kafka.

use std::sync::Arc;

use crate::support::records::{
    batch, create, create_request, fetch, fetch_request, produce, produce_request,
};
use crate::support::{Client, TestEnv, node, options, share_state, shares};
use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{ErrorCode, NodeId, ProducerEpoch, ProducerId, TopicId};
use chronik_wire::Listener;
use chronik_wire::client::{decode_response, encode_request};
use chronik_wire::messages::*;

const CLUSTER: i8 = 4;
const TOPIC: i8 = 2;
pub const ALL: i8 = 2;
const READ: i8 = 3;
pub const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];
pub const OTHER: [u8; 4] = [10, 0, 0, 2];

/// Creates an ACL that allows `operation` on `resource` for all users from `host`.
pub fn allow(client: &mut Client, host: &str, resource: (i8, &str), operation: i8) {
    assert_eq!(try_allow(client, host, resource, operation), ErrorCode::None);
}

fn try_allow(client: &mut Client, host: &str, (kind, name): (i8, &str), operation: i8) -> ErrorCode {
    let creation = create_acls_request::AclCreation {
        resource_type: kind,
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: "User:*".into(),
        host: host.into(),
        operation,
        permission_type: 3,
    };
    let created = client.call(3, &CreateAclsRequest { creations: vec![creation] });
    created.results[0].error_code
}

/// Starts a node with the topic `t`. Only 127.0.0.1 has ACLs, which allow everything on the cluster and on all topics.
fn guarded() -> (Arc<Node>, Client) {
    let node = node(&MemoryDisk::new(1), &AUTHORIZER);
    let mut admin = Client::new(&node, Listener::Broker);
    allow(&mut admin, "127.0.0.1", (CLUSTER, "kafka-cluster"), ALL);
    allow(&mut admin, "127.0.0.1", (TOPIC, "*"), ALL);
    create(&mut admin, "t", &[]);
    (node, admin)
}

#[test]
fn without_rights_a_topic_is_neither_visible_nor_usable() {
    let (node, mut admin) = guarded();
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let forbidden = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(produce(&mut other, "t", batch(&["a"])), Err(forbidden));
    assert_eq!(fetch(&mut other, "t", 0), Err(forbidden));
    // A missing topic gets the same error, so its absence is not revealed.
    assert_eq!(fetch(&mut other, "not-there", 0), Err(forbidden));
    let seen = other.call(12, &MetadataRequest { topics: None, ..Default::default() });
    assert!(seen.topics.is_empty());

    allow(&mut admin, "10.0.0.2", (TOPIC, "t"), READ);
    assert_eq!(produce(&mut admin, "t", batch(&["a"])), Ok(0));
    assert_eq!(fetch(&mut other, "t", 0), Ok(vec!["a".to_owned()]));
    assert_eq!(produce(&mut other, "t", batch(&["b"])), Err(forbidden));
    let seen = other.call(12, &MetadataRequest { topics: None, ..Default::default() });
    assert_eq!(seen.topics.len(), 1);
}

#[test]
fn what_the_controller_decides_is_decided_for_the_client() {
    let (node, _) = guarded();
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let created = other.call(7, &create_request("mine", &[]));
    assert_eq!(created.topics[0].error_code, ErrorCode::TopicAuthorizationFailed);
    let created = other.call(3, &CreateAclsRequest { creations: vec![Default::default()] });
    assert_eq!(created.results[0].error_code, ErrorCode::ClusterAuthorizationFailed);
}

#[test]
fn the_right_to_read_all_topics_does_not_include_the_change_feed() {
    const DESCRIBE: i8 = 8;
    const DESCRIBE_CONFIGS: i8 = 10;
    let (node, mut admin) = guarded();
    let may_read = |address| {
        let fetched = fetch(&mut Client::at(&node, Listener::Broker, address), "__meta", 0);
        fetched != Err(ErrorCode::TopicAuthorizationFailed)
    };
    allow(&mut admin, "10.0.0.0/24", (TOPIC, "*"), READ);
    assert_eq!(fetch(&mut Client::at(&node, Listener::Broker, OTHER), "t", 0), Ok(Vec::new()));
    allow(&mut admin, "10.0.0.2", (CLUSTER, "kafka-cluster"), DESCRIBE);
    assert!(!may_read(OTHER));
    allow(&mut admin, "10.0.0.2", (CLUSTER, "kafka-cluster"), DESCRIBE_CONFIGS);
    allow(&mut admin, "10.0.0.3", (TOPIC, "__meta"), READ);
    assert_eq!([OTHER, [10, 0, 0, 3], [10, 0, 0, 4]].map(may_read), [true, true, false]);
}

#[test]
fn the_right_to_write_all_topics_does_not_include_the_catalog() {
    const CATALOG: &str = "__remote_log_metadata";
    let (node, mut admin) = guarded();
    allow(&mut admin, "10.0.0.2", (TOPIC, "*"), ALL);
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let forbidden = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(other.call(7, &create_request(CATALOG, &[])).topics[0].error_code, forbidden);
    create(&mut admin, CATALOG, &[]);
    assert_eq!(produce(&mut other, CATALOG, batch(&["a"])), Err(forbidden));
    allow(&mut admin, "10.0.0.2", (TOPIC, CATALOG), ALL);
    assert_eq!(produce(&mut other, CATALOG, batch(&["a"])), Ok(0));
    assert_eq!(
        crate::support::records::delete_records(&mut other, CATALOG, 1),
        Err(ErrorCode::PolicyViolation)
    );
}

#[test]
fn whoever_sends_dead_letters_to_a_topic_needs_to_write_it() {
    const GROUP: (i8, &str) = (32, "g");
    let (node, mut admin) = guarded();
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let set = |client: &mut Client, key: &str, value| {
        let request =
            crate::support::requests::set_config(GROUP, &format!("errors.deadletterqueue.{key}"), value);
        client.call(1, &request).responses[0].error_code
    };
    assert_eq!(set(&mut other, "topic.name", "dlq.alice"), ErrorCode::TopicAuthorizationFailed);
    assert_eq!(set(&mut admin, "topic.name", "dlq.alice"), ErrorCode::None);
    assert_eq!(set(&mut other, "topic.name", "dlq.alice"), ErrorCode::None, "nothing changes");
    assert_eq!(set(&mut other, "copy.record.enable", "true"), ErrorCode::TopicAuthorizationFailed);
    assert_eq!(set(&mut other, "topic.name", ""), ErrorCode::None);
}

#[test]
fn the_owner_of_a_setting_is_neither_shown_nor_set() {
    const KEY: &str = "chronik.grant.schedule";
    let (_node, mut admin) = guarded();
    let created = admin.call(7, &create_request("later", &[("chronik.schedule.target", "t")]));
    assert_eq!(created.topics[0].error_code, ErrorCode::None);
    assert!(!format!("{created:?}").contains(KEY));
    let forged = admin.call(7, &create_request("forged", &[(KEY, "1;true;::1;User:root;")]));
    assert_eq!(forged.topics[0].error_code, ErrorCode::InvalidConfig);
    let mut removal = crate::support::requests::set_config((TOPIC, "later"), KEY, "");
    removal.resources[0].configs[0].config_operation = 1;
    assert_eq!(admin.call(1, &removal).responses[0].error_code, ErrorCode::InvalidConfig);
}

#[test]
fn only_brokers_write_as_a_schedule_or_as_dead_letters() {
    let (node, mut admin) = guarded();
    allow(&mut admin, "10.0.0.2", (TOPIC, "t"), ALL);
    let local = [127, 0, 0, 1];
    for (id, epoch, sequence) in
        [(ProducerId::reserved(1), ProducerEpoch(0), 0), (ProducerId::NONE, ProducerEpoch::DEAD_LETTERS, -1)]
    {
        for (address, client_id, value) in
            [(OTHER, "chronik-1", b"a"), (local, "tool", b"b"), (local, "chronik-1", b"c")]
        {
            let mut batch = BatchBuilder::new(Compression::None).producer(id, epoch, sequence);
            batch.push(NewRecord { value: Some(value), ..NewRecord::default() });
            let frame = encode_request(9, 1, client_id, &produce_request("t", -1, batch.build())).unwrap();
            Client::at(&node, Listener::Broker, address).raw(frame.slice(4..)).unwrap();
        }
    }
    assert_eq!(fetch(&mut admin, "t", 0).unwrap(), ["c", "c"]);
}

#[test]
fn a_closed_topic_tells_a_schedule_to_wait_and_a_client_that_its_batch_is_too_large() {
    let (node, mut admin) = guarded();
    let close = crate::support::requests::set_config((TOPIC, "t"), "max.message.bytes", "0");
    assert_eq!(admin.call(1, &close).responses[0].error_code, ErrorCode::None);
    for (id, expected) in
        [(ProducerId::reserved(1), ErrorCode::PolicyViolation), (ProducerId(1), ErrorCode::MessageTooLarge)]
    {
        let mut batch = BatchBuilder::new(Compression::None).producer(id, ProducerEpoch(0), 0);
        batch.push(NewRecord { value: Some(b"a"), ..NewRecord::default() });
        let frame = encode_request(9, 1, "chronik-1", &produce_request("t", -1, batch.build())).unwrap();
        let response = Client::at(&node, Listener::Broker, [127, 0, 0, 1]).raw(frame.slice(4..)).unwrap();
        let (_, response) = decode_response::<ProduceRequest>(9, response.unwrap()).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, expected);
    }
}

#[test]
fn a_produce_in_an_envelope_needs_the_rights_of_the_client_and_of_the_broker() {
    let (node, mut admin) = guarded();
    allow(&mut admin, "10.0.0.2", (CLUSTER, "kafka-cluster"), ALL);
    let local = [127, 0, 0, 1];
    for (broker, client, value) in [(local, OTHER, "a"), (OTHER, local, "b"), (local, local, "c")] {
        let envelope = EnvelopeRequest {
            request_data: crate::support::encode(9, &produce_request("t", -1, batch(&[value]))),
            client_host_address: client.to_vec().into(),
            request_principal: Some(chronik_security::Principal::anonymous().write()),
            ..Default::default()
        };
        Client::at(&node, Listener::Broker, broker).call(0, &envelope);
    }
    assert_eq!(fetch(&mut admin, "t", 0), Ok(vec!["c".to_owned()]));
}

#[test]
fn a_share_consumer_needs_to_read_its_group_and_its_topics() {
    const GROUP: i8 = 3;
    let (node, mut admin) = guarded();
    let topic = admin.call(7, &create_request("work", &[])).topics[0].topic_id;
    allow(&mut admin, "127.0.0.1", (GROUP, "*"), ALL);
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let fetch = shares::fetch(topic, "m", 0, &[]);
    let acknowledge = shares::acknowledge(topic, "m", 1, &[(0, 0, 1)]);
    assert_eq!(other.call(2, &fetch).error_code, ErrorCode::GroupAuthorizationFailed);
    assert_eq!(other.call(2, &acknowledge).error_code, ErrorCode::GroupAuthorizationFailed);
    assert!(node.metrics_page().contains("chronik_share_sessions 0"));
    allow(&mut admin, "10.0.0.2", (GROUP, "g"), READ);
    let forbidden = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(other.call(2, &fetch).responses[0].partitions[0].error_code, forbidden);
    assert_eq!(other.call(2, &acknowledge).responses[0].partitions[0].error_code, forbidden);
    assert!(node.metrics_page().contains("chronik_share_partitions 0"));
}

#[test]
fn only_brokers_reach_the_share_coordinator() {
    let (node, _) = guarded();
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let topic = TopicId::METADATA;
    let codes = [
        other.call(6, &share_state::find(&format!("g:{topic}:0"))).coordinators[0].error_code,
        other.call(0, &share_state::initialize(topic, 1, 0)).results[0].partitions[0].error_code,
        other.call(0, &share_state::read(topic, 0)).results[0].partitions[0].error_code,
        other.call(1, &share_state::write(topic, 0, &[])).results[0].partitions[0].error_code,
        other.call(0, &share_state::delete(topic)).results[0].partitions[0].error_code,
        other.call(1, &share_state::summarize(topic)).results[0].partitions[0].error_code,
    ];
    assert_eq!(codes, [ErrorCode::ClusterAuthorizationFailed; 6]);
}

#[test]
fn log_levels_need_the_right_to_alter_the_cluster() {
    const BROKER_LOGGER: i8 = 8;
    let (node, _) = guarded();
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let resource = incremental_alter_configs_request::AlterConfigsResource {
        resource_type: BROKER_LOGGER,
        resource_name: "1".into(),
        configs: Vec::new(),
    };
    for count in [1, 2] {
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource.clone(); count], ..Default::default() };
        let codes: Vec<_> = other.call(1, &request).responses.iter().map(|each| each.error_code).collect();
        assert_eq!(codes, vec![ErrorCode::ClusterAuthorizationFailed; count]);
    }
}

#[test]
fn an_acl_with_an_invalid_host_is_refused() {
    let (_node, mut admin) = guarded();
    for host in ["", "10.0.0.0/33", "a/b"] {
        assert_eq!(try_allow(&mut admin, host, (TOPIC, "t"), READ), ErrorCode::InvalidRequest, "{host}");
    }
}

#[test]
fn a_refused_search_for_a_coordinator_creates_no_topic() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (node, tasks) =
        crate::support::node_and_tasks(&MemoryDisk::new(1), &[("authorizer.class.name", authorizer)]);
    let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
    let before = node.inspect().image.end;
    for (kind, code) in [(0, 30), (1, 53)] {
        assert_eq!(
            client.call(3, &crate::support::groups::find_coordinator(3, kind)).error_code,
            ErrorCode::from_code(code)
        );
        assert_eq!(
            client.call(6, &crate::support::groups::find_coordinator(6, kind)).coordinators[0].error_code,
            ErrorCode::from_code(code)
        );
    }
    assert_eq!(node.inspect().image.end, before);
    tasks.end_spawned();
}

#[test]
fn a_share_group_needs_rights_on_the_group_and_on_its_topics() {
    use crate::support::share_groups::*;
    const GROUP_RESOURCE: i8 = 3;
    const DELETE: i8 = 6;
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let set = [("authorizer.class.name", authorizer), ("allow.everyone.if.no.acl.found", "true")];
    let (node, tasks) = crate::support::node_and_tasks(&MemoryDisk::new(1), &set);
    let mut admin = Client::with_tasks(&node, Listener::Broker, &tasks);
    allow(&mut admin, "127.0.0.1", (GROUP_RESOURCE, "*"), ALL);
    allow(&mut admin, "127.0.0.1", (TOPIC, "*"), ALL);
    admin.call(6, &crate::support::groups::find_coordinator(6, 0));
    (0..3).for_each(|_| tasks.run_spawned());
    assert_eq!(admin.call(1, &heartbeat(0, "t")).error_code, ErrorCode::None);
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let group = ErrorCode::GroupAuthorizationFailed;
    let topic = ErrorCode::TopicAuthorizationFailed;
    assert_eq!(other.call(1, &heartbeat(0, "t")).error_code, group);
    assert_eq!(other.call(1, &describe()).groups[0].error_code, group);
    assert_eq!(other.call(1, &describe_offsets(None)).groups[0].error_code, group);
    assert_eq!(other.call(0, &alter_offsets("t", 0)).error_code, group);

    allow(&mut admin, "10.0.0.2", (GROUP_RESOURCE, GROUP), READ);
    assert_eq!(other.call(1, &heartbeat(0, "t")).error_code, topic);
    assert_eq!(other.call(1, &describe()).groups[0].error_code, topic);
    assert_eq!(
        other.call(1, &describe_offsets(Some("t"))).groups[0].topics[0].partitions[0].error_code,
        topic
    );
    admin.call(1, &heartbeat(-1, "t"));
    assert_eq!(other.call(0, &alter_offsets("t", 0)).responses[0].partitions[0].error_code, topic);
    assert_eq!(other.call(0, &delete_offsets("t")).error_code, group);
    allow(&mut admin, "10.0.0.2", (GROUP_RESOURCE, GROUP), DELETE);
    assert_eq!(other.call(0, &delete_offsets("t")).responses[0].error_code, topic);
    tasks.end_spawned();
}

pub fn limit(client: &mut Client, key: &str, value: f64) {
    let user = alter_client_quotas_request::EntityData { entity_type: "user".into(), ..Default::default() };
    let op = alter_client_quotas_request::OpData { key: key.into(), value, ..Default::default() };
    let entry = alter_client_quotas_request::EntryData {
        entity: vec![alter_client_quotas_request::EntityData { entity_name: None, ..user }],
        ops: vec![op],
    };
    let altered = client.call(1, &AlterClientQuotasRequest { entries: vec![entry], ..Default::default() });
    assert_eq!(altered.entries[0].error_code, ErrorCode::None, "{altered:?}");
}

#[test]
fn a_producer_above_its_quota_gets_a_throttle_time() {
    let node = node(&MemoryDisk::new(1), &[]);
    let mut client = Client::new(&node, Listener::Broker);
    create(&mut client, "t", &[]);
    limit(&mut client, "producer_byte_rate", 10.0);
    let request = produce_request("t", 1, batch(&["x".repeat(1000).as_str()]));
    // The whole request is charged, less a burst of ten seconds' quota.
    let expected = crate::support::encode(9, &request).len() as i32 * 100 - 10_000;
    let produced = client.call(9, &request);
    assert_eq!(
        produced.responses[0].partition_responses[0].error_code,
        ErrorCode::None,
        "it is taken all the same"
    );
    assert!(produced.throttle_time_ms.abs_diff(expected) <= 1, "{produced:?}");
}

#[test]
fn a_producer_does_not_escape_its_quota_by_sending_ahead_or_reconnecting() {
    let (node, env) = crate::support::node_and_tasks(&MemoryDisk::new(1), &[]);
    let connect = || Client::new(&node, Listener::Broker);
    create(&mut connect(), "t", &[]);
    limit(&mut connect(), "producer_byte_rate", 1000.0);
    let request = crate::support::encode(9, &produce_request("t", -1, batch(&["x".repeat(2000).as_str()])));
    let written = || fetch(&mut connect(), "t", 0).unwrap().len();
    let mut ahead = connect();
    let mut again = connect();
    ahead.together(vec![request.clone(); 100]);
    assert_eq!(written(), 5);
    assert!(again.together([request]).is_empty());
    assert_eq!(written(), 5);
    env.pass(1000);
    assert_eq!(again.together([]).len(), 1);
    assert_eq!(written(), 6);
    env.end_spawned();
}

#[test]
fn recompression_that_enlarges_much_counts_against_the_quota() {
    let mut client = Client::new(&node(&MemoryDisk::new(1), &[]), Listener::Broker);
    create(&mut client, "as-sent", &[]);
    create(&mut client, "plain", &[("compression.type", "uncompressed")]);
    limit(&mut client, "producer_byte_rate", 1000.0);
    let mut builder = BatchBuilder::new(Compression::Zstd(3));
    builder.push(NewRecord { value: Some(&vec![0; 500_000]), ..NewRecord::default() });
    let records = builder.build();
    let is_throttled =
        |topic| client.call(9, &produce_request(topic, 1, records.clone())).throttle_time_ms > 0;
    assert_eq!(["as-sent", "plain"].map(is_throttled), [false, true]);
}

#[test]
fn a_consumer_does_not_escape_its_quota_by_reconnecting() {
    let (node, env) = crate::support::node_and_tasks(&MemoryDisk::new(1), &[]);
    let connect = || Client::new(&node, Listener::Broker);
    let mut admin = connect();
    create(&mut admin, "t", &[]);
    for _ in 0..50 {
        produce(&mut admin, "t", batch(&["x".repeat(2000).as_str()])).unwrap();
    }
    limit(&mut admin, "consumer_byte_rate", 1000.0);
    let fetch_once = |_| {
        let response = connect().call(11, &fetch_request("t", 0));
        let records = response.responses.iter().flat_map(|topic| &topic.partitions[0].records);
        (records.map(|records| records.len() / 2000).sum::<usize>(), response.throttle_time_ms > 0)
    };
    assert_eq!([0; 4].map(fetch_once), [(4, false), (1, true), (0, true), (0, true)]);
    env.pass(10_900);
    assert_eq!(fetch_once(0), (1, true), "a batch is delivered even if it is more than the quota has left");
    env.end_spawned();
}

#[test]
fn quotas_are_answered_in_kafkas_order_and_fit_their_type() {
    let mut client = Client::new(&node(&MemoryDisk::new(1), &[]), Listener::Broker);
    let mut alter = |kinds: &[&str], key: &str, value: f64| {
        let part = |kind: &&str| alter_client_quotas_request::EntityData {
            entity_type: (*kind).into(),
            entity_name: None,
        };
        let op = alter_client_quotas_request::OpData { key: key.into(), value, ..Default::default() };
        let entry = alter_client_quotas_request::EntryData {
            entity: kinds.iter().map(part).collect(),
            ..Default::default()
        };
        client
            .call(
                1,
                &AlterClientQuotasRequest {
                    entries: vec![alter_client_quotas_request::EntryData { ops: vec![op], ..entry }],
                    ..Default::default()
                },
            )
            .entries
            .remove(0)
    };
    let altered = alter(&["user", "client-id"], "producer_byte_rate", 1e18);
    assert_eq!((altered.error_code, &*altered.entity[0].entity_type), (ErrorCode::None, "client-id"));
    assert_eq!(alter(&["user"], "producer_byte_rate", 1e19).error_code, ErrorCode::InvalidRequest);
    assert_eq!(alter(&["ip"], "connection_creation_rate", 3e9).error_code, ErrorCode::InvalidRequest);
}

#[test]
fn only_an_authorized_follower_or_reader_gets_a_fetch_session() {
    let (node, mut admin) = guarded();
    let mut other = Client::at(&node, Listener::Broker, OTHER);
    let request = |topic| FetchRequest { session_epoch: 0, ..fetch_request(topic, 0) };
    for request in [request("t"), FetchRequest { replica_id: NodeId(1), ..request("t") }] {
        let response = other.call(11, &request);
        assert_eq!(
            (response.session_id, response.responses[0].partitions[0].error_code),
            (0, ErrorCode::TopicAuthorizationFailed)
        );
    }
    assert_eq!(admin.call(11, &request("missing")).session_id, 0);
    assert_ne!(admin.call(11, &request("t")).session_id, 0);
}

#[test]
fn a_missing_topic_has_authorized_operations_and_the_empty_name_cannot_be_altered() {
    let (_node, mut admin) = guarded();
    let missing =
        metadata_request::MetadataRequestTopic { name: Some("missing".into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![missing]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let topic = &admin.call(12, &request).topics[0];
    assert_eq!(
        (topic.error_code, topic.topic_authorized_operations),
        (ErrorCode::UnknownTopicOrPartition, 3576)
    );
    let missing = describe_topic_partitions_request::TopicRequest { name: "missing".into() };
    let topic = &admin
        .call(0, &DescribeTopicPartitionsRequest { topics: vec![missing], ..Default::default() })
        .topics[0];
    assert_eq!(
        (topic.error_code, topic.topic_authorized_operations),
        (ErrorCode::UnknownTopicOrPartition, 3576)
    );
    let unnamed = incremental_alter_configs_request::AlterConfigsResource {
        resource_type: TOPIC,
        ..Default::default()
    };
    let altered =
        admin.call(1, &IncrementalAlterConfigsRequest { resources: vec![unnamed], ..Default::default() });
    assert_eq!(altered.responses[0].error_code, ErrorCode::InvalidRequest);
}

#[test]
fn no_client_writes_to_the_change_feed_and_no_limit_for_clients_stops_it() {
    let (node, tasks) = crate::support::node_and_tasks(&MemoryDisk::new(1), &[("message.max.bytes", "100")]);
    let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
    let request = produce_request("__meta", 1, batch(&["a"]));
    let frame = chronik_wire::client::encode_request(9, 7, "__admin_client", &request).unwrap();
    let answer = client.raw(frame.slice(4..)).unwrap().unwrap();
    let (_, answer) = chronik_wire::client::decode_response::<ProduceRequest>(9, answer).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, ErrorCode::InvalidTopicException);
    create(&mut client, "announced", &[]);
    (0..3).for_each(|_| tasks.wake_all());
    assert!(fetch(&mut client, "__meta", 0).unwrap().iter().any(|change| change.contains("announced")));
    tasks.end_spawned();
}

#[test]
fn too_many_changes_are_refused_in_versions_with_that_error() {
    let node = node(&MemoryDisk::new(1), &[]);
    let connect = || Client::new(&node, Listener::Broker);
    limit(&mut connect(), "controller_mutation_rate", 0.1);
    // The token bucket starts with 1.1 tokens, and each partition takes one.
    let created: Vec<_> = ["a", "b", "c"]
        .iter()
        .map(|name| connect().call(7, &create_request(name, &[])))
        .map(|created| (created.topics[0].error_code, created.throttle_time_ms))
        .collect();
    let exceeded = ErrorCode::ThrottlingQuotaExceeded;
    assert_eq!(
        created,
        [(ErrorCode::None, 0), (ErrorCode::None, 0), (exceeded, 9000)],
        "an accepted request is not throttled"
    );
    let before = connect().call(5, &create_request("d", &[]));
    assert_eq!((before.topics[0].error_code, before.throttle_time_ms), (ErrorCode::None, 19_000));
}

#[test]
fn a_controller_that_does_not_know_the_acls_yet_serves_only_super_users() {
    for (super_users, code) in [("User:node", ErrorCode::NotController), ("User:ANONYMOUS", ErrorCode::None)]
    {
        let set = [
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("allow.everyone.if.no.acl.found", "true"),
            ("super.users", super_users),
            ("chronik.audit.log", "stderr"),
            ("cluster.id", "AAAAAAAAQACAAAAAAAAAAQ"),
            ("controller.quorum.bootstrap.servers", ""),
            ("controller.quorum.voters", "1@localhost:9093,2@away:9093,3@gone:9093"),
        ];
        let env = Arc::new(TestEnv::default());
        let node = Node::boot(Arc::<TestEnv>::clone(&env), options(&MemoryDisk::new(1), &set)).unwrap();
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        assert_eq!(Client::new(&node, Listener::Controller).call(1, &request).error_code, code);
        assert_eq!(env.audited.lock().unwrap().len(), usize::from(!code.is_none()), "a refusal is audited");
        env.end_spawned();
    }
}

#[test]
fn the_quorum_answers_nobody_without_rights_on_the_cluster() {
    let (node, _) = guarded();
    let mut other = Client::at(&node, Listener::Controller, OTHER);
    let codes = [
        other.call(0, &VoteRequest::default()).error_code,
        other.call(0, &BeginQuorumEpochRequest::default()).error_code,
        other.call(0, &EndQuorumEpochRequest::default()).error_code,
        other.call(0, &FetchSnapshotRequest::default()).error_code,
        other.call(0, &AddRaftVoterRequest::default()).error_code,
        other.call(0, &RemoveRaftVoterRequest::default()).error_code,
        other.call(0, &UpdateRaftVoterRequest::default()).error_code,
    ];
    assert_eq!(codes, [ErrorCode::ClusterAuthorizationFailed; 7]);
}

#[test]
fn a_setting_opens_no_file_without_the_right_and_names_no_provider() {
    use crate::support::requests::set_config;

    let (node, mut admin) = guarded();
    let store = set_config((4, "1"), "listener.name.plaintext.ssl.keystore.location", "/missing");
    let answer = Client::at(&node, Listener::Broker, OTHER).call(1, &store);
    assert_eq!(answer.responses[0].error_code, ErrorCode::ClusterAuthorizationFailed);
    let answer = admin.call(1, &set_config((4, ""), "config.providers", "file"));
    assert_ne!(answer.responses[0].error_code, ErrorCode::None);
}
