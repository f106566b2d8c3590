//! The barrier delays the commit of a group's copied offsets until the mirror has reached the source's high watermarks,
//! which are read after those offsets.
//!
//! The barrier waits for all topics, since a consume-transform-produce application may have written to any of them when
//! it committed an offset. A partition that is paused, failed, gone from the source or without a leader is not waited
//! for, and its own offsets stay as they are. The final copy of offsets, when a group arrives or at a cut-over, is
//! stricter about the partitions that it needs: an arrival waits for one without a leader (at the source, for at most
//! [`ARRIVAL_TIMEOUT`]), and a cut-over fails.

use std::time::Duration;

use chronik_client::Error as ClientError;
use chronik_client::offsets::{LATEST, Lookup};
use chronik_client::route::PartitionRef;
use chronik_client::topic_client::Retry;
use chronik_config::MirrorState;
use chronik_metadata::mirror::PartitionStatus;
use chronik_runtime::backoff::Backoff;
use chronik_types::{ErrorCode, Name, NodeId, Offset, SortedMap, SortedSet, TopicId, TopicPartition};

use super::RETRY_PAUSE;
use crate::error::{Error, is_retriable};
use crate::mirror::{Mirror, View};
use crate::source::by_name;

const BACKOFF: Backoff = Backoff::from_millis(10, 1000);
/// How long the source's leaders are asked for their ends, and how long a partition may take to get a leader.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a round waits for the markers of the transactions that are open at the source.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How often, while the mirror is catching up, the barrier checks that the source still has the awaited records.
const SOURCE_RECHECK: Duration = Duration::from_secs(2);
/// How long an arriving group waits for the source's ends, and for topics in which its offsets have not changed. Any
/// longer wait is reported as a problem.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Why offsets are copied.
pub(super) enum Trigger {
    Periodic,
    /// A client sends OffsetFetch for a group that has no members here.
    Fetch,
    /// The group's first member joins here, or a member fetches its offsets, so this is the last copy.
    Arrival,
    /// These topics are about to take writes, and all their batches have been copied.
    Cutover(SortedSet<Name>),
}

/// End offsets by partition.
pub(super) type Ends = SortedMap<TopicPartition, Offset>;

#[derive(Debug, PartialEq, Eq)]
enum CatchUp {
    Reached,
    Behind,
    /// The partition will not catch up until an operator acts.
    Stalled,
}

/// Compares a read-only partition with the source's high watermark `end`. With `is_essential`, a paused or recovering
/// partition counts as behind, so that the caller waits for it.
fn compare(state: MirrorState, status: Option<&PartitionStatus>, end: Offset, is_essential: bool) -> CatchUp {
    match status {
        _ if !state.copies() && is_essential && state.is_read_only() => CatchUp::Behind,
        _ if !state.copies() => CatchUp::Stalled,
        Some(status) if status.failure.is_some() => CatchUp::Stalled,
        Some(status) if status.is_verified && status.end >= end.0 => CatchUp::Reached,
        _ => CatchUp::Behind,
    }
}

