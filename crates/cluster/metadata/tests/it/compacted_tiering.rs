//! A topic is compacted and tiered only while all nodes can serve it.

use crate::support::*;
use chronik_config::AlterOp;
use chronik_config::stored::RemoteCompaction;
use chronik_metadata::cluster::*;
use chronik_metadata::records::FeatureRangeRecord;

const BOTH: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("remote.storage.enable", "true")];

fn register(cluster: &mut Cluster, id: i32, has_feature: bool, run: u128) -> Result<(), String> {
    let mut command = registration(id);
    (command.incarnation, command.session_is_valid) = (uuid::Uuid::from_u128(run), false);
    let feature = FeatureRangeRecord { name: name(TIER_FEATURE.name), ..Default::default() };
    command.features.extend(has_feature.then_some(feature));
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
    assert!(alter(&mut cluster, "users", &BOTH).unwrap_err().contains("from the beginning"));
    alter(&mut cluster, "orders", &BOTH).unwrap();
    assert!(
        alter(&mut cluster, "orders", &[("retention.ms", "-1")]).unwrap_err().contains("without a limit")
    );

    assert!(register(&mut cluster, 2, false, 12).unwrap_err().contains("tier recall orders"));
    let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    alter(&mut cluster, "orders", &off).unwrap();
    register(&mut cluster, 2, false, 12).unwrap();
}

#[test]
fn remote_compaction_is_remembered_when_the_settings_no_longer_show_it() {
    let file = [("chronik.tier.url".to_owned(), "s3://bucket".to_owned())].into();
    let mut cluster = Cluster::of(1).with_options(ClusterOptions { file, ..options() });
    cluster.ask(create(vec![topic("orders", 1, 1)]));
    register(&mut cluster, 1, true, 10).unwrap();
    for (setting, is_remembered) in [
        (("remote.storage.enable", "true"), false),
        (("cleanup.policy", "compact"), true),
        (("cleanup.policy", "delete"), true),
        (("remote.log.copy.disable", "true"), true),
    ] {
        alter(&mut cluster, "orders", &[setting]).unwrap();
        let stored = cluster.state().stored::<RemoteCompaction>(&ConfigResource::topic("orders"));
        assert_eq!(stored.is_some(), is_remembered, "after {setting:?}");
    }
}
