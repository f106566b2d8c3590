//! Reads where the source's logs end, and whether they have grown by more than transaction markers.

use std::time::Duration;

use chronik_client::fetch::Read;
use chronik_client::offsets::{DEBUGGING_REPLICA, LATEST, Lookup};
use chronik_client::topic_client::Retry;
use chronik_records::batch::Entry;
use chronik_types::{Name, Offset, TopicPartition};
use futures_util::future::{join, join_all};

use super::machine::{FENCING_TIMEOUT, Offsets};
use crate::error::Error;
use crate::source::{Source, by_name};

const READ_MARKERS: Read = Read { bytes_max: 256 << 10, wait: Duration::ZERO, is_committed: false };

/// Looks up an offset in every partition that the source has of these topics.
pub(super) async fn list(source: &Source, topics: &[Name], lookup: Lookup) -> Result<Offsets, Error> {
    list_each(source, topics, lookup).await?.into_iter().collect()
}

/// Like [`list`], with an error for each topic or partition that fails.
pub(super) async fn list_each(
    source: &Source,
    topics: &[Name],
    lookup: Lookup,
) -> Result<Vec<Result<(TopicPartition, Offset), Error>>, Error> {
    let mut found = Vec::new();
    let mut partitions = Vec::new();
    for topic in source.metadata(Some(topics)).await?.topics {
        let name = topic.name.unwrap_or_default();
        match chronik_client::Error::check(topic.error_code, None) {
            Ok(()) => partitions.extend(
                topic.partitions.iter().map(|one| TopicPartition::new(name.clone(), one.partition_index.0)),
            ),
            Err(error) => found.push(Err(Error::at_source(&name, &error))),
        }
    }
    let named: Vec<_> = partitions.iter().map(by_name).collect();
    let offsets = source.client.offsets(&named, lookup, Retry::within(FENCING_TIMEOUT / 2)).await;
    found.extend(partitions.into_iter().zip(offsets).map(|(partition, offset)| match offset {
        Ok(offset) => Ok((partition, offset)),
        Err(error) => Err(Error::at_source(&partition.to_string(), &error)),
    }));
    Ok(found)
}

/// Returns the source's log end offsets, falling back to its high watermarks if it does not report log ends.
pub(super) async fn log_ends(source: &Source, topics: &[Name]) -> Result<Offsets, Error> {
    let of_leaders = list(source, topics, Lookup { replica: DEBUGGING_REPLICA, ..Lookup::at(LATEST) });
    let (ends, of_leaders) = join(list(source, topics, Lookup::at(LATEST)), of_leaders).await;
    let mut ends = ends?;
    for (partition, end) in of_leaders.into_iter().flatten() {
        ends.entry(partition).and_modify(|known| *known = end.max(*known)).or_insert(end);
    }
    Ok(ends)
}

/// Advances each offset of `from` that is below `to` past the markers that follow it. An offset stays as it is if its
/// fetch fails.
pub(super) async fn skip_markers(source: &Source, mut from: Offsets, to: &Offsets) -> Offsets {
    let behind: Vec<_> = from.iter_mut().filter(|(at, offset)| Some(&**offset) < to.get(at)).collect();
    // Send one fetch per topic.
    let mut fetches = Vec::new();
    for of_topic in behind.chunk_by(|a, b| a.0.topic == b.0.topic) {
        let (partitions, offsets): (Vec<_>, Vec<_>) =
            of_topic.iter().map(|(at, offset)| (by_name(at), **offset)).unzip();
        fetches.push(
            async move { source.client.fetch(&partitions, &offsets, READ_MARKERS, Retry::NEVER).await },
        );
    }
    let fetched = join_all(fetches).await;
    for ((_, offset), fetched) in behind.into_iter().zip(fetched.into_iter().flatten()) {
        let Ok(fetched) = fetched else { continue };
        let markers = fetched.entries().map(Entry::describe).take_while(|batch| batch.view().is_control());
        *offset = markers.last().map_or(*offset, |last| last.view().next_offset());
    }
    from
}
