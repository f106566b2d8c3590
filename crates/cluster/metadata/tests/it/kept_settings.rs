//! Settings on which a guarantee of the brokers depends cannot be removed by accident.

use crate::support::*;
use chronik_config::AlterOp;
use chronik_metadata::cluster::*;
use chronik_metadata::records::FeatureRangeRecord;
use chronik_types::ErrorCode;

/// Returns a cluster with one Chronik broker, an object store, and the topics `a` and `b` of two partitions each.
fn cluster() -> Cluster {
    let file = [("chronik.tier.url".to_owned(), "s3://bucket".to_owned())].into();
    let mut cluster = Cluster::of(0).with_options(ClusterOptions { file, ..options() });
    let mut broker = registration(1);
    for feature in [TIER_FEATURE, CHRONIK_FEATURE] {
        broker.features.push(FeatureRangeRecord {
            name: name(feature.name),
            max_supported_version: feature.max,
            ..Default::default()
        });
    }
    let epoch = cluster.ask(broker).unwrap();
    cluster.ask(heartbeat(1, epoch)).unwrap();
    cluster.ask(create(vec![topic("a", 2, 1), topic("b", 2, 1)]));
    cluster
}

/// Sets each `KEY=VALUE` of `line`, and deletes each `KEY`.
fn alter(cluster: &mut Cluster, resource: &ConfigResource, line: &str) -> Result<(), CommandError> {
    let changes = line.split(' ').map(|word| match word.split_once('=') {
        Some((key, value)) => (name(key), AlterOp::Set, Some(name(value))),
        None => (name(word), AlterOp::Delete, None),
    });
    let resources = vec![(resource.clone(), changes.collect())];
    cluster.ask(AlterConfigs { principal: None, resources, validate_only: false }).remove(0).1
}

fn replace(cluster: &mut Cluster, resource: &ConfigResource, line: &str) -> Result<(), CommandError> {
    let wanted = line.split(' ').filter_map(|word| word.split_once('='));
    let wanted = wanted.map(|(key, value)| (name(key), Some(name(value))));
    let resources = vec![(resource.clone(), wanted.collect::<Vec<_>>())];
    cluster.ask(ReplaceConfigs { principal: None, resources, validate_only: false }).remove(0).1
}

#[test]
fn a_limit_that_kafka_reads_only_from_its_file_is_not_set_while_a_node_runs_kafka() {
    let line = "group.share.max.record.lock.duration.ms=600000";
    alter(&mut cluster(), &ConfigResource::all_brokers(), line).unwrap();
    let refusal = alter(&mut Cluster::of(1), &ConfigResource::all_brokers(), line).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::InvalidConfig);
}

/// Returns the topic `a` or the group `g`, whichever has this setting.
fn owner_of(setting: &str) -> ConfigResource {
    let is_of_group = setting.starts_with("chronik.share.") || setting.starts_with("errors.");
    if is_of_group { ConfigResource::new(ResourceKind::Group, "g") } else { ConfigResource::topic("a") }
}

#[test]
fn the_legacy_api_removes_what_it_leaves_out() {
    for (omitted, named) in [
        ("chronik.value.validation=id", "retention.ms=5"),
        ("confluent.value.schema.validation=true", ""),
        ("chronik.leader.rack=r", ""),
        ("chronik.table=off chronik.table.value=string chronik.grant.table=x", ""),
        ("chronik.table.interval.ms=500 chronik.table.snapshot.retention.ms=5", "chronik.table=append"),
        ("chronik.schedule.max.delay.ms=5", "chronik.schedule.target=b"),
        ("chronik.schedule.target=b chronik.grant.schedule=x", "chronik.schedule.delete.on.disable=true"),
        ("chronik.share.order=none chronik.share.retry.backoff.multiplier=3", ""),
        ("chronik.share.retry.backoff.max.ms=9", "chronik.share.retry.backoff.ms=5"),
    ] {
        let mut cluster = cluster();
        let resource = owner_of(omitted);
        let before =
            if named.contains("on.disable") { omitted.to_owned() } else { format!("{omitted} {named}") };
        alter(&mut cluster, &resource, before.trim()).unwrap();
        replace(&mut cluster, &resource, named).unwrap();
        let left = cluster.state().config(&resource).into_iter().flatten();
        assert_eq!(left.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" "), named);
    }
}

