//! Produces truncated records to a topic, keeping their keys, values, headers, timestamps and order within each
//! partition. If the topic is a schedule, only the records that were still pending are written ([`Saved`]).
//!
//! A failed run may have written some of the records, and says so. Replaying to a separate topic makes cleanup easy.

use anyhow::{Context, Result, bail};
use chronik_admin::records::{Sender, SenderOptions};
use chronik_admin::schedule::Schedule;
use chronik_admin::schedule::saved::{Rewrite, Saved};
use chronik_admin::text::counted;
use chronik_admin::{Client, note};
use chronik_records::batch::{Compression, NewRecord};

use super::find::{Truncated, records};

const ACKS_ALL: i16 = -1;
const BATCH_BYTES_MAX: usize = 512 * 1024;
const TIMEOUT_MS: i32 = 30_000;

/// Writes the records; returns how many there were.
pub fn replay(mut client: Client, topic: &str, found: &[Truncated]) -> Result<u64> {
    let options = SenderOptions {
        acks: ACKS_ALL,
        compression: Compression::None,
        batch_bytes_max: BATCH_BYTES_MAX,
        timeout_ms: TIMEOUT_MS,
    };
    let is_schedule =
        client.topic(topic, false).is_ok_and(|topic| Schedule::of(&mut client, &topic).is_some());
    let mut sender = Sender::open(client, topic, options)?;
    let count = sender.topic().partitions.len();
    for one in found {
        let fits = usize::try_from(one.partition).is_ok_and(|index| index < count);
        if !fits {
            bail!(
                "{topic} has {}, but records of {}-{} were truncated: add partitions to it, or choose another topic",
                counted(count, "partition"),
                one.topic,
                one.partition
            );
        }
    }
    let mut total = 0;
    for one in found {
        let saved = is_schedule.then(|| read_schedule(one)).transpose()?;
        let written = records(one, is_schedule, &mut |_, record| {
            let rewrite = saved.as_ref().map_or(Rewrite::Unchanged, |saved| saved.rewrite(record));
            let value = match rewrite {
                Rewrite::Skip => return Ok(()),
                Rewrite::Cancel(_) => None,
                Rewrite::Unchanged | Rewrite::DueAt(_) => record.value,
            };
            let headers = &rewrite.headers(record);
            let new = NewRecord { timestamp: record.timestamp, key: record.key, value, headers };
            total += 1;
            Ok(sender.push(one.partition, new)?)
        });
        written.and_then(|()| Ok(sender.flush()?)).with_context(|| {
            format!("some records may already have been written to {topic}: at most {total}")
        })?;
    }
    Ok(total)
}

fn read_schedule(one: &Truncated) -> Result<Saved> {
    let mut saved = Saved::default();
    records(one, true, &mut |_, record| {
        saved.note(record);
        Ok(())
    })?;
    if let count @ 1.. = saved.delivered_count() {
        let topic = &one.topic;
        let partition = one.partition;
        let count = counted(count, "record");
        note!(
            "{topic}-{partition}: left out as delivered: {count} that had become due; `--print` shows them"
        );
    }
    Ok(saved)
}
