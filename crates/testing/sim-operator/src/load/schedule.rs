//! Generates the records for a schedule, a topic that delivers each record to a target topic when it is due. Records
//! are due at once, within seconds or long after the run. A record with an id replaces or cancels its predecessor.
//!
//! A careless producer forgets keys and misspells headers. The broker must either refuse such a record, or treat it as
//! the producer intended.

use chronik_records::batch::{BatchBuilder, NewRecord};
use chronik_types::{Millis, TopicId, java};

use super::Client;
use super::producer::{Destination, LARGE_BYTES, frame};
use super::read::Found;
use crate::ledger::{Ledger, Place, SCHEDULED, Scheduled, When};

const HOUR_MS: i64 = 3_600_000;
const DELAYS_MS: [i64; 10] = [0, 300, 1000, 2000, 2000, 4000, 7000, 7000, 2 * HOUR_MS, 365 * 24 * HOUR_MS];
/// `deliver-at` is a multiple of this, so that many times are equal.
const GRID_MS: i64 = 2000;
/// How many ids a producer uses in each partition.
const IDS: usize = 5;

/// Makes a record, enters it in the ledger, and adds it to `batch`.
pub(super) fn push(
    client: &mut Client,
    ledger: &mut Ledger,
    batch: &mut BatchBuilder,
    to: Destination,
    partitions: i32,
    is_large: bool,
) {
    let number = ledger.scheduled.len();
    let now = client.wire.env.now();
    let is_careless = client.job.kind == "careless";
    let dice = &mut client.dice;
    let id = dice.chance(40).then(|| format!("{}-{}", client.index, dice.below(IDS)));
    let delay_ms = dice.pick(&DELAYS_MS);
    let when = match dice.below(10) {
        0..2 if id.is_some() => When::Never,
        0..6 => When::At((now.0 + delay_ms) / GRID_MS * GRID_MS),
        _ => When::After(delay_ms),
    };
    // Keys never repeat, so compaction of the target never removes a record that has a key.
    let mut keys = (0..u32::MAX).map(|attempt| format!("s{number}-{attempt}").into_bytes());
    let key = keys.find(|key| java::partition_of(key, partitions) == to.partition);
    let has_key =
        key.is_some() && if is_careless { dice.chance(40) } else { !dice.chance(5) || id.is_some() };
    let key = if has_key { key } else { None };
    let schema_id = client.job.target.as_ref().and_then(|it| ledger.schema_ids.get(&format!("{it}-value")));
    let text = format!("scheduled {number}.{}", "x".repeat(if is_large { LARGE_BYTES } else { 40 }));
    let value = (when != When::Never).then(|| frame(schema_id.copied(), &text));
    let mut headers = vec![(SCHEDULED, number.to_string())];
    headers.extend(id.clone().map(|id| ("deliver-id", id)));
    headers.extend(match when {
        When::At(at_ms) => Some(("deliver-at", at_ms.to_string())),
        When::After(delay_ms) if is_careless && dice.chance(30) => {
            Some(("deliver_after", format!("{delay_ms}ms")))
        }
        When::After(delay_ms) => Some(("deliver-after", format!("{delay_ms}ms"))),
        When::Never => None,
    });
    let headers: Vec<_> =
        headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_bytes()))).collect();
    batch.push(NewRecord { timestamp: now, key: key.as_deref(), value: value.as_deref(), headers: &headers });
    ledger.scheduled.push(Scheduled {
        sent: to.sent(&client.job.topic, key.unwrap_or_default(), value, ledger.round),
        when,
        id,
        sent_ms: now.0,
        acknowledged_ms: None,
        appended_ms: None,
        is_withdrawn: false,
        arrivals: chronik_types::SortedMap::new(),
    });
}

/// Records which scheduled records a consumer has received from a target topic.
pub(crate) fn note_arrivals(
    ledger: &mut Ledger,
    topic_id: TopicId,
    partition: i32,
    read: &[Found],
    now: Millis,
) {
    for (number, offset) in read.iter().filter_map(|record| Some((record.scheduled()?, record.offset))) {
        ledger.scheduled[number].arrivals.entry(Place { topic_id, partition, offset }).or_insert(now.0);
    }
}