#[test]
fn the_legacy_api_refuses_a_harmful_removal_and_names_the_command() {
    for (omitted, named) in [
        ("chronik.schedule.target=b", "retention.ms=5"),
        ("chronik.table=append", "retention.ms=5"),
        ("chronik.table.closed=true", "retention.ms=5"),
        ("chronik.table.bad.records=skip", "chronik.table=append"),
        ("chronik.table.maintenance=false", "chronik.table=append"),
        ("chronik.table.snapshot.retention.ms=86400000", "chronik.table=append"),
        ("chronik.share.order=key", "share.auto.offset.reset=earliest"),
        ("chronik.share.retry.backoff.ms=5", "share.auto.offset.reset=earliest"),
        ("chronik.share.retry.backoff.multiplier=3", "chronik.share.retry.backoff.ms=5"),
        ("errors.deadletterqueue.topic.name=dlq.g", "share.auto.offset.reset=earliest"),
        ("errors.deadletterqueue.copy.record.enable=true", "errors.deadletterqueue.topic.name=dlq.g"),
    ] {
        let mut cluster = cluster();
        let resource = owner_of(omitted);
        alter(&mut cluster, &resource, &format!("{omitted} {named}")).unwrap();
        let before = cluster.state().config(&resource).cloned();
        let refusal = replace(&mut cluster, &resource, named).unwrap_err();
        let command = format!("alter {} --unset {}", resource.name, omitted.split('=').next().unwrap());
        assert!(
            refusal.code == ErrorCode::InvalidConfig && refusal.message.unwrap().contains(&command),
            "{omitted}"
        );
        assert_eq!(cluster.state().config(&resource), before.as_ref());
        replace(&mut cluster, &resource, &format!("{omitted} {named}")).unwrap();
    }
}

#[test]
fn the_legacy_api_does_not_open_a_topic_that_is_being_restored() {
    let mut cluster = cluster();
    let topic = ConfigResource::topic("a");
    alter(&mut cluster, &topic, "remote.storage.enable=true max.message.bytes=0").unwrap();
    let refusal = replace(&mut cluster, &topic, "remote.storage.enable=true").unwrap_err();
    assert_eq!(refusal.code, ErrorCode::PolicyViolation);
}

#[test]
fn a_schedule_ends_only_with_consent_and_its_keys_never_move() {
    let mut cluster = cluster();
    let topic = ConfigResource::topic("a");
    alter(&mut cluster, &topic, "chronik.schedule.target=b").unwrap();
    for change in ["target", "target=", "delete.on.disable=true", "partitioner=crc32"] {
        let refusal = alter(&mut cluster, &topic, &format!("chronik.schedule.{change}")).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidConfig, "{change}");
    }
    let topics = vec![MorePartitions { name: name("a"), count: 3, assignments: None }];
    let grow = CreatePartitions { principal: None, topics, validate_only: false, seed: Seed(1) };
    assert_eq!(cluster.ask(grow.clone()).remove(0).1.unwrap_err().code, ErrorCode::InvalidPartitions);
    alter(&mut cluster, &topic, "chronik.schedule.target chronik.schedule.delete.on.disable=true").unwrap();
    cluster.ask(grow).remove(0).1.unwrap();
}

#[test]
fn only_an_append_table_takes_a_retention() {
    let mut cluster = cluster();
    for (topic, mode) in [("a", "upsert"), ("b", "append")] {
        let settings = format!("chronik.table={mode} chronik.table.retention.ms=5");
        assert_eq!(alter(&mut cluster, &ConfigResource::topic(topic), &settings).is_ok(), mode == "append");
    }
}

#[test]
fn the_keys_of_an_upsert_table_never_move() {
    let mut cluster = cluster();
    for (topic, mode, refusal) in [("a", "upsert", Some(ErrorCode::InvalidPartitions)), ("b", "append", None)]
    {
        alter(&mut cluster, &ConfigResource::topic(topic), &format!("chronik.table={mode}")).unwrap();
        let topics = vec![MorePartitions { name: name(topic), count: 3, assignments: None }];
        let grow = CreatePartitions { principal: None, topics, validate_only: false, seed: Seed(1) };
        assert_eq!(cluster.ask(grow).remove(0).1.err().map(|error| error.code), refusal);
    }
}

#[test]
fn a_table_setting_that_is_gone_or_malformed_is_refused() {
    for (settings, remedy) in [
        ("chronik.table.exclude=password", "--closed"),
        ("chronik.table.unwrap=debezium", "ExtractNewRecordState"),
        ("chronik.table.columns=a:text", "a type"),
        ("chronik.table=append chronik.table.closed=true", "set chronik.table.columns"),
        ("chronik.table=upsert chronik.table.closed=true chronik.table.columns=a:int", "add _kafka_key"),
    ] {
        let refusal = format!("{:?}", alter(&mut cluster(), &owner_of(settings), settings));
        assert!(refusal.contains(remedy), "{refusal}");
    }
}
