//! Times plans for 100 brokers in three racks and 100,000 partitions with three replicas, from the cluster's state to
//! the moves. Run `cargo bench -p chronik-metadata --bench plan`.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a bench that cannot go on fails, and prints")]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]

use std::time::Instant;

use chronik_calls::balance::{Disks, Load, PartitionLoad};
use chronik_metadata::cluster::{ClusterState, Random, Seed};
use chronik_metadata::planner::{self, BrokerState, Goal, Placement};
use chronik_metadata::records::{Change, PartitionRecord, RegisterBrokerRecord, TopicRecord};
use chronik_types::{NodeId, PartitionIndex, TopicId};

const BROKERS: i32 = 100;
const PARTITIONS: i32 = 100_000;

fn main() {
    println!("| topics | case | goal | moves | ms |\n| --- | --- | --- | --- | --- |");
    for topics in [100, 10_000] {
        let even = state(topics, 100);
        let grown = state(topics, 90);
        let cases = [
            ("ten hot brokers", &even, load(&even), None),
            ("ten hot and ten new brokers", &grown, load(&grown), None),
            ("ten new brokers, load unknown", &grown, Load::default(), None),
            ("a broker is given up", &even, load(&even), Some(0_usize)),
        ];
        for (case, state, load, lost) in cases {
            for goal in [Goal::Maintain, Goal::Balance] {
                let start = Instant::now();
                let mut cluster = state.planner_input(&load);
                if let Some(lost) = lost {
                    cluster.brokers[lost].state = BrokerState::GivenUp;
                }
                let moves = planner::plan(&cluster, goal).moves.len();
                println!("| {topics} | {case} | {goal:?} | {moves} | {} |", start.elapsed().as_millis());
            }
        }
    }
}

/// Returns a cluster whose topics were placed on the first `used` brokers.
fn state(topics: i32, used: usize) -> ClusterState {
    let mut random = Random::new(Seed(1));
    let mut state = ClusterState::default();
    for id in 0..BROKERS {
        let rack = Some((id % 3).to_string().into());
        state.apply(&Change::new(RegisterBrokerRecord {
            broker_id: NodeId(id),
            rack,
            fenced: false,
            ..Default::default()
        }));
    }
    let brokers = state.planner_input(&Load::default()).brokers;
    let placement = Placement { partitions: PARTITIONS / topics, replication_factor: 3, leader_rack: None };
    for topic in 0..topics {
        let topic_id = TopicId(random.id());
        state.apply(&Change::new(TopicRecord {
            name: format!("t{topic}").into(),
            topic_id,
            ..Default::default()
        }));
        let placed = planner::place(placement, &brokers[..used], &mut |bound| random.below(bound)).unwrap();
        for (replicas, index) in placed.into_iter().zip(0..) {
            state.apply(&Change::new(PartitionRecord {
                topic_id,
                partition_id: PartitionIndex(index),
                leader: replicas[0],
                isr: replicas.to_vec(),
                replicas: replicas.to_vec(),
                ..Default::default()
            }));
        }
    }
    state
}

/// Returns Zipf-distributed loads. Partitions led by the first ten brokers get four times the rate; a fifth are idle.
fn load(state: &ClusterState) -> Load {
    let mut random = Random::new(Seed(2));
    let disks = Disks { total_bytes: 16 << 40, free_bytes: 8 << 40, room_bytes: 8 << 40, busy_percent: 0 };
    let mut load = Load { brokers: (0..BROKERS).map(|id| (NodeId(id), disks)).collect(), ..Load::default() };
    for topic in state.topics() {
        for (index, partition) in &topic.partitions {
            let highest = if partition.leader.0 < 10 { 4 << 20 } else { 1 << 20 };
            let bytes_in = if random.below(5) == 0 { 0 } else { highest / (1 + random.below(1000) as u64) };
            let size_bytes = bytes_in * 3600 * (1 + random.below(24) as u64);
            let bytes_out = bytes_in * random.below(4) as u64;
            let measured = PartitionLoad { size_bytes, bytes_in, bytes_out, follower_bytes_out: 0 };
            load.partitions.insert((topic.id, *index), measured);
        }
    }
    load
}
