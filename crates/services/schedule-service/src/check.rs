//! The schedules' part in Produce: checks the right to the target, and that each record says when it is due.

use chronik_broker_core::produce::{Arrival, ProduceHook, Refused, Route, Sender};
use chronik_calls::headers::{self, Request};
use chronik_client::fetch::DECOMPRESSED_BYTES_MAX;
use chronik_config::TopicConfig;
use chronik_records::batch::{BatchError, RecordError, Records, Validated, decompress_body};
use chronik_replica::partition::Partition;
use chronik_types::{ErrorCode, Millis};

use crate::Schedules;
use crate::target::authorize;

/// The most that a batch may decompress to, unless `max.message.bytes` is higher. The leader stores its records again,
/// uncompressed.
const PLAIN_BYTES_MAX: usize = 8 << 20;
/// The most records that an error lists.
const ERRORS_MAX: usize = 1000;

impl ProduceHook for Schedules {
    fn applies_to(&self, topic: &TopicConfig) -> bool {
        topic.schedule.is_some()
    }

    fn admit(&self, arrival: &mut Arrival<'_>) -> Result<Route, Refused> {
        // A delay counts from this time, so it is read from the clock by which the record is delivered.
        let cluster = &self.coordinators.cluster;
        arrival.now = cluster.clocks.now(&*cluster.env);
        Ok(Route::Append)
    }

    fn check(
        &self,
        sender: &dyn Sender,
        partition: &Partition,
        batch: &Validated,
        now: Millis,
    ) -> Result<(), BatchError> {
        let topic = &partition.settings().topic;
        let Some(schedule) = &topic.schedule else { return Ok(()) };
        // Cancellations need no right to the target, so that records which wait for one can be removed.
        if !check_records(sender, batch, topic, schedule.delay_ms_max, now)? {
            return Ok(());
        }
        let target = &schedule.target;
        let message = match authorize(&self.coordinators.cluster, &partition.name.topic, target) {
            _ if sender.is_denied(target) => {
                format!("The records would go to {target}, and an ACL denies you Write on it.")
            }
            Err(error) => format!("The schedule takes no records: {error}."),
            Ok(()) => return Ok(()),
        };
        Err(BatchError::Records { code: ErrorCode::TopicAuthorizationFailed, message, errors: Vec::new() })
    }
}

/// Checks that each record of a batch that is appended at `now` says when it is due, or which one it cancels. Returns
/// whether any is to be delivered.
///
/// # Errors
/// `INVALID_RECORD`, with the reason for each such record; `MESSAGE_TOO_LARGE` beyond 8 MiB of uncompressed records.
fn check_records(
    sender: &dyn Sender,
    batch: &Validated,
    topic: &TopicConfig,
    delay_ms_max: u64,
    now: Millis,
) -> Result<bool, BatchError> {
    let bytes_max = (topic.max_message_bytes as usize).clamp(PLAIN_BYTES_MAX, DECOMPRESSED_BYTES_MAX);
    let body = decompress_body(batch.header().codec()?, batch.body(), bytes_max)?;
    // The request was charged by its compressed size.
    sender.charge_bytes(body.len().saturating_sub(batch.body().len()));
    let latest = now.0.saturating_add_unsigned(delay_ms_max);
    let mut delivers = false;
    let mut errors = Vec::new();
    for (record, batch_index) in Records::new(batch.header(), &body).zip(0..) {
        let reason = match headers::read(record?.headers.iter().map(|header| (header.key, header.value)), now)
        {
            Ok(Request::Deliver { due, .. }) if due.0 > latest => format!(
                "it is due in {} ms, but the topic's chronik.schedule.max.delay.ms is {delay_ms_max}",
                due.0.saturating_sub(now.0)
            ),
            Ok(request) => {
                delivers |= matches!(request, Request::Deliver { .. });
                continue;
            }
            Err(reason) => reason,
        };
        errors
            .push(RecordError { batch_index, message: format!("The record cannot be scheduled: {reason}.") });
        if errors.len() == ERRORS_MAX {
            break;
        }
    }
    let Some(first) = errors.first() else { return Ok(delivers) };
    Err(BatchError::Records { code: ErrorCode::InvalidRecord, message: first.message.clone(), errors })
}
