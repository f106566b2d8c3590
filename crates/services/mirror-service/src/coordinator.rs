//! The work that one broker does for the whole mirror: it follows the source's topics, ends recoveries, drives
//! cut-overs, copies ACLs and compares schemas. That broker, the *mirror coordinator*, is the first active one. The
//! controller refuses to let any other broker advance a topic's state.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::{
    AdvanceMirrorState, DescribeMirrors, FollowSourceTopics, RewindMirrorOffsets, StartMatchingTopics,
};
use chronik_config::MirrorState;
use chronik_metadata::cluster::ClusterState;
use chronik_metadata::mirror::{self, PartitionStatus, Refusal, SourceTopic, Survey};
use chronik_runtime::wait::run_until;
use chronik_types::{Name, NodeId, SortedMap};
use futures_util::future::{join_all, join5};

use crate::check::list;
use crate::error::Error;
use crate::follow::acls;
use crate::mirror::{Mirror, View};
use crate::survey::{defaults_here, note_empty, survey};
use crate::{cutover, schemas};

/// The time between two surveys of the source is the larger of this and `SURVEY_INTERVAL_PER_TOPIC` times the number of
/// the mirror's topics.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
const SURVEY_INTERVAL_PER_TOPIC: Duration = Duration::from_millis(10);
/// How often the progress of a recovery is checked.
const RECOVERY_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of partitions in one request to the controller.
const PARTITIONS_MAX: i32 = 10_000;

pub(crate) async fn run(mirror: Arc<Mirror>) {
    let is_coordinator =
        |view: &View| mirror::coordinator(&view.image.state) == Some(mirror.cluster().node_id());
    loop {
        mirror.until(|view| is_coordinator(view).then_some(())).await;
        let work = join5(
            follow_topics(&mirror),
            end_recoveries(&mirror),
            cutover::run(&mirror),
            acls::run(&mirror),
            schemas::run(&mirror),
        );
        run_until(work, mirror.until(|view| (!is_coordinator(view)).then_some(()))).await;
        for area in ["topics", "uncopied", "fenced", "cutover", "writes", "acls", "schemas"] {
            mirror.report(area, None);
        }
    }
}

async fn follow_topics(mirror: &Mirror) {
    // The description of each source topic that the controller last accepted. Only changes are sent again.
    let mut followed = SortedMap::new();
    loop {
        let has_work =
            |view: &View| !view.config.topics.is_empty() || view.topics.values().any(|of| follows(of.state));
        if !has_work(&mirror.view()) {
            mirror.report("topics", None);
            mirror.report("uncopied", None);
            mirror.report("fenced", None);
        }
        let view = mirror.until(|view| has_work(view).then(|| view.clone())).await;
        let outcome = follow_once(mirror, &view, &mut followed).await;
        mirror.report("topics", outcome.err().map(|error| error.to_string()));
        let pause = SURVEY_INTERVAL.max(SURVEY_INTERVAL_PER_TOPIC * view.topics.len() as u32);
        let changed = mirror.until(|now| (now.config != view.config).then_some(()));
        if run_until(mirror.env().sleep(pause), changed).await.is_none() {
            followed.clear();
        }
    }
}

/// Whether a topic in this state takes over the source's settings and partition count. It does not while a cut-over is
/// changing the source's settings.
fn follows(state: MirrorState) -> bool {
    state == MirrorState::Mirroring || state.forwards()
}

/// Whether the source of a topic in this state should accept producers. If the source's topic is fenced nonetheless, no
/// running cut-over of this cluster has fenced it.
pub(crate) fn needs_open_source(state: MirrorState) -> bool {
    matches!(state, MirrorState::Mirroring | MirrorState::Forwarding | MirrorState::Paused)
}

