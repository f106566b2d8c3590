//! Copies the state of a source other than its records: offsets, group settings, transactional ids and ACLs
//! (docs/design/mirror-following.md).
//!
//! Each broker copies the state that it coordinates: the offsets of [`groups`], delayed by the [`barrier`], and the ids
//! of [`transactions`]. [`arrival`] makes the last copy when a group joins here, and [`held`] ends the open transaction
//! of a producer that has moved here early. The mirror coordinator copies [`acls`]. [`remote`] has the requests.
//! Groups also get their [`settings`].

pub(crate) mod acls;
mod arrival;
mod barrier;
mod groups;
mod held;
pub(crate) mod local;
pub(crate) mod remote;
pub(crate) mod settings;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_client::Error as ClientError;
use chronik_config::{MirrorConfig, MirrorState, matches_pattern};
use chronik_runtime::wait::run_until;
use chronik_types::{ErrorCode, Name, NodeId};
use futures_util::future::{join4, try_join};

use crate::error::{Error, is_retriable};
use crate::mirror::{Mirror, View};
use barrier::Trigger;
pub(crate) use groups::rewind;

/// The time between two copies of all offsets is the larger of this and `INTERVAL_PER_ITEM` times the number of groups
/// and partitions.
const INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_PER_ITEM: Duration = Duration::from_micros(500);
/// The pause between retries while a client or a cut-over is waiting.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// How long a cut-over retries its final copy of offsets and transactional ids.
const FINISH_TIMEOUT: Duration = Duration::from_secs(3);
/// A source that has not answered for this long counts as gone, so that clients do not wait for it.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the source is probed, and checked for being gone, while a client waits for it.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a client waits for the source's coordinator, while the source still answers Metadata requests.
const COORDINATOR_TIMEOUT: Duration = Duration::from_mins(1);
/// The most groups, and the most transactional ids, that are looked up for clients at a time.
const LOOKUPS_MAX: usize = 10_000;

/// Whether the groups' offsets in a topic in this state are still copied from the source.
fn is_followed(state: MirrorState) -> bool {
    state != MirrorState::Stopped
}

/// Whether a topic in this state awaits a cut-over.
fn is_moving(state: MirrorState) -> bool {
    state.forwards() || state.holds()
}

pub(crate) fn follows_group(config: &MirrorConfig, group: &str) -> bool {
    config.groups.iter().any(|pattern| matches_pattern(pattern, group))
}

impl View {
    fn has(&self, wanted: impl Fn(MirrorState) -> bool) -> bool {
        self.topics.values().any(|of| wanted(of.state))
    }

    fn state_of(&self, topic: &str) -> Option<MirrorState> {
        self.topics.get(topic).map(|of| of.state)
    }

    /// Whether the mirror's settings or topics differ from those of `before`.
    fn differs_from(&self, before: &View) -> bool {
        !Arc::ptr_eq(&self.topics, &before.topics)
            && (self.topics != before.topics || self.config != before.config)
    }
}

pub(crate) async fn run(mirror: Arc<Mirror>) {
    join4(
        follow_groups(&mirror),
        settings::run(&mirror),
        transactions::run(&mirror),
        end_stopped_recoveries(&mirror),
    )
    .await;
}

/// Rewinds group offsets in topics that were stopped during a recovery, since their logs may have been truncated.
async fn end_stopped_recoveries(mirror: &Mirror) {
    let mut recovering = Vec::new();
    loop {
        let present = |view: &View| view.topics_in(|state| state == MirrorState::Recovering);
        let next = mirror.until(|view| Some(present(view)).filter(|next| *next != recovering)).await;
        let mut ended = std::mem::replace(&mut recovering, next);
        loop {
            ended.retain(|topic| mirror.view().state_of(topic) == Some(MirrorState::Stopped));
            if ended.is_empty() || rewind(mirror, &ended, MirrorState::Stopped).await.is_ok() {
                break;
            }
            mirror.env().sleep(4 * RETRY_PAUSE).await;
        }
    }
}

async fn follow_groups(mirror: &Mirror) {
    loop {
        if !mirror.view().has(is_followed) {
            mirror.report("groups", None);
        }
        let view = mirror.until(|view| view.has(is_followed).then(|| view.clone())).await;
        let is_loaded = groups::are_loaded(mirror, &view);
        let problem = groups::copy_all(mirror, &Trigger::Periodic).await.err();
        mirror.followed.lock().is_compared = is_loaded && problem.is_none();
        // After a cut-over the source may be shut down.
        let is_needed = mirror.view().has(MirrorState::is_read_only);
        mirror.report("groups", if is_needed { problem.map(|problem| problem.to_string()) } else { None });
        let topics = view.topics.keys().filter_map(|name| view.image.state.topic_named(name));
        let items =
            topics.map(|topic| topic.partitions.len()).sum::<usize>() + mirror.followed.lock().groups.len();
        let pause = mirror.env().sleep(INTERVAL.max(INTERVAL_PER_ITEM * items as u32));
        run_until(pause, mirror.until(|now| now.differs_from(&view).then_some(()))).await;
    }
}

