//! Charges producers for the files that their timestamps cause.
//!
//! Each commit to an append table writes a file for each day among its timestamps, and every file has metadata for all
//! columns. So a few produced bytes can become megabytes. The partition leader charges these files to the producer's
//! quota, and rejects a batch whose files exceed the topic's allowance. Yesterday, today and tomorrow cost nothing.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::produce::{DeferredCheck, ProduceHook, Sender, compute};
use chronik_client::fetch::DECOMPRESSED_BYTES_MAX;
use chronik_config::{TableMode, TopicConfig};
use chronik_records::batch::{BatchError, Records, Validated, decompress_body, decompressed_bound};
use chronik_replica::partition::Partition;
use chronik_runtime::heavy::Meter;
use chronik_runtime::owner::Owner;
use chronik_table::columns::Columns;
use chronik_table::convert::{self, Converter, Halt, Lookup};
use chronik_table::maintenance;
use chronik_table::rows::Rows;
use chronik_types::{ErrorCode, Millis, Name, PartitionIndex, SortedMap, SortedSet, TopicId};

use crate::files::SCAN_BYTES;
use crate::ingest::SERVICE;
use crate::{SchemaLookup, Tables, config_of};

/// The estimated bytes that each column adds to a file in the store, including its share of the manifests.
const COLUMN_BYTES: u64 = 200;
/// Each byte of a batch pays for this many bytes of files. Only the rest is taken from the topic's allowance.
const PAID_PER_BYTE: u64 = 256;
/// The time in which a topic regains `chronik.tables.overhead.bytes`.
const REFILL: Duration = Duration::from_mins(10);
/// The most days that are remembered for a topic.
const DAYS_MAX: usize = 10_000;

/// The topics that have recently received records with timestamps on days that are charged.
pub(crate) type Accounts = SortedMap<TopicId, Account>;

/// The file overhead that the producers of one topic have caused at this broker. Times are from the monotonic clock.
#[derive(Default)]
pub(crate) struct Account {
    /// The days whose files are paid for. They are forgotten at `days_until`, after one commit interval of the table or
    /// `REFILL`, whichever is shorter.
    days: SortedSet<i32>,
    days_until: Duration,
    /// When the topic has regained all that it has used of its allowance.
    refilled_at: Duration,
}

/// What a batch would add to its table.
#[derive(Default)]
struct Survey {
    /// The days of the batch's timestamps whose files are not paid for yet.
    days: SortedSet<i32>,
    /// The number of columns that the batch's schemas give the table.
    width: usize,
    has_unknown_schema: bool,
}

impl Account {
    /// Takes `bytes` from the allowance, if that much is left.
    fn spend(&mut self, bytes: u64, allowance: u64, now: Duration) -> bool {
        if bytes > allowance {
            return false;
        }
        let refilled_at = self.refilled_at.max(now) + REFILL.mul_f64(bytes as f64 / allowance.max(1) as f64);
        let is_left = refilled_at <= now + REFILL;
        if is_left {
            self.refilled_at = refilled_at;
        }
        is_left
    }
}

impl ProduceHook for Tables {
    fn applies_to(&self, topic: &TopicConfig) -> bool {
        topic.has_table
    }

    fn defer_check(
        self: Arc<Self>,
        partition: &Partition,
        batch: &Validated,
        _: &mut usize,
    ) -> Option<DeferredCheck> {
        let topic_id = partition.topic_id;
        let oldest = batch.min_timestamp();
        let newest = batch.header().max_timestamp();
        let is_paid = match day(oldest).zip(day(newest)) {
            Some((first, last)) => (first..=last).all(|day| self.is_paid(topic_id, day)),
            None => oldest == newest,
        };
        if is_paid || config_of(&self.cluster.image().state, topic_id).mode != Some(TableMode::Append) {
            return None;
        }
        let topic = Arc::clone(&partition.name.topic);
        let batch = batch.clone();
        Some(Box::new(move |sender| Box::pin(self.charge(sender, topic_id, topic, batch))))
    }
}

impl Tables {
    fn is_paid(&self, topic_id: TopicId, wanted: i32) -> bool {
        let has_day =
            |account: &Account| account.days.contains(&wanted) && self.env().elapsed() < account.days_until;
        day(self.env().now()).is_some_and(|today| today.abs_diff(wanted) <= 1)
            || self.accounts.lock().get(&topic_id).is_some_and(has_day)
    }

