//! Topologies: which are refused, which topics they need, and their descriptions.

use chronik_wire::messages::streams_group_heartbeat_request::CopartitionGroup;
use chronik_wire::messages::streams_group_topology_description_update_request::{
    TopologyDescription, TopologyDescriptionNode, TopologyDescriptionSubtopology,
};
use expect_test::expect;

use super::*;

/// Returns what the first member of a group with this topology is told, given topics `two`, `four` and `six`.
fn first_answer(subtopologies: Vec<Subtopology>) -> String {
    let mut world = world(1);
    for (name, partitions) in [("two", 2), ("four", 4), ("six", 6)] {
        world.cluster.create(name, partitions);
    }
    Thread { topology: Topology { epoch: 0, subtopologies }, ..Thread::new("a") }.told(&mut world)
}

fn joined(mut subtopology: Subtopology) -> Subtopology {
    subtopology.copartition_groups = vec![CopartitionGroup {
        source_topics: (0..subtopology.source_topics.len() as i16).collect(),
        repartition_source_topics: (0..subtopology.repartition_source_topics.len() as i16).collect(),
        ..Default::default()
    }];
    subtopology
}

fn fixed(mut subtopology: Subtopology, partitions: i32) -> Subtopology {
    subtopology.repartition_source_topics[0].partitions = partitions;
    subtopology
}

