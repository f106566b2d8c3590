//! The topics that an image reports as recently changed.

use crate::support::*;
use chronik_metadata::cluster::*;
use chronik_types::{NodeId, Offset};

/// Publishes an image. Returns the changed topics, and whether the listing has changed, since `end`.
fn since(cluster: &mut Cluster, end: Offset) -> (Option<String>, bool) {
    let recent = cluster.committed.publish().unwrap().image.recent.clone();
    let topics =
        recent.topics_since(end).map(|names| names.map(|name| &**name).collect::<Vec<_>>().join(" "));
    (topics, recent.has_listing_changed_since(end))
}

#[test]
fn only_what_an_assignment_depends_on_counts() {
    let mut cluster = Cluster::of(3);
    cluster.ask(create(vec![topic("a", 2, 2), topic("b", 2, 2)]));
    let start = cluster.committed.publish().unwrap().image.end;
    cluster.ask(FenceBrokers::one(NodeId(1), cluster.epoch(1))).unwrap();
    cluster.ask(registration(4)).unwrap();
    assert_eq!(since(&mut cluster, start), (Some(String::new()), false));

    let topics = vec![MorePartitions { name: name("a"), count: 3, assignments: None }];
    cluster.ask(CreatePartitions { principal: None, topics, validate_only: false, seed: Seed(1) });
    assert_eq!(since(&mut cluster, start), (Some("a".into()), false));

    let grown = cluster.committed.end();
    cluster.ask(DeleteTopics { topics: vec![TopicRef::Name(name("b"))] });
    assert_eq!(since(&mut cluster, grown), (Some("b".into()), true));
    assert_eq!(since(&mut cluster, start), (Some("b a".into()), true));

    let deleted = cluster.committed.end();
    cluster.ask(RegisterBroker { rack: Some(name("r")), ..registration(2) }).unwrap();
    assert_eq!(since(&mut cluster, deleted), (None, false));
}

#[test]
fn what_is_forgotten_may_have_changed() {
    let mut cluster = Cluster::of(1);
    let mut ends = vec![cluster.committed.publish().unwrap().image.end];
    for round in 0..2 {
        let topics = (0..600).map(|at| topic(&format!("t{round}-{at}"), 1, 1)).collect();
        cluster.ask(CreateTopics { seed: Seed(round << 70 | 5), ..create(topics) });
        ends.push(cluster.committed.publish().unwrap().image.end);
    }
    let recent = &cluster.committed.image().recent;
    let counts: Vec<_> = ends.iter().map(|end| recent.topics_since(*end).map(Iterator::count)).collect();
    assert_eq!(counts, [None, Some(600), Some(0)]);
}
