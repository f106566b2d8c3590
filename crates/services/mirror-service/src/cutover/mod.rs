//! The cut-over: the source is fenced, the remaining records are copied, and the local topics become writable.
//!
//! - `stopping`: wait until the transactions that were open at the source have ended. Producers keep writing.
//! - `fencing`: producers here wait, and the source gets the [`fence`]. When all is copied, the topics are `moved`.
//! - `unfencing`: fencing has failed, and the source's settings are restored.
//!
//! [`machine`] decides each step. This file performs its requests, and has the controller store the next state.

mod fence;
mod machine;
mod offsets;
#[cfg(test)]
mod tests;
mod watch;

use std::time::Duration;

use chronik_calls::FinishMirrorCutover;
use chronik_client::offsets::{LATEST, Lookup};
use chronik_config::MirrorState;
use chronik_runtime::wait::run_until;
use chronik_types::lock::Mutex;
use chronik_types::{Name, TopicPartition};
use futures_util::future::join;

use crate::error::Error;
use crate::mirror::{Mirror, View};
use machine::{Action, Attempt, Offsets, Outcome, Request, Response, Statuses};

/// The pause before an attempt is repeated in the same state.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

pub(crate) async fn run(mirror: &Mirror) {
    let final_ends = Mutex::default();
    join(drive(mirror, &final_ends), watch::run(mirror, &final_ends)).await;
}

/// Returns the topics to work on next, and their state.
fn due(view: &View) -> Option<(MirrorState, Vec<Name>)> {
    let mut all = Attempt::STATES.into_iter().map(|state| (state, view.topics_in(|its| its == state)));
    all.find(|(_, topics)| !topics.is_empty())
}

async fn drive(mirror: &Mirror, final_ends: &Mutex<Offsets>) {
    let mut failures = 0;
    loop {
        let next = |view: &View| {
            // A failure stays reported for as long as its topics are forwarding.
            if view.topics.values().all(|of| !of.state.forwards() && !of.state.holds()) {
                mirror.report("cutover", None);
            }
            let due = due(view);
            if due.is_none() {
                failures = 0;
            }
            due
        };
        let (state, topics) = mirror.until(next).await;
        if state == MirrorState::Stopping && failures == 0 {
            mirror.report("cutover", None);
        }
        // An operator may stop the topics, or call the cut-over off.
        let changed = mirror.until(|view| (due(view) != Some((state, topics.clone()))).then_some(()));
        let Some(outcome) = run_until(attempt(mirror, &topics, state, failures), changed).await else {
            continue;
        };
        let Outcome { next, failure, ends, .. } = outcome;
        if failure.is_some() || next == MirrorState::Moved {
            mirror.report("cutover", failure.map(|failure| format!("the cut-over has failed: {failure}")));
        }
        final_ends.lock().extend(ends);
        // A failure counts even if the controller's answer is lost.
        failures = failures.max(outcome.failures);
        if next != state && mirror.set_state_and_wait(&topics, next).await.is_ok() {
            tracing::info!(mirror = %mirror.name, topics = topics.len(), "cut-over: the topics are {next}");
            failures = outcome.failures;
        } else {
            mirror.env().sleep(RETRY_BACKOFF).await;
        }
    }
}

async fn attempt(mirror: &Mirror, topics: &[Name], state: MirrorState, failures: u32) -> Outcome {
    let env = mirror.env();
    let fences = mirror.view().config.fences && !chronik_types::planted!(CutOverUnfenced);
    let mut attempt = Attempt::new(state, fences, failures, env.elapsed());
    let mut response = Response::Done;
    loop {
        let (request, delay, timeout) = match attempt.step(response, env.elapsed()) {
            Action::Send { request, delay, timeout } => (request, delay, timeout),
            Action::Finish(outcome) => return outcome,
        };
        let answer = async {
            if !delay.is_zero() {
                env.sleep(delay).await;
            }
            perform(mirror, topics, request).await.unwrap_or_else(Response::Failed)
        };
        response = env.timeout(timeout, Box::pin(answer)).await.unwrap_or(Response::TimedOut);
    }
}

async fn perform(mirror: &Mirror, topics: &[Name], request: Request) -> Result<Response, Error> {
    let source = &mirror.source;
    match request {
        Request::ValidateFence => fence::validate(source, topics).await?,
        Request::PrepareCoordinators => crate::follow::prepare(mirror).await,
        Request::FollowSettings => crate::coordinator::follow_now(mirror, topics).await?,
        Request::Confirm(state) => mirror.set_state(topics, state).await?,
        Request::Fence => fence::set(mirror, topics).await?,
        Request::Unfence => fence::lift(mirror, topics).await?,
        Request::CopyCoordinatorState => {
            let topics = topics.iter().map(ToString::to_string).collect();
            mirror.ask_all(&FinishMirrorCutover { mirror: mirror.name.to_string(), topics }).await?;
        }
        Request::HighWatermarks | Request::LastStableOffsets => {
            let lookup = Lookup { is_committed: request == Request::LastStableOffsets, ..Lookup::at(LATEST) };
            return offsets::list(source, topics, lookup).await.map(Response::Offsets);
        }
        Request::LogEnds => return offsets::log_ends(source, topics).await.map(Response::Offsets),
        Request::SkipMarkers { from, to } => {
            return Ok(Response::Offsets(offsets::skip_markers(source, from, &to).await));
        }
        Request::Statuses => return Ok(Response::Statuses(statuses(mirror, topics).await)),
    }
    Ok(Response::Done)
}

async fn statuses(mirror: &Mirror, topics: &[Name]) -> Option<Statuses> {
    let mut statuses = Statuses::new();
    for (topic, all) in mirror.partitions(topics).await.ok()? {
        statuses.extend((0..).map(|index| TopicPartition::new(topic.clone(), index)).zip(all));
    }
    Some(statuses)
}
