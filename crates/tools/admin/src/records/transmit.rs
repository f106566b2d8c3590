//! Sends one batch to each of some partitions, with retries, and notes what a tool must know besides the results: how
//! long a quota holds the client back, and which batches may be stored although they failed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_client::peers::{CallError, Purpose};
use chronik_client::produce::{Acks, offsets, request};
use chronik_client::route::PartitionRef;
use chronik_client::topic_client::{Attempt, Led, Results, Retry};
use chronik_runtime::env::Stage;
use chronik_types::{ErrorCode, Offset};
use parking_lot::Mutex;

use crate::Client;

/// The last version of Produce that identifies topics by name (KIP-516).
const BY_NAME: i16 = 12;

pub(super) struct Transmitted {
    /// The base offset of each batch.
    pub(super) results: Results<Offset>,
    /// For each batch, whether any attempt may have stored it.
    pub(super) may_be_stored: Vec<bool>,
    /// How long the leaders will not read from this client (KIP-219).
    pub(super) throttle: Duration,
}

/// Sends `batches[i]` to `partitions[i]`.
pub(super) fn transmit(
    client: &Client,
    partitions: &[PartitionRef],
    batches: &[Bytes],
    acks: Acks,
) -> Transmitted {
    let topics = &client.topics;
    // An attempt counts as a possible write from its start until it has clearly failed, because it may be abandoned.
    let possible_writes = Arc::new(Mutex::new(vec![0_u32; partitions.len()]));
    let throttle_ms = Arc::new(Mutex::new(0_i32));
    let call = |led: &Led| -> Attempt<Offset> {
        let request = request(led, batches, acks, None);
        let attempt: Attempt<Offset> = if acks.replicas == 0 {
            topics.send(led, request)
        } else {
            let indexes: Vec<_> = led.partitions.iter().map(|one| one.index).collect();
            let response = led.channel.request(BY_NAME, topics.request_timeout, request);
            let throttle_ms = Arc::clone(&throttle_ms);
            Box::pin(async move {
                let response = response.await?;
                let mut longest = throttle_ms.lock();
                *longest = response.throttle_time_ms.max(*longest);
                Ok(offsets(response, &indexes))
            })
        };
        let positions = led.positions.clone();
        let possible_writes = Arc::clone(&possible_writes);
        for &at in &positions {
            possible_writes.lock()[at] += 1;
        }
        Box::pin(async move {
            let outcome = attempt.await;
            for (index, &at) in positions.iter().enumerate() {
                let error = match &outcome {
                    Ok(results) => results[index].as_ref().err(),
                    Err(error) => Some(error),
                };
                if error.is_some_and(has_stored_nothing) {
                    possible_writes.lock()[at] -= 1;
                }
            }
            outcome
        })
    };
    // Also retry if the topic is missing: the broker that is asked for the leaders may not know a new topic yet.
    let when = |error: &_| matches!(error, chronik_client::Error::Missing) || Client::is_transient(error);
    let retry = Retry { when, ..client.at_leaders() };
    let results = client.await_leaders(
        partitions,
        topics.scatter(partitions, Purpose::TopicRequests(topics.user), retry, &call),
    );
    let may_be_stored = possible_writes.lock().iter().map(|count| *count > 0).collect();
    let throttle = Duration::from_millis(u64::from(throttle_ms.lock().unsigned_abs()));
    Transmitted { results, may_be_stored, throttle }
}

/// Returns whether an attempt that ended with `error` has certainly not appended its batch.
fn has_stored_nothing(error: &chronik_client::Error) -> bool {
    match error {
        chronik_client::Error::Call { error: CallError::Broken(broken), .. } => {
            !matches!(broken.stage, Stage::Transfer | Stage::Parse)
        }
        chronik_client::Error::Call { error, .. } => {
            matches!(error, CallError::Unsupported { .. } | CallError::Encode(_))
        }
        // A leader can give these answers after it has appended the batch.
        other => !matches!(
            other.code(),
            ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicasAfterAppend
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::KafkaStorageError
                | ErrorCode::NetworkException
                | ErrorCode::UnknownServerError
        ),
    }
}
