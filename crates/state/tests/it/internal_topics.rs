//! The coordinators' internal topics get more replicas as the cluster grows.

use crate::support::*;
use chronik_state::cluster::*;

#[test]
fn only_an_unconfigured_topic_of_coordinators_grows_and_only_to_three() {
    let mut cluster = Cluster::of(5);
    cluster.ask(create(vec![topic("__consumer_offsets", 4, 1), topic("orders", 1, 1)]));
    let mut configured = options();
    configured.file.insert("offsets.topic.replication.factor".into(), "1".into());
    assert!(!GrowInternalTopics::is_due(cluster.state(), &configured));
    let before = cluster.partition("__consumer_offsets", 0);
    assert_eq!(cluster.ask(GrowInternalTopics), 4);
    let after = cluster.partition("__consumer_offsets", 0);
    assert_eq!((after.replicas.len(), after.rare.adding_replicas.len()), (3, 2));
    assert_eq!((after.leader, after.replicas[0], after.isr), (before.leader, before.leader, before.isr));
    assert!(!GrowInternalTopics::is_due(cluster.state(), &options()));
}