/// Waits for the mirror to catch up. Returns the highest offset that a group may commit in each partition. `needed` has
/// the topics in which the groups' offsets have changed.
pub(super) async fn wait(
    mirror: &Mirror,
    needed: &SortedSet<Name>,
    trigger: &Trigger,
) -> Result<Ends, Error> {
    let view = mirror.view();
    let mut topics = match trigger {
        Trigger::Cutover(topics) => topics.clone(),
        _ => view.topics_in(MirrorState::copies).into_iter().collect(),
    };
    topics.extend(needed.iter().cloned());
    let (mut moved, copied): (Vec<_>, Vec<_>) = (topics
        .iter()
        .filter_map(|name| view.image.state.topic_named(name)))
    .flat_map(|topic| {
        topic.partitions.keys().map(|&partition| TopicPartition { topic: topic.name.clone(), partition })
    })
    .partition(|one| view.state_of(&one.topic) == Some(MirrorState::Moved));
    let is_arrival = matches!(trigger, Trigger::Arrival);
    // The final copy of offsets, at an arrival or a cut-over, cannot leave a partition for a later round.
    let is_essential = |one: &TopicPartition| match trigger {
        Trigger::Periodic | Trigger::Fetch => false,
        Trigger::Arrival => needed.contains(&one.topic),
        Trigger::Cutover(_) => true,
    };
    let began = mirror.env().elapsed();
    // A partition that stays offline at the source must not keep a group from moving here.
    let mut pending = loop {
        match known_ends(mirror, copied.clone(), false, &is_essential).await {
            (_, Some(problem)) if !is_arrival => return Err(problem),
            (_, Some(_)) if mirror.env().elapsed() < began + ARRIVAL_TIMEOUT => {
                mirror.env().sleep(RETRY_PAUSE).await;
            }
            (ends, _) => break ends,
        }
    };
    if chronik_types::planted!(CopyOffsetsAhead) {
        return Ok(pending);
    }
    if matches!(trigger, Trigger::Periodic) {
        include_markers(mirror, &mut pending).await?;
    }
    let mut passed = Ends::new();
    let mut backoff = BACKOFF;
    let mut asked = mirror.env().elapsed();
    loop {
        if mirror.env().elapsed() > asked + SOURCE_RECHECK {
            check_still_at_source(mirror, &pending).await?;
            let view = mirror.view();
            let had_time = mirror.env().elapsed() > began + LOOKUP_TIMEOUT;
            let is_offline = |one: &TopicPartition| {
                !has_leader_here(&view, one)
                    || mirror.source.leader(&by_name(one)).is_err_and(|error| is_leaderless(&error))
            };
            pending.retain(|one, _| is_essential(one) || !had_time || !is_offline(one));
            asked = mirror.env().elapsed();
        }
        let view = mirror.view();
        let names: SortedSet<Name> = pending.keys().map(|one| one.topic.clone()).collect();
        let statuses = mirror.partitions(&Vec::from_iter(names)).await.unwrap_or_default();
        let is_overdue = mirror.env().elapsed() > began + ARRIVAL_TIMEOUT;
        pending.retain(|one, end| {
            let state = view.state_of(&one.topic).unwrap_or(MirrorState::Stopped);
            if state == MirrorState::Moved {
                moved.push(one.clone());
                return false;
            }
            let status = statuses.get(&one.topic).and_then(|all| all.get(one.partition.0 as usize)?.as_ref());
            let is_needed = needed.contains(&one.topic);
            let catch_up = compare(state, status, *end, is_arrival && is_needed);
            if catch_up == CatchUp::Reached {
                passed.insert(one.clone(), *end);
            }
            catch_up == CatchUp::Behind && (is_needed || !is_arrival || !is_overdue)
        });
        let Some((behind, end)) = pending.first_key_value() else { break };
        if is_overdue {
            mirror.report(
                "groups",
                Some(format!("offsets wait until {behind} has been copied up to offset {end}")),
            );
        }
        backoff.sleep(mirror.env()).await;
    }
    let view = mirror.view();
    moved.retain(|one| needed.contains(&one.topic) && (is_essential(one) || has_leader_here(&view, one)));
    let replaced = replaced_at_source(mirror, &moved).await?;
    moved.retain(|one| !replaced.contains(&one.topic));
    passed.extend(final_offsets(mirror, moved).await?);
    Ok(passed)
}

/// Returns the topics of `moved` that were recreated at the source. The source's offsets in them refer to other
/// records.
async fn replaced_at_source(mirror: &Mirror, moved: &[TopicPartition]) -> Result<SortedSet<Name>, Error> {
    let names: SortedSet<Name> = moved.iter().map(|one| one.topic.clone()).collect();
    if names.is_empty() {
        return Ok(names);
    }
    let found = mirror.source.metadata(Some(&Vec::from_iter(names))).await;
    let found = found.map_err(|error| Error::at_source("the topics cannot be listed", &error))?;
    let view = mirror.view();
    let replaced = found.topics.into_iter().filter_map(|topic| {
        let name = topic.name?;
        let ids = [view.topics.get(&name)?.source_id, topic.topic_id];
        (ids[0] != ids[1] && !ids.contains(&TopicId::ZERO)).then_some(name)
    });
    Ok(replaced.collect())
}

fn has_leader_here(view: &View, at: &TopicPartition) -> bool {
    let partition = view.image.state.topic_named(&at.topic).and_then(|topic| topic.partition(at.partition));
    partition.is_some_and(|partition| partition.leader != NodeId::NONE)
}

/// Whether the source itself says that a partition has no leader. A leader that is merely unreachable from here may
/// still be receiving records.
fn is_leaderless(error: &ClientError) -> bool {
    matches!(error, ClientError::NoLeader | ClientError::Refused { code: ErrorCode::LeaderNotAvailable, .. })
}

/// Fails if the source's high watermark has fallen below one of `ends`, because it lost records or the topic was
/// recreated. The mirror might then never reach `ends`, and the offsets read from the source are stale.
async fn check_still_at_source(mirror: &Mirror, ends: &Ends) -> Result<(), Error> {
    let (now, _) = known_ends(mirror, ends.keys().cloned().collect(), false, &|_| false).await;
    now.iter().find(|(one, end)| **end < ends[*one]).map_or(Ok(()), |(one, end)| {
        Err(Error::SourceTruncated { partition: one.clone(), from: ends[one], to: *end })
    })
}

/// Returns the source's high watermarks, or its last stable offsets. Partitions that it lacks or hides are left out,
/// as are those without a leader.
async fn source_ends(
    mirror: &Mirror,
    partitions: Vec<TopicPartition>,
    is_committed: bool,
) -> Result<Ends, Error> {
    let (ends, problem) = known_ends(mirror, partitions, is_committed, &|_| false).await;
    problem.map_or(Ok(ends), Err)
}

