//! The cut-over: the source is closed, the rest is copied, and the topics take their own writes.
//!
//! Each step follows from the topics' stored state, and can be repeated by the next steward:
//!
//! - `stopping`: wait until the transactions that were open at the source have ended. Producers go on.
//! - `fencing`: producers here wait. The source's topics get settings under which only markers fit. Then the copy
//!   reaches the source's ends, offsets and transactional ids follow, and the topics are `moved`.
//! - `unfencing`: that has failed, and the source gets its settings back.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_calls::FinishMirrorCutover;
use chronik_client::Error;
use chronik_client::fetch::Read;
use chronik_client::offsets::{DEBUGGING_REPLICA, LATEST, Lookup};
use chronik_client::route::{PartitionRef, TopicRef};
use chronik_client::topic_client::Retry;
use chronik_config::{AlterOp, MirrorState, Source as ConfigSource};
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_runtime::wait::unless;
use chronik_types::{ErrorCode, Name, Offset, PartitionIndex};
use chronik_wire::messages::describe_configs_response::DescribeConfigsResult;
use chronik_wire::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_request,
    incremental_alter_configs_request,
};
use futures_util::future::join;

use crate::mirror::{Mirror, View};
use crate::source::{TIMEOUT, explain};
use crate::survey::{self, CODEC, LIMIT, MARKER_BYTES};

/// The most that is read of a partition's markers at once.
const MARKERS_BYTES_MAX: i32 = 256 << 10;
/// The time between two looks at what is waited for.
const POLL: Duration = Duration::from_millis(20);
/// How long open transactions are waited for: Kafka's default `transaction.max.timeout.ms`.
const STOPPING_MAX: Duration = Duration::from_mins(15);
/// How long producers may be held.
const FENCING_MAX: Duration = Duration::from_secs(10);
/// How long a transaction that meets the fence has to end.
const TRANSACTION_GRACE: Duration = Duration::from_secs(5);
/// How long the source must take no records. Its leaders may apply a setting just after they have reported it.
const SETTLE: Duration = Duration::from_millis(150);
const ATTEMPTS_MAX: u32 = 3;
/// For how long, in ms, and how often the source of a moved topic is watched for writes.
const WATCHED_MS: i64 = 24 * 3_600_000;
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

/// An offset for each partition at the source.
type Ends = BTreeMap<PartitionRef, Offset>;

