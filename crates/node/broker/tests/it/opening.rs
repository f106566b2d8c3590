//! Startup: log recovery does not block the quorum, and metadata that the node cannot serve is handled safely.

use std::future::Future;
use std::io::IoSlice;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::support::records::{batch, create, fetch, produce};
use crate::support::{Client, NOW, TestEnv, node, options};
use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_log::disk::{Disk, Mode};
use chronik_metadata::cluster::ResourceKind;
use chronik_metadata::records::{Change, ConfigRecord, FeatureLevelRecord};
use chronik_quorum::metadata_batch;
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::Listener;
use chronik_wire::messages::{IncrementalAlterConfigsRequest, incremental_alter_configs_request};

/// Sets a topic's `max.message.bytes` so low that every batch is rejected.
fn refuse_all(client: &mut Client, topic: &'static str) {
    let config = incremental_alter_configs_request::AlterableConfig {
        name: "max.message.bytes".into(),
        value: Some("1".into()),
        ..Default::default()
    };
    let resource = incremental_alter_configs_request::AlterConfigsResource {
        resource_type: 2,
        resource_name: topic.into(),
        configs: vec![config],
    };
    let answer =
        client.call(1, &IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() });
    assert_eq!(answer.responses[0].error_code, ErrorCode::None);
}

#[test]
fn the_quorum_goes_on_while_logs_are_recovered() {
    let disk = MemoryDisk::new(1);
    let first = node(&disk, &[]);
    let mut client = Client::new(&first, Listener::Broker);
    for topic in ["one", "two"] {
        create(&mut client, topic, &[("retention.ms", "-1")]);
        assert_eq!(produce(&mut client, topic, batch(&["a"])), Ok(0));
    }
    drop((client, first));
    disk.crash();

    let env = Arc::new(TestEnv::default());
    let second = Node::boot(Arc::<TestEnv>::clone(&env), options(&disk, &[])).expect("it boots");
    env.hold_work();
    let mut joining = pin!(second.join());
    let mut go_on = || {
        env.run_spawned();
        joining.as_mut().poll(&mut Context::from_waker(Waker::noop()))
    };
    for _ in 0..3 {
        assert!(go_on().is_pending());
    }
    assert!(second.waits_for().is_some_and(|what| what.contains("logs are being opened")));
    refuse_all(&mut Client::new(&second, Listener::Controller), "two");
    assert_eq!(env.do_work(), 1, "one job recovers the logs of the directory");
    assert!((0..3).any(|_| matches!(go_on(), Poll::Ready(Ok(())))));
    let mut client = Client::new(&second, Listener::Broker);
    assert_eq!(fetch(&mut client, "two", 0), Ok(vec!["a".to_owned()]));
    assert_eq!(produce(&mut client, "one", batch(&["b"])), Ok(1));
    assert_eq!(produce(&mut client, "two", batch(&["b"])), Err(ErrorCode::MessageTooLarge));
    env.end_spawned();
}

/// Kills the node, and appends a record to its metadata log as a Kafka controller could have.
fn kill_and_append(disk: &MemoryDisk, node: Arc<Node>, change: Change) {
    let quorum = node.inspect().quorum;
    drop(node);
    disk.kill();
    let batch = metadata_batch::changes(NOW, &[change])
        .base_offset(quorum.log_end)
        .leader_epoch(quorum.epoch)
        .build();
    let log = disk
        .open(Path::new("/data/__cluster_metadata-0/00000000000000000000.log"), Mode::Write)
        .expect("the log is there");
    log.write_all_at(&mut [IoSlice::new(&batch)], log.len().expect("its size")).expect("it is written");
}

#[test]
fn the_replicas_of_a_tiered_topic_stay_offline_and_unchanged() {
    let set_tiered = |value: &str| {
        Change::new(ConfigRecord {
            resource_type: ResourceKind::Topic.code(),
            resource_name: "archive".into(),
            name: "remote.storage.enable".into(),
            value: Some(value.into()),
            ..Default::default()
        })
    };
    let disk = MemoryDisk::new(1);
    let first = node(&disk, &[]);
    let mut client = Client::new(&first, Listener::Broker);
    for topic in ["archive", "plain"] {
        create(&mut client, topic, &[]);
        produce(&mut client, topic, batch(&["a"])).unwrap();
    }
    drop(client);
    kill_and_append(&disk, first, set_tiered("true"));

    let second = node(&disk, &[]);
    let image = second.inspect().image;
    assert_eq!(
        image.state.topic_named("archive").unwrap().partitions.values().next().unwrap().leader,
        NodeId::NONE
    );
    let mut client = Client::new(&second, Listener::Broker);
    assert_eq!(fetch(&mut client, "archive", 0), Err(ErrorCode::KafkaStorageError));
    assert_eq!(produce(&mut client, "plain", batch(&["b"])), Ok(1));
    drop(client);
    kill_and_append(&disk, second, set_tiered("false"));

    let third = node(&disk, &[]);
    assert_eq!(fetch(&mut Client::new(&third, Listener::Broker), "archive", 0), Ok(vec!["a".to_owned()]));
}

#[test]
fn a_node_stops_at_a_feature_level_that_it_does_not_know() {
    let disk = MemoryDisk::new(1);
    let level =
        FeatureLevelRecord { name: "metadata.version".into(), feature_level: 999, ..Default::default() };
    kill_and_append(&disk, node(&disk, &[]), Change::new(level));
    let halt = catch_unwind(AssertUnwindSafe(|| drop(node(&disk, &[])))).unwrap_err();
    let reason = halt.downcast_ref::<String>().unwrap();
    assert!(reason.contains("metadata.version is at level 999"), "{reason}");
}