async fn follow_once(
    mirror: &Mirror,
    view: &View,
    followed: &mut SortedMap<String, SourceTopic>,
) -> Result<(), Error> {
    let state = &view.image.state;
    let known = view.topics_in(follows);
    let is_known = |name: &str| view.topics.get(name).is_some_and(|of| follows(of.state));
    let is_new =
        |name: &str| view.config.selects(&view.config.topics, name) && !view.topics.contains_key(name);
    let named = view.config.topics.is_empty().then_some(&known[..]);
    let found = survey(&mirror.source, named, |name| is_known(name) || is_new(name)).await;
    let Survey { cluster_id, topics } = found?;
    let (mut changed, new): (Vec<_>, Vec<_>) = topics.into_iter().partition(|topic| is_known(&topic.name));
    let present = mirror.view().topics;
    let fenced = changed.iter().filter(|topic| {
        topic.is_fenced() && present.get(&*topic.name).is_some_and(|of| needs_open_source(of.state))
    });
    mirror.report("fenced", list(fenced.map(|topic| topic.name.clone()).collect::<Vec<_>>()));
    note_begun(mirror, view, &mut changed).await;
    followed.retain(|name, _| is_known(name));
    changed.retain(|topic| followed.get(&topic.name) != Some(topic));
    let mut new = Survey { cluster_id, topics: new };
    new.topics.retain(|topic| !topic.is_copy_from_here());
    note_empty(mirror.cluster(), &mut new).await;
    let mut uncopied = Vec::new();
    new.topics.retain(|topic| {
        let obstacle = obstacle(state, topic);
        uncopied.extend(obstacle.map(|why| format!("{} ({why})", topic.name)));
        obstacle.is_none()
    });
    mirror.report("uncopied", list(uncopied));
    let mut refusals = Vec::new();
    for part in in_parts(&changed) {
        let refused = follow(mirror, part).await?;
        let accepted = part
            .iter()
            .filter(|topic| refused.iter().all(|one| !one.topic.is_empty() && one.topic != topic.name));
        followed.extend(accepted.map(|topic| (topic.name.clone(), topic.clone())));
        refusals.extend(refused);
    }
    for part in in_parts(&new.topics) {
        let mut survey = Survey { cluster_id: new.cluster_id.clone(), topics: part.to_vec() };
        schemas::note_clashes(mirror, &mut survey).await?;
        refusals
            .extend(mirror.change(StartMatchingTopics { mirror: mirror.name.to_string(), survey }).await?);
    }
    Error::check_accepted(&refusals)
}

/// Sets [`SourceTopic::has_begun_here`], which lets the controller drop the topic's start time (`--from`).
async fn note_begun(mirror: &Mirror, view: &View, topics: &mut [SourceTopic]) {
    let timed = view.topics.iter().filter(|(_, of)| follows(of.state) && of.from.is_some());
    let timed: Vec<Name> = timed.map(|(name, _)| name.clone()).collect();
    let partitions = mirror.partitions(&timed).await.unwrap_or_default();
    let has_begun = |one: &Option<PartitionStatus>| {
        one.as_ref().is_some_and(|one| one.end > 0 || one.source_end == Some(0))
    };
    for topic in topics {
        topic.has_begun_here = partitions.get(&*topic.name).is_some_and(|all| all.iter().all(has_begun));
    }
}

/// Copies the source's current settings and partition counts to `topics`. Ignores the controller's refusals, which the
/// periodic survey reports.
pub(crate) async fn follow_now(mirror: &Mirror, topics: &[Name]) -> Result<(), Error> {
    for part in in_parts(&survey(&mirror.source, Some(topics), |_| true).await?.topics) {
        follow(mirror, part).await?;
    }
    Ok(())
}

async fn follow(mirror: &Mirror, topics: &[SourceTopic]) -> Result<Vec<Refusal>, Error> {
    let defaults = defaults_here(mirror.cluster());
    let topics = topics.iter().map(|topic| SourceTopic { defaults_here: defaults.clone(), ..topic.clone() });
    mirror.change(FollowSourceTopics { mirror: mirror.name.to_string(), topics: topics.collect() }).await
}

/// Returns why a topic that matches a pattern cannot be mirrored automatically, or `None` if it can.
fn obstacle(state: &ClusterState, topic: &SourceTopic) -> Option<&'static str> {
    if state.mirrored(&topic.name).is_some() {
        Some("it belongs to another mirror")
    } else if mirror::was_deleted(topic, state) {
        Some("its copy was deleted")
    } else if state.topic_named(&topic.name).is_some() && !topic.is_empty_here {
        Some("another topic has that name here")
    } else {
        None
    }
}

