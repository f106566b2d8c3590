//! The background task of a share partition, for the work that no request drives.
//!
//! It follows the log, finishes writes, checks the stored state, writes dead letters, and has the one timer. Each of
//! these is a loop of its own, and the first that ends closes the share partition.
//!
//! While the group is suspended after panics, or the service is paused, the task does not load its share partition, and
//! fetches from it are empty until it is loaded.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_broker_core::supervisor::{Kind, Part};
use chronik_replica::watch::Watch;
use chronik_runtime::env::Task;
use chronik_runtime::owner::Party;
use chronik_runtime::wait::{Wait, run_until};
use chronik_types::{ErrorCode, Name};

use super::load::RETRY_PAUSE;
use super::queue::{Closure, Queue};
use super::{Shares, rules};

const KIND: Kind = Kind::per_topic("share-partition");
/// The supervisor's key for suspending all share partitions of a group together.
pub(super) const QUEUE: Kind = Kind { name: "share-group", subject: "group" };
/// How long a share partition without sessions is kept, so that its metrics show the growing backlog.
const UNUSED_KEPT: Duration = Duration::from_mins(15);
/// How often the stored state of such a share partition is checked.
const UNUSED_REVIEW: Duration = Duration::from_mins(1);

/// Loads a share partition, and runs its loops until it closes. `principal` is the user whose fetch has opened it.
pub(super) async fn run(shares: Arc<Shares>, queue: Arc<Queue>, principal: Name) {
    let supervisor = &shares.cluster().supervisor;
    let group = &queue.key.group;
    // Panics are not counted against `User:ANONYMOUS`, since all clients without a login share that principal.
    let user = (*principal != *"User:ANONYMOUS").then_some(Party::User(principal));
    let is_suspended = || {
        supervisor.with_suspensions(QUEUE, |suspensions| {
            suspensions.end_due(queue.env().elapsed());
            !suspensions.in_force(Some(group), user.as_ref()).is_empty()
        })
    };
    let watch = Watch::new(None);
    queue.source.watch(&watch, 0);
    let serve = async {
        while supervisor.is_paused(KIND) || is_suspended() {
            queue.env().sleep(RETRY_PAUSE).await;
            if queue.with_state(|state| state.waiters.is_empty()) {
                return Closure::Dropped;
            }
        }
        if let Err(closure) = queue.load().await {
            return closure;
        }
        first([
            pin!(queue.write_state()),
            pin!(check_state(&queue)),
            pin!(write_dead_letters(&shares, &queue)),
            pin!(keep_time(&shares, &queue)),
        ])
        .await
    };
    let work = async { first([pin!(follow_log(&queue, &watch)), pin!(serve)]).await };
    let id = KIND.of(&queue.source.name.topic, Part::Partition(queue.key.partition));
    let ended = supervisor.catch(id, run_until(work, queue.spoiled())).await;
    if let Some(panic) = ended.as_ref().err().or(queue.panic()) {
        tracing::warn!(share_partition = %queue.key, "it is loaded again after a panic; see `chronik cluster tasks`");
        let now = queue.env().elapsed();
        supervisor
            .with_suspensions(QUEUE, |it| it.note_panic(now, Some(group), user.as_ref(), KIND.name, panic));
    }
    let closure = ended.ok().flatten().unwrap_or(Closure::Dropped);
    tracing::debug!(share_partition = %queue.key, ?closure, "closed");
    queue.close(closure);
    queue.source.unwatch(&watch);
    shares.remove(&queue);
}

/// Runs the loops until one ends.
async fn first<const N: usize>(mut loops: [Pin<&mut (dyn Future<Output = Closure> + Send)>; N]) -> Closure {
    poll_fn(|cx| {
        let mut polled = loops.iter_mut().map(|each| each.as_mut().poll(cx));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

async fn follow_log(queue: &Queue, watch: &Watch) -> Closure {
    loop {
        watch.take();
        match queue.log_offsets() {
            Ok(log) => queue.change(|state, _| state.observe(log, queue.env()).is_some()),
            Err(refusal) => return Closure::Refused(refusal),
        };
        let wait = Wait::new();
        watch.park(&wait);
        wait.over().await;
    }
}

async fn check_state(queue: &Queue) -> Closure {
    loop {
        let awaiting = queue.until(|state| {
            state.is_checking = std::mem::take(&mut state.wants_check);
            state.is_checking.then(|| std::mem::take(&mut state.awaiting_check))
        });
        let awaiting = awaiting.await;
        let checked = queue.check().await;
        for wait in awaiting {
            wait.complete(if checked.is_ok() { ErrorCode::None } else { ErrorCode::FencedStateEpoch });
        }
        match checked {
            Ok(()) => queue.change(|state, _| state.is_checking = false),
            Err(closure) => return closure,
        }
    }
}

async fn write_dead_letters(shares: &Shares, queue: &Queue) -> Closure {
    loop {
        let ranges = queue.until(|state| {
            let machine = state.machine.as_mut().filter(|machine| machine.has_dead_letters());
            state.is_archiver_idle = machine.is_none();
            machine.map(|machine| machine.dead_letters())
        });
        let ranges = ranges.await;
        let finished = |first, last| {
            queue.change(|state, _| {
                let Some(machine) = &mut state.machine else { return };
                let from = ranges.partition_point(|range| range.last < first);
                for range in ranges[from..].iter().take_while(|range| range.first <= last) {
                    machine.archive(range, first, last);
                }
            });
        };
        if shares
            .dead_letters
            .write(&queue.key, &queue.source, queue.epoch(), &ranges, finished)
            .await
            .is_err()
        {
            // The share partition closes meanwhile, unless this broker leads in the next epoch too.
            queue.env().sleep(RETRY_PAUSE).await;
        }
    }
}

async fn keep_time(shares: &Shares, queue: &Queue) -> Closure {
    loop {
        let mut sleep: Option<Task> = None;
        poll_fn(|cx| {
            let earlier = queue.with_state(|state| {
                state.task.get_or_insert_with(|| cx.waker().clone());
                let earlier = state.due.filter(|due| state.timer.is_none_or(|timer| *due < timer));
                state.timer = earlier.or(state.timer);
                earlier
            });
            if let Some(due) = earlier {
                sleep = Some(queue.env().sleep(due.saturating_sub(queue.env().elapsed())));
            }
            sleep.as_mut().map_or(Poll::Pending, |sleep| sleep.as_mut().poll(cx))
        })
        .await;
        let rules = rules(shares.cluster(), &queue.key.group);
        let is_crowded = shares.is_crowded();
        queue.change(|state, now| {
            state.timer = None;
            let drops_batches = state.batches_end().is_some_and(|end| end <= now);
            let Some(machine) = &mut state.machine else { return };
            machine.set_rules(rules);
            machine.expire(now);
            if drops_batches {
                machine.drop_batches();
            }
            let Some(unused) = state.unused.as_mut().filter(|unused| unused.review_at <= now) else { return };
            if machine.is_at_rest() && (is_crowded || now >= unused.since + UNUSED_KEPT) {
                queue.close_locked(state, Closure::Dropped);
                return;
            }
            state.wants_check |= unused.review_at > unused.since;
            unused.review_at = now + UNUSED_REVIEW;
        });
        if queue.is_closed() {
            return Closure::Dropped;
        }
    }
}