#[test]
fn an_application_starts_once_its_topics_exist() {
    let mut world = World::new(GroupConfig::default());
    let mut thread = Thread::new("a");
    let mut told = thread.told(&mut world);
    for (topic, partitions) in [("lines", 2), ("words", 2), ("counts", 2), ("lines", 3)] {
        writeln!(told, "{}; then {topic} has {partitions} partitions", describe(&mut world).group_state)
            .unwrap();
        world.cluster.create(topic, partitions);
        world.pass(2000);
        told += &thread.told(&mut world);
    }
    expect![[r"
        a: epoch 1, active [], standby []
          status 5: Tasks are assigned when the initial rebalance delay has passed.
          status 1: Source topics lines are missing.
        NotReady; then lines has 2 partitions
        a: epoch 1, active [], standby []
          status 5: Tasks are assigned when the initial rebalance delay has passed.
          status 3: Internal topics are missing: counts, words
          create counts with 2 partitions
          create words with 2 partitions
        NotReady; then words has 2 partitions
        a: epoch 4, active [], standby []
          status 3: Internal topics are missing: counts
          create counts with 2 partitions
        NotReady; then counts has 2 partitions
        a: epoch 5, active [0_0 0_1 1_0 1_1], standby []
        Stable; then lines has 3 partitions
        a: epoch 5, active [], standby []
          status 2: The topology needs topic words with 3 partitions, but it has 2.
    "]]
    .assert_eq(&told);
    world.fail_over();
}

#[test]
fn internal_topics_get_the_partition_counts_of_their_inputs_and_joins() {
    let writer = |id, source, sink| subtopology(id, &[source], &[], &[sink], &[]);
    let told = [
        // A chain, listed against its direction.
        vec![
            subtopology("0", &[], &["r2"], &[], &["log"]),
            subtopology("1", &[], &["r1"], &["r2"], &[]),
            writer("2", "six", "r1"),
        ],
        // A join with a source topic, of repartition topics alone, and with one that has a fixed count.
        vec![writer("0", "six", "r"), joined(subtopology("1", &["two"], &["r"], &[], &["log"]))],
        vec![
            writer("0", "two", "r1"),
            writer("1", "four", "r2"),
            joined(subtopology("2", &[], &["r1", "r2"], &[], &[])),
        ],
        vec![
            writer("0", "two", "r1"),
            writer("1", "four", "r2"),
            fixed(joined(subtopology("2", &[], &["r1", "r2"], &[], &[])), 3),
        ],
        // A source topic that is its own changelog.
        vec![subtopology("0", &["two"], &[], &[], &["two"])],
        vec![joined(subtopology("0", &["two", "four"], &[], &[], &[]))],
        vec![writer("0", "six", "r"), fixed(joined(subtopology("1", &["two"], &["r"], &[], &[])), 3)],
        vec![writer("0", "two", "r"), fixed(subtopology("1", &[], &["r"], &[], &[]), i32::MAX)],
    ];
    expect![[r"
        a: epoch 2, active [], standby []
          status 3: Internal topics are missing: log, r1, r2
          create log with 6 partitions
          create r1 with 6 partitions
          create r2 with 6 partitions
        a: epoch 2, active [], standby []
          status 3: Internal topics are missing: log, r
          create log with 2 partitions
          create r with 2 partitions
        a: epoch 2, active [], standby []
          status 3: Internal topics are missing: r1, r2
          create r1 with 4 partitions
          create r2 with 4 partitions
        a: epoch 2, active [], standby []
          status 3: Internal topics are missing: r1, r2
          create r1 with 3 partitions
          create r2 with 3 partitions
        a: epoch 2, active [0_0 0_1], standby []
        a: epoch 2, active [], standby []
          status 2: Copartitioned topics need equal partition counts: four=4, two=2
        a: epoch 2, active [], standby []
          status 2: Repartition topic r has 3 partitions, but is copartitioned with topics of 2.
        a: epoch 2, active [], standby []
          status 2: The topology reads 2147483649 partitions, but a streams group may read at most 40000.
    "]]
    .assert_eq(&told.map(first_answer).concat());
}

#[test]
fn a_topology_that_no_topics_could_serve_is_refused() {
    let plain = || subtopology("0", &["two"], &[], &[], &["log"]);
    let changed = |change: fn(&mut Subtopology)| {
        let mut subtopology = plain();
        change(&mut subtopology);
        vec![subtopology]
    };
    let told = [
        changed(|it| it.source_topic_regex = names(&["t.*"])),
        changed(|it| it.state_changelog_topics[0].partitions = 2),
        changed(|it| it.source_topics.clear()),
        changed(|it| {
            it.copartition_groups =
                vec![CopartitionGroup { source_topics: vec![0, -1], ..Default::default() }];
        }),
        changed(|it| it.state_changelog_topics[0].topic_configs = vec![KeyValue::default(); 2]),
        changed(|it| it.repartition_sink_topics = vec!["x".repeat(200).into(); 6000]),
        vec![plain(), plain()],
        vec![subtopology("0", &[], &["r1"], &["r2"], &[]), subtopology("1", &[], &["r2"], &["r1"], &[])],
    ];
    expect![[r"
        a: INVALID_REQUEST A source cannot be a pattern. Name its topics, or use group.protocol=classic.
        a: STREAMS_INVALID_TOPOLOGY Changelog topic log asks for 2 partitions, but gets one for each task.
        a: STREAMS_INVALID_TOPOLOGY Subtopology 0 reads no topic.
        a: STREAMS_INVALID_TOPOLOGY A copartition group of subtopology 0 refers to a topic that it does not read.
        a: STREAMS_INVALID_TOPOLOGY Topic configuration  is listed twice.
        a: STREAMS_INVALID_TOPOLOGY The topology is larger than a batch of __consumer_offsets may be.
        a: STREAMS_INVALID_TOPOLOGY Subtopology 0 is listed twice.
        a: STREAMS_INVALID_TOPOLOGY Repartition topic r1 has no partition count: nothing writes to it, or only a loop does.
    "]].assert_eq(&told.map(first_answer).concat());
}

#[test]
fn a_topology_cannot_be_changed_and_an_older_one_is_reported() {
    let mut world = world(1);
    let with =
        |id, epoch, subtopologies| Thread { topology: Topology { epoch, subtopologies }, ..Thread::new(id) };
    let threads = [
        with("a", 1, word_count()),
        with("b", 1, word_count().into_iter().rev().collect()),
        with("c", 2, word_count()),
        with("d", 1, word_count()[..1].to_vec()),
        with("e", 0, word_count()[..1].to_vec()),
    ];
    expect![[r"
        a: epoch 2, active [0_0 1_0], standby []
        b: epoch 3, active [], standby [1_0]
        c: INVALID_REQUEST A group's topology cannot be changed. Use a new application.id, or stop all instances and delete the group.
        d: INVALID_REQUEST A group's topology cannot be changed. Use a new application.id, or stop all instances and delete the group.
        e: epoch 4, active [], standby [1_0]
          status 0: This member runs topology epoch 0, but the group is at 1.
    "]].assert_eq(&threads.map(|mut thread| thread.told(&mut world)).concat());
}

fn push(world: &mut World, member: &str, topology_epoch: i32, node_type: i8, nodes: usize) -> ErrorCode {
    let node = TopologyDescriptionNode { name: "n".repeat(100).into(), node_type, ..Default::default() };
    let subtopologies =
        vec![TopologyDescriptionSubtopology { subtopology_id: "0".into(), nodes: vec![node; nodes] }];
    let request = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: "app".into(),
        member_id: member.into(),
        topology_epoch,
        topology_description: TopologyDescription { subtopologies, global_stores: Vec::new() },
    };
    code(StreamsGroupTopologyDescriptionUpdateRequest::reply(world.ask(request.into())).unwrap())
}

#[test]
fn a_description_is_asked_for_once_and_outlives_the_coordinator() {
    let mut world = world(1);
    let mut a = Thread::new("a");
    let mut b = Thread::new("b");
    let is_asked = |thread: &mut Thread, world: &mut World| {
        thread.beat(world).unwrap().response.topology_description_required
    };
    assert!(is_asked(&mut a, &mut world) && !is_asked(&mut b, &mut world));
    assert_eq!(describe(&mut world).topology_description_status, 1);
    world.pass(30_000);
    assert!(is_asked(&mut a, &mut world), "nothing has arrived");
    assert!(!is_asked(&mut a, &mut world));

    assert_eq!(push(&mut world, "stranger", 0, 1, 1), ErrorCode::UnknownMemberId);
    assert_eq!(push(&mut world, "a", 1, 1, 1), ErrorCode::InvalidRequest);
    assert_eq!(push(&mut world, "a", 0, 9, 1), ErrorCode::InvalidRequest);
    assert_eq!(push(&mut world, "a", 0, 1, 6000), ErrorCode::StreamsTopologyDescriptionUpdateFailed);
    world.pass(30_000);
    assert!(!is_asked(&mut a, &mut world), "it would be too large again");

    assert_eq!(push(&mut world, "a", 0, 2, 3), ErrorCode::None);
    let records = world.log.len();
    assert_eq!((push(&mut world, "a", 0, 2, 3), world.log.len()), (ErrorCode::None, records));
    world.fail_over();
    assert!(!is_asked(&mut a, &mut world));
    let described = describe(&mut world);
    let nodes = &described.topology_description.unwrap().subtopologies[0].nodes;
    assert_eq!((described.topology_description_status, nodes.len(), nodes[2].node_type), (3, 3, 2));
    assert!(is_asked(&mut Thread::new("c"), &mut world), "a new member may run new code");
}
