//! Tests every entry of the table of Chronik's own calls: required rights, audit lines, size limits and metrics.

use std::sync::Arc;

use chronik_broker::Node;
use chronik_calls::{AnsweredBy, CALLS, DescribeTopicState, Layouts, Refusal, Right, Row};
use chronik_fakes::disk::MemoryDisk;
use chronik_types::ErrorCode;
use chronik_types::PartitionIndex;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::codec::Writer;
use chronik_wire::client::api_versions_request;
use chronik_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use chronik_wire::messages::{
    AlterShareGroupOffsetsRequest, ApiVersionsRequest, ChronikCallRequest, Message, WriteTxnMarkersRequest,
};
use chronik_wire::{ApiKey, Listener};

use crate::rights::allow;
use crate::support::{Client, TestEnv, node_and_tasks};

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const VERSION: i16 = ChronikCallRequest::VERSIONS.max;

/// Builds a request from the call's declared layout, so that a new call is tested without any change here. Every string
/// field is set to `text`.
fn request(row: &Row, text: &str) -> ChronikCallRequest {
    let mut layouts = Layouts::new();
    (row.describe)(&mut layouts);
    let mut body = Writer::of_record();
    body.set_version(VERSION, true);
    write(&mut body, &layouts, row.name, text);
    ChronikCallRequest { call: row.name.into(), body: body.into_record() }
}

fn write(to: &mut Writer, layouts: &Layouts, kind: &str, text: &str) {
    let fields = |to: &mut Writer, line: &str| {
        for field in line.split(": ").skip(1) {
            write(to, layouts, field.split(", ").next().unwrap(), text);
        }
    };
    match kind {
        "string" | "bytes" => to.string(text),
        "bool" | "i8" | "u8" => to.i8(0),
        "i16" | "u16" => to.i16(0),
        "i32" => to.i32(0),
        "i64" | "u64" => to.i64(0),
        "uuid" => to.raw(&[0; 16]),
        _ if kind.ends_with('?') => {
            to.bool(true);
            write(to, layouts, &kind[..kind.len() - 1], text);
        }
        _ if kind.starts_with('[') => to.length(Some(0)),
        _ if layouts[kind].first().is_some_and(|line| line.starts_with("0 = ")) => {
            to.i8(0);
            fields(to, &layouts[kind][0]);
        }
        _ => {
            fields(to, &layouts[kind].join(", "));
            to.tag_count(0);
        }
    }
}

struct World {
    node: Arc<Node>,
    env: Arc<TestEnv>,
}

impl World {
    fn new(set: &[(&str, &str)]) -> World {
        let (node, env) =
            node_and_tasks(&MemoryDisk::new(1), &[set, &[("chronik.audit.log", "stderr")]].concat());
        World { node, env }
    }

    /// Sends a call from the address 10.0.0.`host`. Returns its error code, and its lines in the audit log.
    fn call(&self, host: u8, request: &ChronikCallRequest) -> (ErrorCode, Vec<String>) {
        self.env.audited.lock().unwrap().clear();
        let mut client = Client::at(&self.node, Listener::Broker, [10, 0, 0, host]).running(&self.env);
        (client.call(VERSION, request).error_code, self.env.audited.lock().unwrap().clone())
    }
}

fn permitted_lines(row: &Row) -> Vec<String> {
    Vec::from_iter(row.is_audited().then(|| format!("allowed {}", row.name)))
}

fn is_denial(code: ErrorCode) -> bool {
    code.name().ends_with("AUTHORIZATION_FAILED")
}

#[test]
fn each_call_needs_all_of_its_rights_and_no_other() {
    for row in CALLS {
        let world = World::new(&[AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]);
        let mut admin = Client::with_tasks(&world.node, Listener::Broker, &world.env);
        let mut grant = |host: &str, Right { operation, resource }| {
            let name = if resource == ResourceType::Cluster { "kafka-cluster" } else { "x" };
            allow(&mut admin, host, (resource.code(), name), operation.code());
        };
        for resource in [ResourceType::Cluster, ResourceType::Topic, ResourceType::Group] {
            grant("127.0.0.1", Right { operation: Operation::All, resource });
        }
        let request = request(row, "x");
        let mut reader = chronik_types::codec::Reader::of_request(request.body.clone(), VERSION, true);
        let arguments = (row.read)(&mut reader).unwrap();
        for ((host, lacking), name) in (1..).zip(row.rights).zip(arguments.resources()) {
            let address = format!("10.0.0.{host}");
            for right in row.rights.iter().filter(|right| !std::ptr::eq(*right, lacking)) {
                grant(&address, *right);
            }
            if lacking.operation != Operation::Describe {
                grant(&address, Right { operation: Operation::Describe, ..*lacking });
            }
            // A denial is expected unless the missing right is a secondary right of a listing, which its handler checks
            // for each item. DescribeTopicState checks all rights that way, and has the next test.
            if host == 1 && row.name != DescribeTopicState::API || name.is_some() || row.is_audited() {
                let (code, lines) = world.call(host, &request);
                assert!(is_denial(code), "{} without {lacking:?}: {code}", row.name);
                assert_eq!(lines, [format!("refused {}", row.name)]);
            }
            grant("10.0.0.100", *lacking);
        }
        let (code, lines) = world.call(100, &request);
        assert!(!is_denial(code), "{}", row.name);
        assert_eq!(lines, permitted_lines(row));
    }
}