/// Like [`source_ends`], but returns the ends that are known together with the first retriable error. It is an
/// error too if a partition that `is_essential` has no leader.
async fn known_ends(
    mirror: &Mirror,
    partitions: Vec<TopicPartition>,
    is_committed: bool,
    is_essential: &(dyn Fn(&TopicPartition) -> bool + Sync),
) -> (Ends, Option<Error>) {
    let named: Vec<_> = partitions.iter().map(by_name).collect();
    let is_transient = |error: &ClientError| is_retriable(error) && !matches!(error, ClientError::Missing);
    // Refresh the metadata of unknown partitions. The route caches that the source lacks or hides a partition, and on a
    // broker that copies no batches nothing else would refresh it.
    let is_unknown = |one: &PartitionRef| mirror.source.leader(one).is_err();
    let unknown = partitions.iter().zip(&named).filter(|(_, named)| is_unknown(named));
    let unknown: SortedSet<Name> = unknown.map(|(one, _)| one.topic.clone()).collect();
    let refreshed = mirror.source.refresh(unknown).await;
    let mut problem =
        refreshed.err().map(|error| Error::at_source("the partitions cannot be listed", &error));
    let retry = Retry { when: is_transient, ..Retry::within(LOOKUP_TIMEOUT) };
    let found =
        mirror.source.client.offsets(&named, Lookup { is_committed, ..Lookup::at(LATEST) }, retry).await;
    let mut ends = Ends::new();
    for (partition, end) in partitions.into_iter().zip(found) {
        match end {
            Ok(end) if end >= Offset::ZERO => _ = ends.insert(partition, end),
            Err(error) if is_leaderless(&error) && !is_essential(&partition) => {}
            Err(error) if problem.is_none() && is_transient(&error) => {
                problem = Some(Error::at_source(&format!("the end of {partition}"), &error));
            }
            _ => {}
        }
    }
    (ends, problem)
}

/// Moves `ends` past the markers of the transactions that are open below them. A transaction's offset commits can be
/// visible before all of its markers are written, and a failover without the missing markers would abort its output.
async fn include_markers(mirror: &Mirror, ends: &mut Ends) -> Result<(), Error> {
    let deadline = mirror.env().elapsed() + MARKERS_TIMEOUT;
    let mut backoff = BACKOFF;
    let mut open: Vec<_> = ends.keys().cloned().collect();
    loop {
        let stable = source_ends(mirror, open.clone(), true).await?;
        open.retain(|one| stable.get(one).is_some_and(|stable| Some(stable) < ends.get(one)));
        if open.is_empty() || mirror.env().elapsed() >= deadline {
            break;
        }
        backoff.sleep(mirror.env()).await;
    }
    *ends = source_ends(mirror, ends.keys().cloned().collect(), false).await?;
    Ok(())
}

/// Returns the offsets at which the mirroring of moved partitions ended. The source's logs can grow beyond them, by the
/// abort markers of fenced transactions, and here those offsets hold other records.
async fn final_offsets(mirror: &Mirror, partitions: Vec<TopicPartition>) -> Result<Ends, Error> {
    let names: SortedSet<Name> = partitions.iter().map(|one| one.topic.clone()).collect();
    let statuses = mirror.partitions(&Vec::from_iter(names)).await.unwrap_or_default();
    let cut = |one: TopicPartition| match statuses
        .get(&one.topic)
        .and_then(|all| all.get(one.partition.0 as usize)?.as_ref())
    {
        Some(status) => Ok((one, Offset(status.end))),
        None => Err(Error::LeaderUnavailable(one)),
    };
    partitions.into_iter().map(cut).collect()
}

#[cfg(test)]
mod tests {
    use chronik_metadata::mirror::{Failure, Remedy};

    use super::*;

    #[test]
    fn only_a_verified_copy_passes_and_only_a_moving_one_is_awaited() {
        use MirrorState::{Mirroring, Paused, Stopped};
        let at = |end| PartitionStatus { end, is_verified: true, ..Default::default() };
        let failure = Some(Failure { remedy: Remedy::Truncate, reason: String::new() });
        for (state, status, is_essential, catch_up) in [
            (Mirroring, Some(at(10)), false, CatchUp::Reached),
            (Mirroring, Some(at(9)), false, CatchUp::Behind),
            (Mirroring, Some(PartitionStatus { is_verified: false, ..at(10) }), false, CatchUp::Behind),
            (Mirroring, None, false, CatchUp::Behind),
            (Mirroring, Some(PartitionStatus { failure, ..at(10) }), true, CatchUp::Stalled),
            (Paused, Some(at(10)), false, CatchUp::Stalled),
            (Paused, Some(at(10)), true, CatchUp::Behind),
            (Stopped, None, true, CatchUp::Stalled),
        ] {
            assert_eq!(
                compare(state, status.as_ref(), Offset(10), is_essential),
                catch_up,
                "{state} {status:?}"
            );
        }
    }
}
