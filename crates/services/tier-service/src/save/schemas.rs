//! Copies the schema registry's topic to the bucket, on the broker that leads it. Records refer to schemas only by id,
//! so restored records could not be decoded correctly without that topic.
//!
//! A change is saved at once, so that a schema usually reaches the bucket before the records that use it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::{Context, Problem};
use chronik_client::fetch::Read;
use chronik_tier::restore::{SavedSchemas, SchemasVersion};
use chronik_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::metadata::schemas_topic;
use crate::{Failure, Tiering};

const PARTITION: PartitionIndex = PartitionIndex(0);
const FETCH_BYTES_MAX: i32 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(15);
/// Each copy has the whole topic. To bound the load, it is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 4;

/// The cluster, topic and offsets that a copy is made of.
#[derive(PartialEq, Eq)]
struct Extent {
    cluster: String,
    topic: TopicId,
    start: Offset,
    end: Offset,
}

pub(crate) async fn run(tiering: Arc<Tiering>, context: Context) -> Result<Infallible, Problem> {
    let mut saved = None;
    let mut failures = 0;
    loop {
        let began = tiering.env().elapsed();
        let image_end = tiering.cluster.image().end;
        let mut pause = tiering.tick();
        let mut failed = None;
        if let Some(extent) = led_extent(&tiering).filter(|extent| saved.as_ref() != Some(extent)) {
            match save(&tiering, &extent, image_end).await {
                Ok(()) => {
                    saved = Some(extent);
                    failures = 0;
                    pause = pause.max(PAUSE_FACTOR * tiering.env().elapsed().saturating_sub(began));
                }
                Err(failure) => {
                    failed = Some(failure);
                    failures += 1;
                    pause = tiering.backoff(failures);
                }
            }
        }
        crate::report(&context.monitor, "saving", failed.as_ref());
        tiering.env().sleep(pause).await;
    }
}

/// Returns the committed part of the topic, if this broker leads it and can save it now.
fn led_extent(tiering: &Tiering) -> Option<Extent> {
    let topic = schemas_topic(&tiering.cluster, &tiering.cluster.image())?.id;
    let cluster = tiering.saving_name()?;
    if !tiering.is_store_usable() {
        return None;
    }
    let partition = tiering.replicas.partitions.get(topic, PARTITION)?;
    let offsets = partition.offsets_in(LeaderEpoch::NONE).ok()?;
    // Until a new leader's high watermark reaches the start of its epoch, it may be below what the former leader has
    // saved.
    let is_current = offsets.high_watermark >= offsets.epoch_start;
    is_current.then_some(Extent { cluster, topic, start: offsets.log_start, end: offsets.high_watermark })
}

async fn save(tiering: &Tiering, extent: &Extent, image_end: Offset) -> Result<(), Failure> {
    let unreadable = |code: ErrorCode| Failure::Other(format!("their topic answers {code}"));
    // Use a separate connection. The catalog's fetches are long polls, and these would wait behind them.
    let client = tiering.cluster.topic_client("saving");
    let mut schemas = SavedSchemas::default();
    let mut from = extent.start;
    while from < extent.end {
        let read = Read { bytes_max: FETCH_BYTES_MAX, wait: Duration::ZERO, is_committed: false };
        let fetched = client.read(extent.topic, PARTITION, from, read, TIMEOUT).await.map_err(unreadable)?;
        if fetched.next <= from {
            return Err(Failure::Stale);
        }
        from = fetched.next;
        let add = move || {
            for batch in fetched.batches() {
                // Skip an unreadable batch. The registry skips it too, and logs it.
                let _ = batch.for_each_record(|record| schemas.push(&record));
            }
            schemas
        };
        schemas = tiering.cluster.run_maintenance(add).await;
    }
    tiering.confirm_store().await?;
    let version = SchemasVersion { image_end, log_end: from, topic: extent.topic };
    Ok(schemas.write(&tiering.remote.bucket, &extent.cluster, version).await?)
}
