//! Checks the headers of the records that are produced to a schedule.

use chronik_calls::headers::{self, Request};
use chronik_client::fetch::DECOMPRESSED_BYTES_MAX;
use chronik_config::TopicConfig;
use chronik_records::batch::{BatchError, RecordError, Records, Validated, decompress_body};
use chronik_types::{ErrorCode, Millis};

use crate::store::Kind;

/// The most that a batch may decompress to, unless `max.message.bytes` is higher. The leader stores its records again,
/// uncompressed.
const PLAIN_BYTES_MAX: usize = 8 << 20;
/// The most records that an error lists.
const ERRORS_MAX: usize = 1000;

/// Refuses a batch that is marked like one of a schedule's leader. This holds for every topic, as any may become a
/// schedule.
///
/// # Errors
/// It has such a mark.
#[inline]
pub fn check_origin(batch: &Validated) -> Result<(), BatchError> {
    match Kind::of(batch.header()) {
        Some(_) => Err(BatchError::Header("it has a producer epoch that is reserved, and no producer id")),
        None => Ok(()),
    }
}

/// If the topic is a schedule, checks that each record of a batch that is appended at `now` says when it is due, or
/// which one it cancels.
///
/// # Errors
/// `INVALID_RECORD`, with the reason for each such record; `MESSAGE_TOO_LARGE` beyond 8 MiB of uncompressed records.
pub fn check_records(batch: &Validated, topic: &TopicConfig, now: Millis) -> Result<(), BatchError> {
    let Some(delay_ms_max) = topic.schedule.as_ref().map(|schedule| schedule.delay_ms_max) else {
        return Ok(());
    };
    let bytes_max = (topic.max_message_bytes as usize).clamp(PLAIN_BYTES_MAX, DECOMPRESSED_BYTES_MAX);
    let body = decompress_body(batch.header().codec()?, batch.body(), bytes_max)?;
    let latest = now.0.saturating_add_unsigned(delay_ms_max);
    let mut errors = Vec::new();
    for (record, batch_index) in Records::new(batch.header(), &body).zip(0..) {
        let reason = match headers::read(record?.headers.iter().map(|header| (header.key, header.value)), now)
        {
            Ok(Request::Deliver { due, .. }) if due.0 > latest => format!(
                "it is due in {} ms, but the topic's chronik.schedule.max.delay.ms is {delay_ms_max}",
                due.0.saturating_sub(now.0)
            ),
            Ok(_) => continue,
            Err(reason) => reason,
        };
        errors
            .push(RecordError { batch_index, message: format!("The record cannot be scheduled: {reason}.") });
        if errors.len() == ERRORS_MAX {
            break;
        }
    }
    let Some(first) = errors.first() else { return Ok(()) };
    Err(BatchError::Records { code: ErrorCode::InvalidRecord, message: first.message.clone(), errors })
}