    async fn charge(
        self: Arc<Self>,
        sender: &dyn Sender,
        topic_id: TopicId,
        topic: Name,
        batch: Validated,
    ) -> Result<(), BatchError> {
        let mut survey = Survey::default();
        for is_current in [false, true] {
            let schemas = match self.registry.clone() {
                Some(registry) => registry.schemas(Arc::clone(&topic), is_current).await.ok(),
                None => None,
            };
            let schemas = schemas.unwrap_or_else(|| Arc::new(|_, _| Lookup::Opaque));
            let bytes = decompressed_bound(batch.header().codec()?, batch.body(), DECOMPRESSED_BYTES_MAX);
            let memory = self.cluster.budget.reserve(&Owner::service(SERVICE, &topic), 2 * bytes).await;
            let this = Arc::clone(&self);
            let batch = batch.clone();
            let work = move |meter: &Meter<'_>| (this.survey(topic_id, &batch, &schemas, meter), memory);
            survey = compute(sender, work).await.0?;
            if !survey.has_unknown_schema {
                break;
            }
        }
        let width = self.catalog.entry(topic_id).map_or(0, |entry| entry.width).max(survey.width);
        let count = survey.days.len();
        let bytes = (count * width) as u64 * COLUMN_BYTES;
        if self.book(topic_id, survey.days, bytes.saturating_sub(batch.size() as u64 * PAID_PER_BYTE)) {
            sender.charge_bytes(bytes as usize);
            return Ok(());
        }
        let message = format!(
            "The timestamps of these records would add {count} nearly empty files of {width} columns to the topic's \
             table. Send the records of a day together, or raise chronik.tables.overhead.bytes."
        );
        Err(BatchError::Records { code: ErrorCode::PolicyViolation, message, errors: Vec::new() })
    }

    /// Notes that `days` are paid for, if the topic's allowance covers `unpaid_bytes`.
    fn book(&self, topic_id: TopicId, days: SortedSet<i32>, unpaid_bytes: u64) -> bool {
        let interval = Duration::from_millis(config_of(&self.cluster.image().state, topic_id).interval_ms);
        let mut accounts = self.accounts.lock();
        let now = self.env().elapsed();
        if !accounts.contains_key(&topic_id) {
            accounts.retain(|_, account| now < account.days_until.max(account.refilled_at));
        }
        let account = accounts.entry(topic_id).or_default();
        if now >= account.days_until {
            account.days.clear();
            account.days_until = now + interval.min(REFILL);
        }
        let is_covered = account.spend(unpaid_bytes, self.cluster.config.load().tables.overhead_bytes, now);
        if is_covered {
            account.days.extend(days.into_iter().take(DAYS_MAX - account.days.len()));
        }
        is_covered
    }

    fn survey(
        &self,
        topic_id: TopicId,
        batch: &Validated,
        schemas: &SchemaLookup,
        meter: &Meter<'_>,
    ) -> Result<Survey, BatchError> {
        let check_time = || {
            let message =
                || "Checking this request's records takes too long: send smaller batches.".to_owned();
            let late = || BatchError::Records {
                code: ErrorCode::RequestTimedOut,
                message: message(),
                errors: Vec::new(),
            };
            if meter.is_over() { Err(late()) } else { Ok(()) }
        };
        check_time()?;
        let mut survey = Survey::default();
        // A batch that cannot be decompressed within the limit becomes a single bad record, so it is not charged.
        let body = decompress_body(batch.header().codec()?, batch.body(), DECOMPRESSED_BYTES_MAX)
            .unwrap_or_default();
        let records = || Records::new(batch.header(), &body).map_while(Result::ok);
        survey.days.extend(records().filter_map(|record| day(record.timestamp)));
        survey.days.retain(|day| !self.is_paid(topic_id, *day));
        if survey.days.is_empty() {
            return Ok(survey);
        }
        let config = config_of(&self.cluster.image().state, topic_id);
        let Ok(mut converter) = Converter::new(&Arc::new(Columns::initial()), config) else {
            return Ok(survey);
        };
        let mut rows = Rows::default();
        for record in records() {
            check_time()?;
            let converted = converter.convert(&mut rows, (PartitionIndex(0), &record), None, &**schemas);
            survey.has_unknown_schema |= converted == Err(Halt::UnknownSchema);
            if rows.size_bytes() > SCAN_BYTES {
                rows = Rows::default();
            }
        }
        Ok(Survey { width: converter.columns().width(), ..survey })
    }
}

fn day(timestamp: Millis) -> Option<i32> {
    convert::micros(timestamp).map(maintenance::day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_batches_get_no_more_than_one_allowance_in_ten_minutes() {
        let mut account = Account::default();
        let mut taken = |now| (0..100).map(|_| usize::from(account.spend(128, 1024, now))).sum::<usize>();
        assert_eq!([Duration::ZERO, REFILL / 2, REFILL * 9].map(&mut taken), [8, 4, 8]);
        assert!(account.spend(0, 0, REFILL * 9) && !account.spend(1, 0, REFILL * 99));
    }
}
