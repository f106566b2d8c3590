//! A topic is compacted and tiered only while all nodes can serve it.

use crate::support::*;
use chronik_config::AlterOp;
use chronik_config::stored::PastCompaction;
use chronik_metadata::cluster::*;
use chronik_metadata::records::FeatureRangeRecord;

const BOTH: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("remote.storage.enable", "true")];

fn register(cluster: &mut Cluster, id: i32, has_feature: bool, run: u128) -> Result<(), String> {
    let mut command = registration(id);
    (command.incarnation, command.session_is_valid) = (uuid::Uuid::from_u128(run), false);
    let feature = FeatureRangeRecord { name: name(TIER_FEATURE.name), ..Default::default() };
    if has_feature {
        command.features.push(feature);
    }
    let epoch = cluster.ask(command).map_err(|error| format!("{error:?}"))?;
    cluster.ask(heartbeat(id, epoch)).unwrap();
    Ok(())
}

fn alter(cluster: &mut Cluster, topic: &str, set: &[(&str, &str)]) -> Result<(), String> {
    let changes = set.iter().map(|(key, value)| (name(key), AlterOp::Set, Some(name(value))));
    let resources = vec![(ConfigResource::topic(topic), changes.collect())];
    let mut results = cluster.ask(AlterConfigs { principal: None, resources, validate_only: false });
    results.remove(0).1.map_err(|error| format!("{error:?}"))
}

#[test]
fn kafka_nodes_and_compacted_tiered_topics_exclude_each_other() {
    let file = [("chronik.tier.url".to_owned(), "s3://bucket".to_owned())].into();
    let mut cluster = Cluster::of(2).with_options(ClusterOptions { file, ..options() });
    let topics = ["orders", "users", "__consumer_offsets"].map(|name| topic(name, 1, 1));
    cluster.ask(create(topics.into()));
    register(&mut cluster, 1, true, 10).unwrap();
    assert!(alter(&mut cluster, "orders", &BOTH).unwrap_err().contains("while node 2 is registered"));
    register(&mut cluster, 2, true, 11).unwrap();

    assert!(alter(&mut cluster, "__consumer_offsets", &BOTH).unwrap_err().contains("internal"));
    alter(&mut cluster, "users", &BOTH[..1]).unwrap();
    assert!(alter(&mut cluster, "users", &BOTH).unwrap_err().contains("compacted without it"));
    alter(&mut cluster, "orders", &BOTH).unwrap();
    assert!(
        alter(&mut cluster, "orders", &[("retention.ms", "-1")]).unwrap_err().contains("without a limit")
    );

    assert!(register(&mut cluster, 2, false, 12).unwrap_err().contains("tier recall orders"));
    let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    alter(&mut cluster, "orders", &off).unwrap();
    register(&mut cluster, 2, false, 12).unwrap();
}

fn was_compacted(cluster: &Cluster, topic: &str) -> bool {
    let stored = cluster.state().config(&ConfigResource::all_brokers());
    stored.is_some_and(|stored| PastCompaction::covers(stored, topic))
}

#[test]
fn compaction_is_remembered_from_its_end_until_the_topic_is_deleted() {
    let mut cluster = Cluster::of(1);
    cluster.ask(create(vec![topic("orders", 1, 1), topic("users", 1, 1)]));
    for (policy, is_remembered) in [("compact", false), ("compact,delete", false), ("delete", true)] {
        alter(&mut cluster, "orders", &[("cleanup.policy", policy)]).unwrap();
        assert_eq!(was_compacted(&cluster, "orders"), is_remembered, "after {policy}");
    }
    assert!(!was_compacted(&cluster, "users"));
    cluster.ask(DeleteTopics { topics: vec![TopicRef::Name(name("orders"))] });
    assert!(!was_compacted(&cluster, "orders"));
}

#[test]
fn a_default_of_compact_is_remembered_before_the_file_changes() {
    let file = [("log.cleanup.policy".to_owned(), "compact".to_owned())].into();
    let mut cluster = Cluster::of(1).with_options(ClusterOptions { file, ..options() });
    cluster.ask(create(vec![topic("orders", 1, 1)]));
    assert!(was_compacted(&cluster.with_options(options()), "orders"));
}
