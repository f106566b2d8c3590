//! The hooks through which services take part in handling Produce requests.
//!
//! The methods of [`ProduceHook`] are listed in the order in which they are called. For a topic that does not use a
//! service, Produce calls only `hold` and `applies_to`, which must neither lock nor allocate in that case.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use chronik_config::TopicConfig;
use chronik_records::batch::{BatchError, Header, Validated};
use chronik_replica::partition::Partition;
use chronik_runtime::heavy::Meter;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Millis, Name};
use chronik_wire::messages::produce_response::PartitionProduceResponse;
use futures_util::future::BoxFuture;

/// A batch with one of these producer epochs and no producer id holds a service's own state. Produce refuses such
/// batches for every topic, since a service may be enabled on any topic later.
pub const RESERVED_EPOCHS: RangeInclusive<i16> = 0x5c01..=0x5c03;

/// A service's part in Produce.
pub trait ProduceHook: Send + Sync {
    /// Returns a future that a request for these topics must await first, if there is one. It completes within
    /// `timeout`.
    fn hold(
        &self,
        _topics: &mut dyn Iterator<Item = Name>,
        _timeout: Duration,
    ) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Whether the following methods are called for the batches of a topic.
    fn applies_to(&self, topic: &TopicConfig) -> bool;

    /// Decides where a batch goes, before it is validated.
    ///
    /// # Errors
    /// The topic does not take the batch.
    fn admit(&self, _arrival: &mut Arrival<'_>) -> Result<Route, Refused> {
        Ok(Route::Append)
    }

    /// Checks a validated batch, on the thread that validated it. The check may cost about as much as the validation.
    ///
    /// # Errors
    /// The batch is refused.
    fn check(
        &self,
        _sender: &dyn Sender,
        _partition: &Partition,
        _batch: &Validated,
        _now: Millis,
    ) -> Result<(), BatchError> {
        Ok(())
    }

    /// Returns a further check, if the batch needs one that has to wait or may take long. A hook that does the work at
    /// once instead subtracts it from `inline_bytes`, the request's budget for work on its connection's thread.
    fn defer_check(
        self: Arc<Self>,
        _partition: &Partition,
        _batch: &Validated,
        _inline_bytes: &mut usize,
    ) -> Option<DeferredCheck> {
        None
    }

    /// Returns a collector for the batches of one request. Needed by a hook that chooses [`Route::Forward`].
    fn forwarder(self: Arc<Self>) -> Option<Box<dyn Forwarder>> {
        None
    }
}

/// A check that the request awaits before it appends anything.
pub type DeferredCheck =
    Box<dyn for<'a> FnOnce(&'a dyn Sender) -> BoxFuture<'a, Result<(), BatchError>> + Send>;

/// A batch that is not validated yet.
pub struct Arrival<'a> {
    pub partition: &'a Partition,
    pub topic: &'a TopicConfig,
    pub header: Option<Header<'a>>,
    /// The request's transactional id, if the sender is authorized to write with it.
    pub transactional_id: Option<&'a Name>,
    /// The time against which the batch is validated, and its log append time. A hook may replace it.
    pub now: Millis,
}

/// Where a batch goes once it has passed all checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// To its partition's log.
    Append,
    /// To the hook's [`Forwarder`].
    Forward,
}

/// Collects the batches of one request that are forwarded instead of being appended on this broker.
pub trait Forwarder: Send {
    /// Adds a batch.
    ///
    /// # Errors
    /// It cannot be forwarded now.
    fn add(&mut self, partition: &Arc<Partition>, batch: Validated) -> Result<(), Refused>;

    /// Sends the batches at once, after earlier batches from the same client `connection`. The future yields an outcome
    /// for each batch within `timeout`. Dropping the future does not cancel the sending.
    fn send(
        self: Box<Self>,
        connection: u64,
        timeout: Duration,
    ) -> BoxFuture<'static, Vec<Result<PartitionProduceResponse, Refused>>>;
}

/// The error that a producer gets for a batch.
#[derive(Clone, Debug)]
pub struct Refused {
    pub code: ErrorCode,
    pub message: Option<Name>,
}

impl Refused {
    pub fn new(code: ErrorCode, message: &str) -> Refused {
        Refused { code, message: Some(message.into()) }
    }

    /// Returns a refusal that every producer retries, without looking for another leader.
    pub fn retriable(message: &str) -> Refused {
        Refused::new(ErrorCode::NotEnoughReplicas, message)
    }
}

impl From<ErrorCode> for Refused {
    fn from(code: ErrorCode) -> Refused {
        Refused { code, message: None }
    }
}

/// The client that sent a batch.
pub trait Sender: Compute {
    /// Whether a DENY ACL forbids the client to write to a topic. If so, the denial is logged and audited.
    fn is_denied(&self, topic: &str) -> bool;

    /// Charges bytes to the client's produce quota, besides those of its request.
    fn charge_bytes(&self, bytes: usize);
}

/// Work that may keep a thread busy for long.
pub type HeavyWork = Box<dyn FnOnce(&Meter<'_>) + Send>;

/// The party, such as a client, whose CPU budget pays for heavy work.
pub trait Compute: Sync {
    /// Runs `work` on another thread, within this party's budget, and charges the time to it.
    fn run(&self, work: HeavyWork) -> BoxFuture<'_, ()>;
}

/// Runs `work` at the expense of `payer`, and returns its result.
pub async fn compute<T: Send + 'static>(
    payer: &dyn Compute,
    work: impl FnOnce(&Meter<'_>) -> T + Send + 'static,
) -> T {
    let result = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&result);
    payer.run(Box::new(move |meter| *slot.lock() = Some(work(meter)))).await;
    result.lock().take().expect("the work has run")
}