/// Imports the transactional ids early, so that [`finish`] need not create `__transaction_state`. Errors are ignored,
/// since `finish` would report them.
pub(crate) async fn prepare(mirror: &Mirror) {
    let _ = mirror.env().timeout(FINISH_TIMEOUT, transactions::import_all(mirror)).await;
}

/// The last step of a cut-over: copies the offsets in `topics`, and the transactional ids.
pub(crate) async fn finish(mirror: &Mirror, topics: &[Name]) -> Result<(), Error> {
    let trigger = Trigger::Cutover(topics.iter().cloned().collect());
    let offsets = retry_briefly(mirror, || groups::copy_all(mirror, &trigger));
    try_join(offsets, retry_briefly(mirror, || transactions::import_all(mirror))).await.map(drop)
}

/// Retries `attempt` for a short while. An error that is not retriable is ignored: the source lacks or forbids the
/// request, which `chronik mirror check` reports.
async fn retry_briefly<F>(mirror: &Mirror, attempt: impl Fn() -> F) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>>,
{
    let deadline = mirror.env().elapsed() + FINISH_TIMEOUT;
    loop {
        match attempt().await {
            Err(problem) if problem.is_retriable() && mirror.env().elapsed() >= deadline => {
                return Err(problem);
            }
            Err(problem) if problem.is_retriable() => mirror.env().sleep(RETRY_PAUSE).await,
            _ => return Ok(()),
        }
    }
}

impl Mirror {
    /// Looks up the source's brokers, and notes whether it answers.
    async fn probe_source(&self) -> Result<(), ClientError> {
        self.followed.lock().silent_since.get_or_insert(self.env().elapsed());
        self.source.metadata(Some(&[])).await?;
        self.followed.lock().silent_since = None;
        Ok(())
    }

    fn is_source_gone(&self) -> bool {
        self.followed.lock().silent_since.is_some_and(|since| self.env().elapsed() >= since + SOURCE_TIMEOUT)
    }

    /// Completes when the source counts as gone.
    async fn source_gone(&self) {
        let probe = async {
            loop {
                self.env().sleep(PROBE_INTERVAL).await;
                let _ = self.probe_source().await;
            }
        };
        let watch = async {
            self.env().sleep(PROBE_INTERVAL).await;
            while !self.is_source_gone() {
                self.env().sleep(PROBE_INTERVAL).await;
            }
        };
        run_until(watch, probe).await;
    }

    /// Retries a request to a source's coordinator on behalf of a waiting client. Returns `None` if the source is gone,
    /// returns a non-retriable error, or does not answer within [`COORDINATOR_TIMEOUT`].
    async fn ask_for_client<T, F>(&self, attempt: impl Fn() -> F) -> Option<T>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let attempts = async {
            loop {
                match self.probe_source().await {
                    Err(_) if self.is_source_gone() => return None,
                    Err(_) => {}
                    Ok(()) => match attempt().await {
                        Err(error) if is_retriable(&error) => {}
                        answer => return answer.ok(),
                    },
                }
                self.env().sleep(4 * RETRY_PAUSE).await;
            }
        };
        let limit = run_until(self.env().sleep(COORDINATOR_TIMEOUT), self.source_gone());
        run_until(attempts, limit).await.flatten()
    }

    /// Whether this broker is the coordinator of a group or a transactional id.
    fn coordinates(&self, topic: CoordinatorTopic, key: &str) -> bool {
        topic.leader(&self.cluster().image().state, key) == Some(self.cluster().node_id())
    }

    /// Fails if a partition of a coordinator's topic has no leader, since no broker would copy its keys.
    fn check_led(&self, topic: CoordinatorTopic) -> Result<(), ErrorCode> {
        let image = self.cluster().image();
        let mut partitions =
            image.state.topic_named(topic.name).into_iter().flat_map(|one| one.partitions.values());
        if partitions.any(|one| one.leader == NodeId::NONE) {
            Err(ErrorCode::CoordinatorNotAvailable)
        } else {
            Ok(())
        }
    }
}
