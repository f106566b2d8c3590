//! Compares each log's start and end offset with the source's, ignoring ranges that hold only markers or no records.

use std::ops::Range;
use std::time::Duration;

use chronik_calls::mirror::{Comparison, Impact, SharedRange, SourceTopic, Verdict};
use chronik_client::Error as ClientError;
use chronik_client::fetch::{Fetched, Read};
use chronik_client::offsets::{EARLIEST, LATEST, Lookup};
use chronik_client::topic_client::{Retry, TopicClient};
use chronik_config::MirrorState;
use chronik_records::batch::Entry;
use chronik_types::{ErrorCode, Name, Offset, SortedMap, SortedSet, TopicPartition};
use futures_util::future::join_all;

use super::Verifier;
use crate::error::Error;
use crate::source::{by_name, explain};
use crate::survey::survey;

/// How long a partition may be without a leader, and how long to wait for a copy to reach the source's end offset.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);
/// A range is assumed to have records if this many fetches of `PROBE_BYTES` do not reach its end.
const PROBES_MAX: usize = 16;
const PROBE_BYTES: i32 = 64 << 10;
/// How many partitions are probed concurrently.
const PROBED_MAX: usize = 16;

pub(super) async fn look_up(
    client: &TopicClient,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Vec<Result<Offset, ClientError>> {
    let named: Vec<_> = partitions.iter().map(by_name).collect();
    client.offsets(&named, Lookup::at(timestamp), Retry::within(TIMEOUT)).await
}

pub(super) async fn fetch(
    client: &TopicClient,
    at: &TopicPartition,
    from: Offset,
    bytes_max: i32,
    is_committed: bool,
) -> Result<Fetched, ClientError> {
    let read = Read { bytes_max, wait: TIMEOUT / 4, is_committed };
    // The fetch may wait behind those of other partitions.
    let retry = Retry { abandons_calls: false, ..Retry::within(TIMEOUT) };
    client.fetch(&[by_name(at)], &[from], read, retry).await.remove(0)?.unless_stuck()
}

/// The offsets of the source's log that a local partition has, and why copying has failed, if it has.
pub(super) struct Copied {
    pub(super) offsets: Range<Offset>,
    failure: Option<String>,
}

impl Verifier<'_> {
    /// Returns the copied range of each partition of `topics`. Partitions whose leaders do not answer are left out.
    pub(super) async fn copied(&self, topics: &[Name]) -> Result<SortedMap<TopicPartition, Copied>, Error> {
        let statuses: Vec<_> =
            self.mirror.partitions(topics).await?.into_values().flatten().flatten().collect();
        let partitions: Vec<_> =
            statuses.iter().map(|one| TopicPartition::new(&*one.topic, one.partition)).collect();
        let starts = look_up(&self.mirror.cluster().topic_client("mirror"), &partitions, EARLIEST).await;
        let all = partitions.into_iter().zip(statuses).zip(starts).filter_map(|((at, status), start)| {
            let failure = status.failure.map(|failure| failure.reason);
            Some((at, Copied { offsets: start.ok()?..Offset(status.end), failure }))
        });
        Ok(all.collect())
    }

    /// Compares the start and end offsets of each log. With `is_cutover` only the starts are compared, since a cut-over
    /// itself copies up to the ends.
    pub(super) async fn logs(&mut self, is_cutover: bool) -> Result<(), Error> {
        let mirror = self.mirror;
        let topics = self.own_topics();
        let mut partitions = Vec::new();
        for topic in mirror.source.metadata(Some(&topics)).await?.topics {
            let Some(name) = topic.name.filter(|name| self.view.topics.contains_key(name)) else { continue };
            if !matches!(topic.error_code, ErrorCode::None | ErrorCode::UnknownTopicOrPartition) {
                self.found.add(Verdict::NotChecked, &name, "", explain(&topic.error_code.into()));
            }
            let indexes = topic.partitions.iter().map(|one| one.partition_index.0);
            partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
        }
        let ends = look_up(&mirror.source.client, &partitions, LATEST).await;
        let deadline = mirror.env().elapsed() + TIMEOUT;
        let copied = loop {
            let copied = self.copied(&topics).await?;
            let is_catching_up = partitions.iter().zip(&ends).any(|(at, end)| {
                let is_behind = |here: &Copied| end.as_ref().is_ok_and(|end| here.offsets.end < *end);
                self.view.topics[&at.topic].state.copies() && copied.get(at).is_some_and(is_behind)
            });
            if is_cutover || !is_catching_up || mirror.env().elapsed() >= deadline {
                break copied;
            }
            mirror.env().sleep(POLL).await;
        };
        // Read the source's start offsets last: ours follow them, so an older reading would show false gaps.
        let starts = look_up(&mirror.source.client, &partitions, EARLIEST).await;
        // Only a cut-over's fence proves that the source has received no records since the topic moved.
        let is_moved =
            |name: &&Name| self.view.config.fences && self.view.topics[*name].state == MirrorState::Moved;
        let moved: Vec<_> = topics.iter().filter(is_moved).cloned().collect();
        let surveyed =
            if moved.is_empty() { None } else { survey(&mirror.source, Some(&moved), |_| true).await.ok() };
        let fenced = surveyed.into_iter().flat_map(|found| found.topics).filter(SourceTopic::is_fenced);
        let fenced: SortedSet<_> = fenced.map(|topic| topic.name).collect();
        let sources = starts.into_iter().zip(ends).map(|(start, end)| Ok(start?..end?));
        let all: Vec<(_, Result<_, ClientError>)> = partitions.into_iter().zip(sources).collect();
        for some in all.chunks(PROBED_MAX) {
            let compared: Vec<_> = some
                .iter()
                .map(|(at, there)| self.compare_log(at, there, copied.get(at), &fenced, is_cutover))
                .collect();
            for found in join_all(compared).await {
                self.found.merge(found);
            }
        }
        Ok(())
    }

    async fn compare_log(
        &self,
        at: &TopicPartition,
        there: &Result<Range<Offset>, ClientError>,
        here: Option<&Copied>,
        fenced: &SortedSet<String>,
        is_cutover: bool,
    ) -> Comparison {
        let mut found = Comparison::default();
        let text = match (there, here) {
            (Ok(there), Some(here)) => {
                found.compared += 1;
                self.compare_start(at, there, here, fenced, &mut found).await;
                if !is_cutover {
                    self.compare_end(at, there, here, &mut found).await;
                }
                return found;
            }
            (Err(error), _) => explain(error),
            (_, None) => "no leader of the partition answers here".to_owned(),
        };
        found.add(Verdict::NotChecked, &at.topic, at.partition, text);
        found
    }

    async fn compare_start(
        &self,
        at: &TopicPartition,
        there: &Range<Offset>,
        here: &Copied,
        fenced: &SortedSet<String>,
        found: &mut Comparison,
    ) {
        let lacking = there.start..here.offsets.start.min(there.end);
        if !self.may_have_records(at, lacking.clone()).await {
            return;
        }
        let of = &self.view.topics[&at.topic];
        let is_schedule = self.mirror.cluster().topic_config(&self.view.image, &at.topic).schedule.is_some();
        let (impact, why) = if is_schedule && of.state.is_read_only() {
            (
                Impact::Cutover,
                "they may be pending; `chronik mirror recover --anew` copies it again if --topic names it",
            )
        } else if of.began_late {
            (Impact::Shutdown, "the copy was started with --from")
        } else if self.view.config.limits_retention() {
            (Impact::Shutdown, "the copy has its own retention")
        } else if of.state.is_read_only() {
            (Impact::Cutover, "`chronik mirror recover --anew` copies it again if --topic names it")
        } else if here.offsets.is_empty() && !fenced.contains(&*at.topic) {
            // The log no longer shows where the copy has ended.
            (Impact::Shutdown, "the log here is empty, so it is unknown whether they were ever copied")
        } else {
            (Impact::Nothing, "the topic takes writes here, and has deleted them")
        };
        let text = format!("{}; {why}", only_at_source(&lacking));
        found.add(Verdict::Missing, &at.topic, at.partition, text).impact = impact;
    }

    async fn compare_end(
        &self,
        at: &TopicPartition,
        there: &Range<Offset>,
        here: &Copied,
        found: &mut Comparison,
    ) {
        let lacking = here.offsets.end.max(there.start)..there.end;
        let state = self.view.topics[&at.topic].state;
        if state.is_read_only()
            && let Some(reason) = &here.failure
        {
            found.add(Verdict::Differs, &at.topic, at.partition, reason);
        } else if self.may_have_records(at, lacking.clone()).await {
            let text = format!("{}; the topic is {state}", only_at_source(&lacking));
            found.add(Verdict::Missing, &at.topic, at.partition, text);
        }
        let older = here.offsets.start..there.start.min(here.offsets.end);
        let newer = there.end.max(here.offsets.start)..here.offsets.end;
        // While a topic is being copied, it may well be ahead of the source's end, which was read earlier.
        for extra in [Some(older), (!state.copies()).then_some(newer)].into_iter().flatten() {
            if !extra.is_empty() {
                let text =
                    format!("the source no longer has offsets {} to {}", extra.start, extra.end.plus(-1));
                found.add(Verdict::Differs, &at.topic, at.partition, text).impact = Impact::Nothing;
            }
        }
        found.ranges.push(SharedRange {
            topic: at.topic.to_string(),
            partition: at.partition.0,
            from: there.start.max(here.offsets.start),
            to: there.end.min(here.offsets.end),
        });
    }

    /// Returns false only if `range` is empty, or fetches from the source show that it holds no data records. In a
    /// compacted topic, a fetch that returns nothing counts as showing that.
    async fn may_have_records(&self, at: &TopicPartition, mut range: Range<Offset>) -> bool {
        for _ in 0..PROBES_MAX {
            if range.is_empty() {
                break;
            }
            let Ok(fetched) = fetch(&self.mirror.source.client, at, range.start, PROBE_BYTES, false).await
            else {
                break;
            };
            if fetched.next == range.start {
                return !self.mirror.cluster().topic_config(&self.view.image, &at.topic).cleanup_compact;
            }
            let has_records = |entry: Entry<'_>| {
                let Entry::Batch(batch) = entry else { return true };
                let header = batch.header();
                header.base_offset() < range.end && !header.is_control() && header.record_count() > 0
            };
            if fetched.entries().any(has_records) {
                break;
            }
            range.start = fetched.next;
        }
        !range.is_empty()
    }
}

fn only_at_source(range: &Range<Offset>) -> String {
    format!("only the source has offsets {} to {}", range.start, range.end.plus(-1))
}
