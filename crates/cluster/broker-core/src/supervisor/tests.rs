//! The supervisor, with tasks that write a transcript of their runs.

use std::future::{pending, poll_fn};
use std::task::{Poll, Waker};

use chronik_runtime::env::{self, Blocking, Connecting, Destination, OwnedTask, Urgency};
use chronik_types::Millis;

use super::*;

const KIND: Kind = Kind::per_topic("test");

#[derive(Default)]
struct World {
    elapsed: Arc<Mutex<Duration>>,
    spawned: Mutex<Vec<env::Task>>,
    transcript: Mutex<Vec<String>>,
}

impl Env for World {
    fn now(&self) -> Millis {
        Millis(0)
    }
    fn elapsed(&self) -> Duration {
        *self.elapsed.lock()
    }
    fn random(&self) -> u128 {
        0
    }
    fn sleep(&self, duration: Duration) -> env::Task {
        let due = self.elapsed() + duration;
        let elapsed = Arc::clone(&self.elapsed);
        Box::pin(poll_fn(move |_| if *elapsed.lock() >= due { Poll::Ready(()) } else { Poll::Pending }))
    }
    fn spawn(&self, task: OwnedTask) {
        self.spawned.lock().push(task.into_future());
    }
    fn connect(&self, _: &str, _: u16, _: Destination) -> Connecting {
        Box::pin(pending())
    }
    fn block(&self, _: Urgency, work: Blocking) {
        work();
    }
    fn survives_panics(&self) -> bool {
        true
    }
    fn halt(&self, reason: &str) {
        panic!("{reason}");
    }
}

/// Writes to the transcript when it is created and dropped.
struct Alive(Arc<World>, &'static str);

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.transcript.lock().push(format!("-{}", self.1));
    }
}

impl World {
    fn with_supervisor(paused: &[Name]) -> (Arc<World>, Arc<Supervisor>) {
        let world = Arc::new(World::default());
        let env: Arc<dyn Env> = world.clone();
        let tasks = Tasks::new(Arc::clone(&env));
        (world, Supervisor::new(&env, &tasks, &Arc::new(Engine::new(&tasks)), paused))
    }

    fn alive(self: &Arc<Self>, name: &'static str) -> Alive {
        self.transcript.lock().push(format!("+{name}"));
        Alive(Arc::clone(self), name)
    }

    /// Lets time pass, polls the tasks with the newest first, and returns what they have done.
    fn pass(&self, ms: u64) -> String {
        *self.elapsed.lock() += Duration::from_millis(ms);
        let mut cx = std::task::Context::from_waker(Waker::noop());
        for _ in 0..10 {
            let mut tasks = std::mem::take(&mut *self.spawned.lock());
            tasks.reverse();
            tasks.retain_mut(|task| task.as_mut().poll(&mut cx).is_pending());
            self.spawned.lock().splice(..0, tasks.into_iter().rev());
        }
        std::mem::take(&mut *self.transcript.lock()).join(" ")
    }

    fn plan(&self, supervisor: &Arc<Supervisor>, revise: impl FnOnce(&mut Plan)) -> String {
        let mut plan = Plan::new(supervisor);
        revise(&mut plan);
        supervisor.owner.spawn(plan.carry_out());
        self.pass(0)
    }
}

fn areas(supervisor: &Supervisor) -> Vec<&'static str> {
    supervisor.statuses().iter().flat_map(|status| &status.problems).map(|reported| reported.area).collect()
}

#[test]
fn a_task_follows_its_predecessor_and_ends_only_under_review() {
    let (world, supervisor) = World::with_supervisor(&[]);
    let revise = |topic: &str, epoch: Option<&'static str>| {
        world.plan(&supervisor, |plan| {
            plan.review_subject(KIND, &topic.into());
            let Some(epoch) = epoch else { return };
            plan.want_fn(
                KIND.of(&topic.into(), Part::Whole),
                epoch,
                &world,
                move |world, context| async move {
                    let alive = world.alive(epoch);
                    context.tasks.spawn(async move {
                        pending::<()>().await;
                        drop(alive);
                    });
                    pending().await
                },
            );
        })
    };
    assert_eq!(revise("a", Some("a1")), "+a1");
    assert_eq!(revise("b", Some("b1")), "+b1");
    assert_eq!(revise("a", Some("a1")), "");
    assert_eq!(revise("a", Some("a2")), "-a1 +a2");
    assert_eq!(revise("a", None), "-a2");
    assert_eq!(world.plan(&supervisor, |plan| plan.review(KIND)), "-b1");
    assert_eq!(supervisor.statuses(), []);
}

#[test]
fn failures_back_off_and_are_reported_until_there_is_progress() {
    let (world, supervisor) = World::with_supervisor(&[]);
    let run = async |world: Arc<World>, context: Context| {
        let _alive = world.alive("run");
        if world.elapsed() < Duration::from_millis(500) {
            return Err(Problem::new("it is too early", "wait"));
        }
        context.monitor.note_progress();
        pending().await
    };
    world.plan(&supervisor, |plan| plan.want_fn(KIND.of(&"a".into(), Part::Whole), (), &world, run));
    for pause in [20, 40, 80, 160] {
        assert!(areas(&supervisor).is_empty());
        assert_eq!([world.pass(pause - 1), world.pass(1)], ["", "+run -run"]);
    }
    let page = supervisor.metrics().into_text();
    assert!(page.contains(r#"chronik_task_problems{task="test",area="run",topic="a"} 1"#), "{page}");
    assert_eq!(world.pass(320), "+run");
    assert!(areas(&supervisor).is_empty());
}

#[test]
fn a_panic_of_a_task_or_of_what_it_spawns_restarts_it_and_is_reported() {
    for is_spawned in [false, true] {
        let (world, supervisor) = World::with_supervisor(&[]);
        let run = move |world: Arc<World>, context: Context| async move {
            let _alive = world.alive("run");
            let work = async move { assert!(!world.elapsed().is_zero(), "a bug") };
            if is_spawned {
                context.tasks.child().spawn(work);
            } else {
                work.await;
            }
            pending().await
        };
        assert_eq!(world.plan(&supervisor, |plan| plan.want_fn(KIND.only(), (), &world, run)), "+run -run");
        assert_eq!(world.pass(100), "+run");
        assert_eq!(areas(&supervisor), [Monitor::PANIC]);
        world.pass(PANIC_REPORTED.as_millis() as u64);
        assert!(areas(&supervisor).is_empty());
    }
}

#[test]
fn the_tasks_of_a_paused_service_do_not_run_and_say_why() {
    let (world, supervisor) = World::with_supervisor(&["table".into()]);
    let run = |world: Arc<World>, _| async move {
        let _alive = world.alive("run");
        pending().await
    };
    let plan =
        |name| world.plan(&supervisor, |plan| plan.want_fn(Kind::single(name).only(), (), &world, run));
    assert_eq!(["table", "table-retention", "tablet"].map(plan), ["", "", "+run"]);
    assert_eq!(areas(&supervisor), ["paused", Monitor::RUN, Monitor::RUN]);
}
