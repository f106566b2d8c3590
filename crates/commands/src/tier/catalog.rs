//! What the commands that compare a bucket with a cluster's catalog, or write to the catalog, have in common.

use std::collections::BTreeSet;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chronik_admin::records::{CatalogReader, Sender, SenderOptions};
use chronik_admin::{Client, Topic};
use chronik_net::clock;
use chronik_records::batch::{Compression, NewRecord};
use chronik_tier::bucket::{Bucket, Listing, identity_object};
use chronik_tier::{METADATA_TOPIC, PartitionId, Record, RemoteSegment, SegmentState, metadata_partition};
use chronik_types::Offset;

pub const POLL: Duration = Duration::from_millis(100);
/// How the commands write to the cluster's own topics.
pub const SENDING: SenderOptions = SenderOptions {
    acks: -1,
    compression: Compression::None,
    batch_bytes_max: 256 << 10,
    timeout_ms: 10_000,
};

/// Checks that a bucket is the store of the cluster with this catalog and these tiered topics. Any cluster may answer
/// at the default address, and would find all of another's objects foreign.
///
/// # Errors
/// It is not, or the store fails.
pub async fn check_store(
    bucket: &Bucket,
    listing: &Listing,
    catalog: &CatalogReader,
    topics: &[Topic],
) -> Result<()> {
    const ADVICE: &str = "Name the cluster with --bootstrap-server, and its own store with --url or --config";
    if let Some(id) = catalog.store() {
        ensure!(
            bucket.has_identity(id).await?,
            "this is not the store of the cluster that answers: it lacks the object {}{}. {ADVICE}",
            bucket.prefix(),
            identity_object(id)
        );
        return Ok(());
    }
    // Kafka brokers give their store no identity.
    let mut ids: BTreeSet<_> = topics.iter().map(|topic| topic.id).collect();
    ids.extend(catalog.all().map(|segment| segment.partition.topic_id));
    let is_known = listing.segments.iter().any(|segment| ids.contains(&segment.partition.topic_id));
    ensure!(
        is_known || (listing.segments.is_empty() && !ids.is_empty()),
        "this is not the store of the cluster that answers: no tiered topic of that cluster has a segment here. {ADVICE}"
    );
    Ok(())
}

/// Appends to the catalog. The records of one list stay in one batch.
///
/// # Errors
/// The metadata topic does not exist, or cannot be written.
pub fn write(mut client: Client, lists: Vec<Vec<Record>>) -> Result<()> {
    if lists.is_empty() {
        return Ok(());
    }
    // Wait for the brokers to create the topic: a producer would create it with the wrong settings.
    let deadline = client.deadline();
    while let Err(error) = client.topic(METADATA_TOPIC, false) {
        if Instant::now() > deadline {
            return Err(error).context("the brokers have not set up tiered storage; see `chronik doctor`");
        }
        thread::sleep(POLL);
    }
    let mut sender = Sender::open(client, METADATA_TOPIC, SENDING)?;
    let count = u32::try_from(sender.topic().partitions.len())?;
    let timestamp = clock::now();
    for records in lists {
        let mut is_full = false;
        for record in records {
            let PartitionId { topic_id, index, .. } = record.partition();
            let partition = metadata_partition(*topic_id, *index, count);
            let value = record.encode();
            is_full |= sender
                .push(partition.0, NewRecord { timestamp, value: Some(&value), ..NewRecord::default() });
        }
        if is_full {
            sender.flush()?;
        }
    }
    Ok(sender.flush()?)
}

/// Describes the parts of a partition's `offsets` that no finished one of `segments` has.
pub fn holes<'a>(
    partition: &PartitionId,
    segments: impl Iterator<Item = &'a RemoteSegment>,
    offsets: Range<Offset>,
) -> Vec<String> {
    let mut finished: Vec<_> =
        segments.filter(|segment| segment.state == SegmentState::CopyFinished).collect();
    finished.sort_by_key(|segment| segment.start);
    let mut holes = Vec::new();
    let mut next = offsets.start;
    for segment in finished {
        holes.push(next..segment.start.min(offsets.end));
        next = next.max(segment.end);
    }
    holes.push(next..offsets.end);
    holes.retain(|hole| !hole.is_empty());
    holes.iter().map(|hole| format!("{partition}, offsets {} to {}", hole.start, hole.end.plus(-1))).collect()
}
