//! Internal topics keep their settings, and follow the cluster's brokers.

use crate::support::*;
use chronik_config::AlterOp;
use chronik_metadata::cluster::*;
use chronik_types::{ErrorCode, NodeId};

const MAINTAIN: MaintainInternalTopics = MaintainInternalTopics { is_broker: true };

#[test]
fn only_an_unconfigured_topic_of_coordinators_grows_and_only_to_three() {
    let mut cluster = Cluster::of(5);
    cluster.ask(create(vec![topic("__consumer_offsets", 4, 1), topic("orders", 1, 1)]));
    let mut configured = options();
    configured.file.insert("offsets.topic.replication.factor".into(), "1".into());
    assert!(!MAINTAIN.is_due(cluster.state(), &configured));
    let before = cluster.partition("__consumer_offsets", 0);
    assert_eq!(cluster.ask(MAINTAIN), 4);
    let after = cluster.partition("__consumer_offsets", 0);
    assert_eq!((after.replicas.len(), after.rare.adding_replicas.len()), (3, 2));
    assert_eq!((after.leader, after.replicas[0], after.isr), (before.leader, before.leader, before.isr));
    assert!(!MAINTAIN.is_due(cluster.state(), &options()));
}

#[test]
fn the_catalog_is_safe_from_defaults_and_from_requests() {
    let mut cluster = Cluster::of(1);
    cluster.ask(create(vec![topic(REMOTE_LOG_METADATA_TOPIC, 1, 1)]));
    let catalog = ConfigResource::topic(REMOTE_LOG_METADATA_TOPIC);
    assert_eq!(&*cluster.state().config(&catalog).unwrap()["retention.bytes"], "-1");
    let mut alter = |key, operation, value: &str| {
        let resources = vec![(catalog.clone(), vec![(name(key), operation, Some(name(value)))])];
        cluster
            .ask(AlterConfigs { principal: None, resources, validate_only: false })
            .remove(0)
            .1
            .map_err(|refused| refused.code)
    };
    assert_eq!(alter("retention.ms", AlterOp::Set, "1000"), Err(ErrorCode::PolicyViolation));
    assert_eq!(alter("retention.bytes", AlterOp::Delete, ""), Err(ErrorCode::PolicyViolation));
    assert_eq!(alter("cleanup.policy", AlterOp::Append, "compact"), Err(ErrorCode::PolicyViolation));
    assert_eq!(alter("chronik.value.validation", AlterOp::Set, "id"), Err(ErrorCode::PolicyViolation));
    assert_eq!(alter("min.insync.replicas", AlterOp::Set, "1"), Ok(()));

    let mut tiering = options();
    tiering.file.insert("remote.log.storage.system.enable".into(), "true".into());
    let mut cluster = cluster.with_options(tiering);
    let configs = vec![(name("remote.storage.enable"), Some(name("true")))];
    cluster.ask(create(vec![NewTopic { configs, ..topic("tiered", 1, 1) }])).remove(0).1.unwrap();
    let mut delete = |topic| {
        let deleted = cluster.ask(DeleteTopics { topics: vec![TopicRef::Name(name(topic))] }).remove(0);
        deleted.result.map_err(|refused| refused.code)
    };
    assert_eq!(delete(REMOTE_LOG_METADATA_TOPIC), Err(ErrorCode::PolicyViolation));
    assert_eq!([delete("tiered"), delete(REMOTE_LOG_METADATA_TOPIC)], [Ok(()), Ok(())]);
}

#[test]
fn an_internal_topic_is_created_with_its_pinned_settings_whatever_other_topics_exist() {
    let mut cluster = Cluster::of(1);
    let mut try_create = |topic_name, policy| {
        let configs = vec![(name("cleanup.policy"), Some(name(policy)))];
        let created = cluster.ask(create(vec![NewTopic { configs, ..topic(topic_name, 1, 1) }])).remove(0).1;
        created.map(drop).map_err(|refused| refused.code)
    };
    assert_eq!(try_create("_.transaction_state", "delete"), Ok(()));
    assert_eq!(try_create("__transaction_state", "delete"), Err(ErrorCode::PolicyViolation));
    assert_eq!(try_create("__transaction_state", "compact"), Ok(()));
}

#[test]
fn an_existing_topic_gets_the_pinned_settings_that_it_lacks() {
    let mut cluster = Cluster::of(1);
    cluster.ask(create(vec![topic("_schemas", 1, 1)]));
    let mut with_registry = options();
    with_registry.file.insert("chronik.registry.listener".into(), ":8081".into());
    let mut cluster = cluster.with_options(with_registry.clone());
    assert_eq!(cluster.ask(MAINTAIN), 2);
    assert_eq!(
        &*cluster.state().config(&ConfigResource::topic("_schemas")).unwrap()["cleanup.policy"],
        "compact"
    );
    assert!(!MAINTAIN.is_due(cluster.state(), &with_registry));
}

#[test]
fn the_change_feed_follows_the_brokers() {
    let separate = MaintainInternalTopics { is_broker: false };
    let form = CreateMetaTopic { expected: Vec::new(), led_ms: 0, grace_ms: 0, seed: Seed(1) };
    let mut cluster = Cluster::of(4);
    cluster.ask(form.clone());
    assert!(!separate.is_due(cluster.state(), &options()));
    cluster.ask(UnregisterBroker { id: NodeId(1) }).unwrap();
    assert_eq!(cluster.ask(separate), 1);
    let feed = cluster.partition(META_TOPIC, 0);
    assert_eq!(
        (&feed.rare.removing_replicas[..], &feed.rare.adding_replicas[..]),
        (&[NodeId(1)][..], &[NodeId(4)][..])
    );
    assert!(!separate.is_due(cluster.state(), &options()));

    // The other replicas go before the new one has caught up.
    for id in [2, 3] {
        cluster.ask(UnregisterBroker { id: NodeId(id) }).unwrap();
    }
    cluster.ask(separate);
    cluster.ask(form);
    assert_eq!(cluster.partition(META_TOPIC, 0).leader, NodeId(4));
}