/// Splits topics into parts that each fit into one request to the controller.
fn in_parts(mut topics: &[SourceTopic]) -> Vec<&[SourceTopic]> {
    let mut parts = Vec::new();
    while !topics.is_empty() {
        let mut partitions = 0_i32;
        // Count ten more partitions for the size of the topic's settings.
        let fits = topics.iter().take_while(|topic| {
            partitions = partitions.saturating_add(topic.partitions).saturating_add(10);
            partitions <= PARTITIONS_MAX
        });
        let (part, rest) = topics.split_at(fits.count().max(1));
        parts.push(part);
        topics = rest;
    }
    parts
}

/// Returns each recovering topic to `mirroring`, once all its partitions have been compared with the source and
/// truncated where necessary. Before that, the groups' offsets are rewound to the new log ends.
async fn end_recoveries(mirror: &Mirror) {
    loop {
        let topics = mirror.until_topics(MirrorState::Recovering).await;
        if let Ok(partitions) = mirror.partitions(&topics).await {
            let is_done =
                |one: &Option<PartitionStatus>| one.as_ref().is_some_and(crate::status::has_recovered);
            let done = partitions.into_iter().filter(|(_, all)| all.iter().all(is_done));
            let done: Vec<Name> = done.map(|(topic, _)| topic).collect();
            let topics = done.iter().map(ToString::to_string).collect();
            let rewind = RewindMirrorOffsets { mirror: mirror.name.to_string(), topics };
            if !done.is_empty() && mirror.ask_all(&rewind).await.is_ok() {
                for topic in done {
                    let _ = mirror.set_state_and_wait(&[topic], MirrorState::Mirroring).await;
                }
            }
        }
        mirror.env().sleep(RECOVERY_INTERVAL).await;
    }
}

impl Mirror {
    /// Waits until some topics are in `state`, and returns them.
    pub(crate) async fn until_topics(&self, state: MirrorState) -> Vec<Name> {
        self.until(|view| Some(view.topics_in(|its| its == state)).filter(|topics| !topics.is_empty())).await
    }

    /// Has the controller change the state of topics. The controller refuses unless this broker is the mirror
    /// coordinator.
    pub(crate) async fn set_state(&self, topics: &[Name], state: MirrorState) -> Result<(), Error> {
        let topics = topics.iter().map(ToString::to_string).collect();
        let broker = self.cluster().node_id();
        let call =
            AdvanceMirrorState { mirror: self.name.to_string(), topics, state: state.to_string(), broker };
        Error::check_accepted(&self.change(call).await?)
    }

    /// Like [`Mirror::set_state`], but also waits, for at most [`SURVEY_INTERVAL`], until this broker has seen the
    /// change.
    pub(crate) async fn set_state_and_wait(&self, topics: &[Name], state: MirrorState) -> Result<(), Error> {
        let before = self.view().topics;
        self.set_state(topics, state).await?;
        let seen = self
            .until(|view| topics.iter().all(|name| view.topics.get(name) != before.get(name)).then_some(()));
        self.env().timeout(SURVEY_INTERVAL, seen).await;
        Ok(())
    }

    /// Asks the leaders of these topics for the status of each partition, by partition index. The status is `None` if
    /// no leader has reported one.
    pub(crate) async fn partitions(
        &self,
        topics: &[Name],
    ) -> Result<SortedMap<Name, Vec<Option<PartitionStatus>>>, Error> {
        let image = self.view().image;
        let known = || topics.iter().filter_map(|name| image.state.topic_named(name));
        let mut all: SortedMap<_, _> =
            known().map(|topic| (topic.name.clone(), vec![None; topic.partitions.len()])).collect();
        let mut leaders: Vec<NodeId> =
            known().flat_map(|topic| topic.partitions.values()).map(|one| one.leader).collect();
        leaders.sort_unstable();
        leaders.dedup();
        leaders.retain(|leader| *leader != NodeId::NONE);
        let query = DescribeMirrors {
            mirror: Some(self.name.to_string()),
            topics: Some(topics.iter().map(ToString::to_string).collect()),
        };
        for answer in join_all(leaders.iter().map(|leader| self.ask(*leader, &query))).await {
            for one in answer?.into_iter().flat_map(|status| status.partitions) {
                if let Some(place) =
                    all.get_mut(&*one.topic).and_then(|all| all.get_mut(one.partition as usize))
                {
                    *place = Some(one);
                }
            }
        }
        Ok(all)
    }
}