#[test]
fn the_state_of_topics_is_authorized_topic_by_topic() {
    let world = World::new(&[AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]);
    let mut client = Client::with_tasks(&world.node, Listener::Broker, &world.env);
    for (topic, operation) in [("shown", Operation::DescribeConfigs), ("hidden", Operation::Describe)] {
        allow(&mut client, "127.0.0.1", (ResourceType::Topic.code(), topic), operation.code());
    }
    let call = DescribeTopicState { topics: vec!["shown".to_owned(), "hidden".to_owned()] };
    assert_eq!(client.call(VERSION, &call).result, Ok([("shown".to_owned(), None)].into()));
}

#[test]
fn each_change_is_audited_once_also_for_a_super_user_and_without_acls() {
    for set in [&[AUTHORIZER, ("super.users", "User:ANONYMOUS")][..], &[]] {
        let world = World::new(set);
        let mut unanswered = Vec::new();
        for row in CALLS {
            let (code, lines) = world.call(1, &request(row, "x"));
            assert_eq!(lines, permitted_lines(row));
            if code == Refusal::NO_SERVICE {
                unanswered.push(row.name);
            }
            let sample = format!("chronik_calls_total{{call=\"{}\",error=\"{}\"}} 1", row.name, code.name());
            assert!(world.node.metrics_page().contains(&sample), "{sample}");
        }
        // This node has neither an object store nor a registry.
        let expected = "DescribeTiering CheckObjectStore MoveKeptSegments DescribeTables PreviewTable \
                        DescribeTableColumns CompareTable EraseRows RecreateTable DropTable WriteRegistry";
        assert_eq!(unanswered.join(" "), expected);
    }
}

#[test]
fn kafkas_changes_that_need_no_right_to_alter_are_audited_too() {
    let world = World::new(&[AUTHORIZER, ("super.users", "User:ANONYMOUS")]);
    let mut client = Client::with_tasks(&world.node, Listener::Broker, &world.env);
    let topics =
        vec![WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![PartitionIndex(0)] }];
    client.call(
        1,
        &WriteTxnMarkersRequest { markers: vec![WritableTxnMarker { topics, ..Default::default() }] },
    );
    client.call(0, &AlterShareGroupOffsetsRequest { group_id: "g".into(), ..Default::default() });
    assert_eq!(
        *world.env.audited.lock().unwrap(),
        ["allowed WriteTxnMarkers", "allowed AlterShareGroupOffsets"]
    );
}

#[test]
fn a_request_that_is_too_large_or_cut_short_is_refused_before_anything_is_logged() {
    let world = World::new(&[AUTHORIZER]);
    let huge = bytes::Bytes::from(vec![0; 9 << 20]);
    for row in CALLS {
        let valid = request(row, "x");
        let long = Some(request(row, &"x".repeat(32_768)).body).filter(|long| *long != valid.body);
        for body in [huge.clone(), valid.body.slice(..valid.body.len() - 1)].into_iter().chain(long) {
            let refused = world.call(1, &ChronikCallRequest { body, ..valid.clone() });
            assert_eq!(refused, (ErrorCode::InvalidRequest, Vec::new()), "{}", row.name);
        }
    }
}

#[test]
fn a_controller_listener_serves_only_the_calls_of_the_controller() {
    let world = World::new(&[]);
    let mut client = Client::with_tasks(&world.node, Listener::Controller, &world.env);
    for row in CALLS {
        let message = client.call(VERSION, &request(row, "x")).error_message.unwrap_or_default();
        assert_eq!(
            message.contains("to a broker"),
            row.answered_by != AnsweredBy::Controller,
            "{}",
            row.name
        );
    }
}

#[test]
fn only_chronik_learns_of_the_key_and_a_newer_call_names_the_release() {
    let world = World::new(&[]);
    let mut client = Client::new(&world.node, Listener::Broker);
    let other = ApiVersionsRequest { client_software_name: "librdkafka".into(), ..api_versions_request() };
    for (version, request, is_announced) in
        [(3, &api_versions_request(), true), (3, &other, false), (0, &other, false)]
    {
        let keys = client.call(version, request).api_keys;
        assert_eq!(keys.iter().any(|api| api.api_key == ApiKey::ChronikCall.key()), is_announced);
    }
    let response = client.call(VERSION, &ChronikCallRequest { call: "Newer".into(), ..Default::default() });
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion);
    assert!(response.error_message.unwrap().contains(concat!("runs Chronik ", env!("CARGO_PKG_VERSION"))));
}

/// Chronik may add tagged fields only to messages between nodes, and only to pass information. A feature that requests
/// an action must be a ChronikCall instead.
#[test]
fn no_other_api_has_a_field_of_ours_that_clients_could_use() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../protocol/wire/messages");
    let mut found = Vec::new();
    for file in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let is_ours = |tag: &str| tag.bytes().take_while(u8::is_ascii_digit).count() > 3;
        if text.split(", tag ").skip(1).any(is_ours) {
            found.extend(text.split(' ').next().map(str::to_owned));
        }
    }
    found.sort();
    assert_eq!(
        found,
        [
            "AddRaftVoter",
            "BeginQuorumEpoch",
            "BrokerHeartbeat",
            "BrokerRegistration",
            "EndQuorumEpoch",
            "Envelope",
            "Fetch",
            "FetchSnapshot",
            "InitializeShareGroupState",
            "ReadShareGroupState",
            "RemoveRaftVoter",
            "UpdateRaftVoter",
            "Vote",
            "WriteShareGroupState"
        ],
        "add a call instead"
    );
}