/// A topic's limit and codec at the source.
type Settings = [(&'static str, String); 2];

/// The settings of a fenced topic. The limit holds after compression too, which makes even the smallest batch larger
/// than a marker. Markers are never compressed.
fn fenced(_topic: &Name) -> Settings {
    [(LIMIT, MARKER_BYTES.to_string()), (CODEC, "gzip".to_owned())]
}

pub(crate) async fn run(mirror: &Mirror) {
    // The source's ends at the cut-over, or when this broker first looked.
    let closed = parking_lot::Mutex::new(Ends::new());
    join(drive(mirror, &closed), watch(mirror, &closed)).await;
}

async fn drive(mirror: &Mirror, closed: &parking_lot::Mutex<Ends>) {
    use MirrorState::{Fencing, Forwarding, Moved, Stopping, Unfencing};
    let mut attempts = 0;
    loop {
        let due = |view: &View| {
            let mut states = [Unfencing, Fencing, Stopping].into_iter();
            states.find_map(|state| {
                Some((state, view.topics_in(|its| its == state))).filter(|(_, topics)| !topics.is_empty())
            })
        };
        let next = |view: &View| {
            // The reason for a failure stays for as long as its topics are forwarding.
            if view.topics.values().all(|of| !of.state.forwards() && !of.state.holds()) {
                mirror.note("cutover", None);
            }
            due(view)
        };
        let (state, topics) = mirror.until(next).await;
        if state == Stopping && attempts == 0 {
            mirror.note("cutover", None);
        }
        let cutover = Cutover { mirror, topics: &topics };
        let failed = |next: MirrorState, why: String| {
            mirror.note("cutover", Some(format!("the cut-over has failed: {why}")));
            Some(next)
        };
        let step = async {
            match state {
                Stopping => match cutover
                    .within(
                        STOPPING_MAX,
                        "transactions stay open at the source",
                        cutover.await_transactions(),
                    )
                    .await
                {
                    Ok(()) => Some(Fencing),
                    Err(why) => failed(Forwarding, why),
                },
                Fencing => match cutover.fence().await {
                    Ok(ends) => {
                        closed.lock().extend(ends);
                        mirror.note("cutover", None);
                        Some(Moved)
                    }
                    Err(why) => {
                        attempts += 1;
                        failed(Unfencing, why)
                    }
                },
                _ => match cutover.unfence().await {
                    Ok(()) => Some(if attempts < ATTEMPTS_MAX { Stopping } else { Forwarding }),
                    Err(why) => {
                        failed(Unfencing, format!("the source's {LIMIT} cannot be set back: {why}")).and(None)
                    }
                },
            }
        };
        // An operator may stop the topics, or call the cut-over off.
        let overtaken = mirror.until(|view| (due(view) != Some((state, topics.clone()))).then_some(()));
        let Some(next) = unless(step, overtaken).await else { continue };
        match next {
            Some(next) if mirror.step(&topics, next).await.is_ok() => {
                tracing::info!(mirror = %mirror.name, topics = topics.len(), "cut-over: the topics are {next}");
                attempts = if matches!(next, Moved | Forwarding) { 0 } else { attempts };
            }
            _ => mirror.env().sleep(10 * POLL).await,
        }
    }
}

/// Reports records that reach the source after a cut-over. They are not copied.
async fn watch(mirror: &Mirror, closed: &parking_lot::Mutex<Ends>) {
    loop {
        let now = mirror.env().now();
        let is_watched = |of: &chronik_config::MirroredTopic| {
            of.state == MirrorState::Moved && now.0 - of.since.0 < WATCHED_MS
        };
        let watched = |view: &View| -> Vec<Name> {
            view.topics.iter().filter(|(_, of)| is_watched(of)).map(|(name, _)| name.clone()).collect()
        };
        if watched(&mirror.view()).is_empty() {
            mirror.note("writes", None);
        }
        let topics = mirror.until(|view| Some(watched(view)).filter(|topics| !topics.is_empty())).await;
        // The source may have been shut down.
        let cutover = Cutover { mirror, topics: &topics };
        if let Ok(ends) = cutover.ends(Lookup::at(LATEST)).await
            && cutover.stop_taken_back().await == Ok(false)
        {
            let mut known = closed.lock().clone();
            let grown = cutover.grown(&mut known, &ends).await;
            closed.lock().extend(known.clone());
            let problem = grown.map(|partition| {
                format!(
                    "{} has grown at the source since the cut-over, from offset {} to {}. Those records are not here: \
                     move the producer",
                    name_of(&partition),
                    known[&partition],
                    ends[&partition]
                )
            });
            mirror.note("writes", problem);
        }
        mirror.env().sleep(WATCH_INTERVAL).await;
    }
}

fn name_of(partition: &PartitionRef) -> String {
    match &partition.topic {
        TopicRef::Name(name) => format!("{name}-{}", partition.index),
        TopicRef::Id(id) => format!("{id}-{}", partition.index),
    }
}

struct Cutover<'a> {
    mirror: &'a Mirror,
    topics: &'a [Name],
}

impl Cutover<'_> {
    /// Runs `work` for at most `limit`. `late` says what is wrong then.
    async fn within<T>(
        &self,
        limit: Duration,
        late: &str,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        unless(work, self.mirror.env().sleep(limit)).await.unwrap_or_else(|| Err(late.to_owned()))
    }

    async fn pause(&self) {
        self.mirror.env().sleep(POLL).await;
    }

    /// Looks up an offset in every partition that the source has.
    async fn ends(&self, lookup: Lookup) -> Result<Ends, String> {
        let source = &self.mirror.source;
        let metadata = source.metadata(Some(self.topics)).await.map_err(|error| explain(&error))?;
        let mut partitions = Vec::new();
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default();
            Error::check(topic.error_code, None).map_err(|error| format!("{name}: {}", explain(&error)))?;
            partitions.extend(
                topic
                    .partitions
                    .iter()
                    .map(|one| TopicRef::Name(name.clone()).partition(one.partition_index)),
            );
        }
        let offsets = source.client.offsets(&partitions, lookup, Retry::within(FENCING_MAX / 2)).await;
        let end = |(partition, end): (PartitionRef, Result<Offset, Error>)| match end {
            Ok(end) => Ok((partition, end)),
            Err(error) => Err(format!("{}: {}", name_of(&partition), explain(&error))),
        };
        partitions.into_iter().zip(offsets).map(end).collect()
    }

    /// Stops the moved topics that a failback has made copies of these, which only that gives a higher leader epoch than
    /// theirs. Returns whether there were any.
    async fn stop_taken_back(&self) -> Result<bool, String> {
        let metadata =
            self.mirror.source.metadata(Some(self.topics)).await.map_err(|error| explain(&error))?;
        let view = self.mirror.view();
        let taken = metadata.topics.into_iter().filter_map(|topic| {
            let name = topic.name?;
            let own = view.topics.get(&name)?.first_own_epoch;
            topic.partitions.iter().any(|one| one.leader_epoch > own).then_some(name)
        });
        let taken: Vec<Name> = taken.collect();
        if !taken.is_empty() {
            self.mirror.step(&taken, MirrorState::Stopped).await?;
        }
        Ok(!taken.is_empty())
    }

    /// Returns the ends of the source's logs, with the records that only their leaders have.
    async fn log_ends(&self) -> Result<Ends, String> {
        let mut ends = self.ends(Lookup::at(LATEST)).await?;
        // Not every server answers this.
        let of_leaders = self.ends(Lookup { replica: DEBUGGING_REPLICA, ..Lookup::at(LATEST) }).await;
        for (partition, end) in of_leaders.into_iter().flatten() {
            ends.entry(partition).and_modify(|known| *known = end.max(*known)).or_insert(end);
        }
        Ok(ends)
    }

    /// Returns a partition that has more than markers between `known` and `ends`. Moves `known` past the markers, which
    /// the producers that meet the fence cause for as long as they try again.
    async fn grown(&self, known: &mut Ends, ends: &Ends) -> Option<PartitionRef> {
        let mut partitions = Vec::new();
        let mut offsets = Vec::new();
        for (partition, end) in ends {
            let from = *known.entry(partition.clone()).or_insert(*end);
            if from < *end {
                partitions.push(partition.clone());
                offsets.push(from);
            }
        }
        let read = Read { bytes_max: MARKERS_BYTES_MAX, wait: Duration::ZERO, is_committed: false };
        let fetched = self.mirror.source.client.fetch(&partitions, &offsets, read, Retry::NEVER).await;
        for (partition, fetched) in partitions.iter().zip(fetched) {
            let Ok(fetched) = fetched else { continue };
            let batches = fetched.entries().map(chronik_records::batch::Entry::describe);
            let last = batches.take_while(|batch| batch.view().is_control()).last();
            known.extend(last.map(|last| (partition.clone(), last.view().next_offset())));
        }
        partitions.into_iter().find(|partition| known[partition] < ends[partition])
    }

    /// Waits until no transaction is open below `ends`. Returns the last stable offsets. They are past the markers of
    /// those transactions, unless another one has begun since.
    async fn await_stable(&self, ends: &Ends) -> Result<Ends, String> {
        loop {
            let stable = self.ends(Lookup { is_committed: true, ..Lookup::at(LATEST) }).await?;
            if ends.iter().all(|(partition, end)| stable.get(partition) >= Some(end)) {
                return Ok(stable);
            }
            self.pause().await;
        }
    }

    /// Waits for the transactions that are open now. Those that are begun meanwhile have producers that are alive.
    async fn await_transactions(&self) -> Result<(), String> {
        if self.mirror.view().config.fences {
            self.configure(fenced, true).await?;
        }
        // The coordinators' topics are created now rather than while producers are held.
        crate::follow::prepare(self.mirror).await;
        self.await_stable(&self.ends(Lookup::at(LATEST)).await?).await.map(drop)
    }

    /// Closes the source, and copies the rest. Returns the source's ends.
    async fn fence(&self) -> Result<Ends, String> {
        let fences = self.mirror.view().config.fences && !chronik_types::planted!(CutOverUnfenced);
        let open = "a transaction has stayed open at the source";
        let work = async {
            self.await_partitions(|_, status| status.is_drained).await?;
            if fences {
                self.impose(MirrorState::Fencing, fenced).await?;
            }
            let mut ends = self.log_ends().await?;
            loop {
                let settled = self.mirror.env().sleep(SETTLE);
                let stable = self.within(TRANSACTION_GRACE, open, self.await_stable(&ends)).await?;
                // Without its marker, a transaction that the source has committed would be aborted here.
                self.await_copied(&stable).await?;
                self.finish().await?;
                settled.await;
                let later = self.log_ends().await?;
                if self.grown(&mut ends, &later).await.is_none() {
                    return Ok(ends);
                }
                ends = later;
            }
        };
        self.within(
            FENCING_MAX,
            "the copy has not reached the source's end in time, or producers still write there",
            work,
        )
        .await
    }

    async fn await_copied(&self, ends: &Ends) -> Result<(), String> {
        let image = self.mirror.view().image;
        let count: usize = self
            .topics
            .iter()
            .filter_map(|name| image.state.topic_named(name))
            .map(|topic| topic.partitions.len())
            .sum();
        if count != ends.len() {
            return Err("the source has partitions that are not mirrored yet".to_owned());
        }
        let has_all = |partition: &PartitionRef, status: &chronik_metadata::mirror::PartitionStatus| {
            status.is_verified && ends.get(partition).is_some_and(|end| status.end >= end.0)
        };
        self.await_partitions(has_all).await
    }

    /// Waits until the leader of every partition reports what `is_wanted`.
    async fn await_partitions(
        &self,
        is_wanted: impl Fn(&PartitionRef, &chronik_metadata::mirror::PartitionStatus) -> bool,
    ) -> Result<(), String> {
        loop {
            // A leader that has just died gets a successor.
            if let Ok(topics) = self.mirror.partitions(self.topics).await {
                let mut is_done = true;
                for (name, all) in topics {
                    for (index, status) in (0..).zip(all) {
                        let partition = TopicRef::Name(name.clone()).partition(PartitionIndex(index));
                        if let Some(failure) = status.as_ref().and_then(|status| status.failure.as_ref()) {
                            return Err(format!("{}: {}", name_of(&partition), failure.reason));
                        }
                        is_done &= status.is_some_and(|status| is_wanted(&partition, &status));
                    }
                }
                if is_done {
                    return Ok(());
                }
            }
            self.pause().await;
        }
    }

    /// Has every broker copy the offsets and the transactional ids that it coordinates.
    async fn finish(&self) -> Result<(), String> {
        let topics = self.topics.iter().map(ToString::to_string).collect();
        self.mirror.ask_all(&FinishMirrorCutover { mirror: self.mirror.name.to_string(), topics }).await
    }

    /// Sets the source's settings, and waits until every leader there reports the limit. The controller first confirms that the
    /// topics are still in `state` and this broker is their steward, or it might undo what its successor has done.
    async fn impose(&self, state: MirrorState, settings: impl Fn(&Name) -> Settings) -> Result<(), String> {
        let source = &self.mirror.source;
        self.mirror.set(self.topics, state).await?;
        self.configure(&settings, false).await?;
        let partitions = self.ends(Lookup::at(LATEST)).await?.into_keys();
        let mut leaders: Vec<_> =
            partitions.filter_map(|partition| Some(source.leader(&partition).ok()?.broker.id)).collect();
        leaders.sort_unstable();
        leaders.dedup();
        for channel in leaders.into_iter().filter_map(|leader| source.brokers().channel_to(leader)) {
            loop {
                let request = survey::describe_request(self.topics, Some(&[LIMIT.into()]));
                let response =
                    channel.request(i16::MAX, TIMEOUT, request).await.map_err(|error| explain(&error))?;
                let is_set = |topic: &DescribeConfigsResult| {
                    let [(_, wanted), _] = settings(&topic.resource_name);
                    topic
                        .configs
                        .iter()
                        .all(|entry| &*entry.name != LIMIT || entry.value.as_deref() == Some(&wanted))
                };
                if response.results.iter().all(is_set) {
                    break;
                }
                self.pause().await;
            }
        }
        Ok(())
    }

    async fn unfence(&self) -> Result<(), String> {
        let view = self.mirror.view();
        let cluster = self.mirror.cluster();
        if !view.config.fences {
            return Ok(());
        }
        let lifted = self.impose(MirrorState::Unfencing, |topic| {
            let limit = cluster.topic_config(&view.image, topic).max_message_bytes;
            let codec = view
                .image
                .state
                .config(&ConfigResource::topic(topic.clone()))
                .and_then(|keys| keys.get(CODEC));
            [(LIMIT, limit.to_string()), (CODEC, codec.map_or("producer", |codec| codec).to_owned())]
        });
        self.within(FENCING_MAX, "its leaders do not report the limit", lifted).await
    }

    /// Sets the topics' settings at the source, or with `validate_only` checks that it could.
    async fn configure(
        &self,
        settings: impl Fn(&Name) -> Settings,
        validate_only: bool,
    ) -> Result<(), String> {
        let mut outcome = self.alter(|topic| settings(topic).into(), validate_only).await;
        // A hosted service may keep the codec to itself. The limit alone lets a record of up to ten bytes pass.
        if outcome
            .as_ref()
            .is_err_and(|error| matches!(error.code(), ErrorCode::InvalidConfig | ErrorCode::PolicyViolation))
        {
            outcome = self.alter(|topic| settings(topic)[..1].into(), validate_only).await;
        }
        outcome.map_err(|error| match error.code() {
            ErrorCode::TopicAuthorizationFailed => {
                "the mirror's login lacks AlterConfigs on the source's topics. Grant it, or cut over with --no-fence".to_owned()
            }
            _ => explain(&error),
        })
    }

    async fn alter(
        &self,
        settings: impl Fn(&Name) -> Vec<(&'static str, String)>,
        validate_only: bool,
    ) -> Result<(), Error> {
        let source = &self.mirror.source;
        let resource_type = ResourceKind::Topic.code();
        source.metadata(Some(&[])).await?;
        let channel = source.brokers().any().await?;
        let set = |(key, value): (&str, String)| incremental_alter_configs_request::AlterableConfig {
            name: key.into(),
            config_operation: AlterOp::Set as i8,
            value: Some(value.into()),
        };
        let resources =
            self.topics.iter().map(|topic| incremental_alter_configs_request::AlterConfigsResource {
                resource_type,
                resource_name: topic.clone(),
                configs: settings(topic).into_iter().map(set).collect(),
            });
        let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only };
        match channel.request(i16::MAX, TIMEOUT, request).await {
            Err(error) if error.code() == ErrorCode::UnsupportedVersion => {}
            response => {
                return response?
                    .responses
                    .iter()
                    .try_for_each(|one| Error::check(one.error_code, one.error_message.as_ref()));
            }
        }
        // Before Kafka 2.3, a topic's settings can only be replaced as a whole.
        let mut resources = Vec::new();
        for (topic, entries) in survey::describe(source, self.topics, None).await? {
            let own = entries?.into_iter().filter(|one| one.config_source == ConfigSource::Topic as i8);
            let mut all: BTreeMap<_, _> = own.map(|one| (one.name, one.value)).collect();
            all.extend(settings(&topic).into_iter().map(|(key, value)| (key.into(), Some(value.into()))));
            let configs = all
                .into_iter()
                .map(|(name, value)| alter_configs_request::AlterableConfig { name, value })
                .collect();
            resources.push(alter_configs_request::AlterConfigsResource {
                resource_type,
                resource_name: topic,
                configs,
            });
        }
        let response =
            channel.request(i16::MAX, TIMEOUT, AlterConfigsRequest { resources, validate_only }).await?;
        response.responses.iter().try_for_each(|one| Error::check(one.error_code, one.error_message.as_ref()))
    }
}
