//! Random histories in which stream threads join, go silent, leave and crash, topics and settings change, and the
//! coordinator fails over.
//!
//! Invariants: no task is active in two threads, no process has two replicas of a task, replaying the log gives the
//! coordinator's state, and all tasks are assigned evenly once the faults stop.

use chronik_types::SortedSet;
use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Beat(usize),
    BeatWithLostReply(usize),
    Leave(usize),
    Restart(usize),
    Pass(i64),
    Standbys(u8),
    /// The changelog is deleted, or created again.
    ToggleChangelog,
    FailOver,
    /// The log refuses the records of this thread's heartbeat.
    Refuse(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let thread = || 0usize..6;
    let step = prop_oneof![
        16 => thread().prop_map(Step::Beat),
        2 => thread().prop_map(Step::BeatWithLostReply),
        2 => thread().prop_map(Step::Leave),
        1 => thread().prop_map(Step::Restart),
        3 => (0i64..15_000).prop_map(Step::Pass),
        1 => (0u8..3).prop_map(Step::Standbys),
        1 => Just(Step::ToggleChangelog),
        1 => Just(Step::FailOver),
        1 => thread().prop_map(Step::Refuse),
    ];
    proptest::collection::vec(step, 1..80)
}

fn act(world: &mut World, threads: &mut [Thread], step: &Step) {
    match *step {
        Step::Beat(at) => _ = threads[at].beat(world),
        Step::BeatWithLostReply(at) => _ = threads[at].clone().beat(world),
        Step::Leave(at) => _ = threads[at].leave(world, if at.is_multiple_of(2) { -2 } else { -1 }),
        Step::Restart(at) => {
            threads[at].forget();
            threads[at].id.push('x');
        }
        Step::Pass(ms) => world.pass(ms),
        Step::Standbys(count) => configure(world, "num.standby.replicas", &count.to_string()),
        Step::ToggleChangelog => match world.cluster.topics.remove("counts") {
            Some(_) => world.cluster.version += 1,
            None => _ = world.cluster.create("counts", 5),
        },
        Step::FailOver => _ = world.fail_over(),
        Step::Refuse(at) => {
            world.refuses = true;
            world.start(from_member(threads[at].request(), 1, 0).into());
            world.refuses = false;
            world.replies.clear();
        }
    }
}

/// Checks what the threads that are still members believe they run.
fn check(world: &World, threads: &[Thread]) {
    let Some(group) = world.shard.state().streams.get("app") else { return };
    let mut active = SortedSet::new();
    let mut replicas = SortedSet::new();
    for thread in threads.iter().filter(|thread| group.members.contains_key(&*thread.id)) {
        assert!(each(&thread.active).all(|task| active.insert(task)), "active twice: {threads:#?}");
        let mut all = each(&thread.active).chain(each(&thread.standby));
        assert!(all.all(|task| replicas.insert((&thread.process, task))), "twice in a process: {threads:#?}");
    }
    assert!(world.shard.streams.is_empty() || !group.members.is_empty());
}

fn run(steps: &[Step]) {
    let mut world = world(5);
    let mut threads = ["a1", "a2", "b1", "b2", "c1", "c2"].map(Thread::new);
    for thread in threads.iter_mut().step_by(2) {
        thread.instance = Some(thread.id.as_str().into());
    }
    for step in steps {
        act(&mut world, &mut threads, step);
        check(&world, &threads);
    }
    world.fail_over();
    world.cluster.create("counts", 5);
    configure(&mut world, "num.standby.replicas", "1");
    // The threads go on while the sessions of crashed ones expire.
    for _ in 0..4 {
        world.pass(15_000);
        for at in 0..threads.len() {
            act(&mut world, &mut threads, &Step::Beat(at));
            check(&world, &threads);
        }
    }
    converge(&mut world, &mut threads);
    let count =
        |of: fn(&Thread) -> &Tasks| threads.iter().map(|thread| each(of(thread)).count()).collect::<Vec<_>>();
    let active = count(|thread| &thread.active);
    let standby = count(|thread| &thread.standby);
    assert_eq!((active.iter().sum::<usize>(), standby.iter().sum::<usize>()), (10, 5));
    assert!(active.iter().all(|count| (1..=2).contains(count)), "{active:?}");
}

#[test]
fn a_thread_that_missed_its_promotion_closes_the_standby_before_a_sibling_gets_the_task() {
    use Step::{Beat, BeatWithLostReply as Lost, Leave};
    run(&[Beat(5), Beat(0), Leave(5), Lost(0), Beat(1), Beat(2), Lost(0), Beat(1)]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn a_task_is_active_once_and_once_in_each_process(steps in steps()) {
        run(&steps);
    }
}
