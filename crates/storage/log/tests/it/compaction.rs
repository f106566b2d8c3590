//! Tests compaction against a model, with a power failure or an injected error at every mutating disk operation.
//!
//! After any failure: each key has the same latest value as in the uncompacted log; offsets do not change; a read at
//! any offset returns the next existing record; records of aborted transactions are not returned; and the producers'
//! last sequence numbers are known.

mod world;

use chronik_fakes::disk::{Failure, Fault};
use proptest::prelude::*;
use proptest::test_runner::Config;
use world::{Op, World};

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        10 => (0..6u8, any::<bool>(), 0..5u8).prop_map(|(key, tombstone, codec)| Op::Put { key, tombstone, codec }),
        6 => (0..6u8, 2..5u8, 0..5u8).prop_map(|(key, records, codec)| Op::PutMany { key, records, codec }),
        3 => (0..3u8, 0..6u8).prop_map(|(producer, key)| Op::Begin { producer, key }),
        3 => (0..3u8, any::<bool>()).prop_map(|(producer, commit)| Op::End { producer, commit }),
        3 => Just(Op::Sync),
        1 => Just(Op::RotateJournal),
        1 => Just(Op::Checkpoint),
        2 => Just(Op::Roll),
        6 => (1..60u8, any::<bool>()).prop_map(|(keys, whole)| Op::Clean { keys, whole }),
        1 => Just(Op::Wait),
        1 => Just(Op::Retention),
        1 => (0..100u8).prop_map(|percent| Op::DeleteRecords { percent }),
        1 => (50..100u8).prop_map(|percent| Op::Truncate { percent }),
        1 => Just(Op::CloseAndOpen),
        1 => Just(Op::Crash),
    ]
}

fn script() -> impl Strategy<Value = Vec<Op>> {
    prop::collection::vec(op(), 5..40)
}

/// `PROPTEST_CASES` overrides `cases`.
fn config(cases: u32) -> Config {
    Config { cases, failure_persistence: None, max_shrink_iters: 300, ..Config::default() }
}

/// Runs the script and returns the number of operations run. A power failure ends it early.
fn run(world: &mut World, script: &[Op]) -> usize {
    for (at, &op) in script.iter().enumerate() {
        world.run(op);
        if world.disk.is_off() {
            world.crash();
            return at + 1;
        }
    }
    script.len()
}

fn operations(script: &[Op], seed: u64) -> u64 {
    let mut baseline = World::new(seed);
    let before = baseline.disk.operations();
    run(&mut baseline, script);
    baseline.check();
    baseline.disk.operations() - before
}

#[test]
fn a_transaction_replaces_no_value_until_its_marker_is_durable() {
    let mut world = World::new(0);
    for op in [
        Op::Put { key: 0, tombstone: false, codec: 0 },
        Op::Begin { producer: 0, key: 0 },
        Op::Roll,
        Op::CloseAndOpen,
        Op::End { producer: 0, commit: true },
        Op::Clean { keys: 10, whole: true },
        Op::Truncate { percent: 50 },
    ] {
        world.run(op);
        world.check();
    }
}

proptest! {
    #![proptest_config(config(30))]

    #[test]
    fn a_compacted_log_matches_the_model(script in script(), seed: u64) {
        let mut world = World::new(seed);
        for op in script {
            world.run(op);
            world.check();
        }
        world.run(Op::Roll);
        world.run(Op::Sync);
        world.run(Op::Clean { keys: 255, whole: true });
        world.check();
        world.run(Op::CloseAndOpen);
        world.check();
    }
}

proptest! {
    #![proptest_config(config(2))]

    #[test]
    fn compaction_survives_a_power_failure_at_any_point(script in script(), seed: u64) {
        for at in 0..operations(&script, seed) {
            let mut world = World::new(seed.wrapping_add(at));
            world.disk.power_off_after(at);
            let done = run(&mut world, &script);
            world.check();
            run(&mut world, &script[done..]);
            world.run(Op::CloseAndOpen);
            world.check();
        }
    }

    #[test]
    fn compaction_survives_any_failed_operation(script in script(), seed: u64, full: bool) {
        for at in 0..operations(&script, seed) {
            let mut world = World::new(seed.wrapping_add(at));
            let kind = if full { std::io::ErrorKind::StorageFull } else { std::io::ErrorKind::Other };
            let failure = Failure::Error(kind);
            world.disk.inject(Fault { operation: None, path: String::new(), after: at, times: 1, failure });
            run(&mut world, &script);
            world.check();
            world.crash();
            world.check();
        }
    }
}
