//! The transaction coordinator's requests and replies.

use chronik_types::{ErrorCode, Millis, Name, ProducerId, SortedSet, TopicPartition};

use super::state::{Status, Transaction};
use crate::machine::Producer;

/// InitProducerId (22) of a transactional producer.
#[derive(Clone, Debug)]
pub struct InitProducerId {
    /// Its transactional id.
    pub id: Name,
    /// How long its transactions may take.
    pub timeout_ms: i32,
    /// The producer's former id and epoch, if it continues after an error (v3).
    pub expected: Option<Producer>,
    /// An unused producer id. If a new id is needed and this is `None`, the reply asks the caller to supply one.
    pub fresh: Option<ProducerId>,
}

/// Partitions of a transaction: AddPartitionsToTxn (24), AddOffsetsToTxn (25).
#[derive(Clone, Debug)]
pub struct Partitions {
    /// The transactional id.
    pub id: Name,
    /// The producer that writes.
    pub producer: Producer,
    /// The partitions to add or verify.
    pub partitions: Vec<TopicPartition>,
    pub inclusion: Inclusion,
}

/// What the coordinator does with the partitions in a [`Partitions`] request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inclusion {
    /// Add them to the transaction of a producer of the older protocol.
    Add,
    /// Add them to the transaction of a producer that uses `transaction.version` 2.
    AddV2,
    /// Only check that they are already in the transaction.
    Verify,
}

/// DescribeTransactions (65), for one transactional id.
#[derive(Clone, Debug)]
pub struct Describe(pub Name);

/// EndTxn (26).
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// The transactional id.
    pub id: Name,
    /// The producer that ends its transaction.
    pub producer: Producer,
    /// True to commit, false to abort.
    pub commit: bool,
    /// Whether ending the transaction bumps the producer's epoch (v5, KIP-890).
    pub raises_epoch: bool,
    /// An unused producer id, in case the epochs of the current one are exhausted; as in [`InitProducerId`].
    pub fresh: Option<ProducerId>,
}

/// ListTransactions (66), for one shard.
#[derive(Clone, Debug, Default)]
pub struct List {
    /// Only transactions in these states; `None` matches all.
    pub statuses: Option<SortedSet<Status>>,
    /// Only transactions that started more than this long ago (v1). Ids in the Empty state always match.
    pub older_than_ms: Option<i64>,
}

/// Imports a transactional id from the source of a mirror, unless the id is in use in this cluster.
#[derive(Clone, Debug)]
pub struct Import {
    pub id: Name,
    pub producer: Producer,
    pub status: Status,
    pub timeout_ms: i32,
    /// When the id's last transaction began at the source; -1 if it has had none.
    pub started: Millis,
    /// An id that was used in this cluster at this time or later counts as in use, and is not imported.
    pub unused_since: Millis,
}

/// Any request to a transaction shard.
#[derive(Clone, Debug)]
pub enum TransactionRequest {
    /// Starts a producer, and fences the previous producer with the same transactional id.
    InitProducerId(InitProducerId),
    Partitions(Partitions),
    /// Commits or aborts a transaction.
    EndTransaction(EndTransaction),
    /// Every partition of a prepared transaction has its marker.
    MarkersWritten(Name, Producer),
    Describe(Describe),
    /// Lists the transactions of this shard.
    List(List),
    Import(Import),
}

impl TransactionRequest {
    /// Returns the transactional id, unless the request concerns the whole shard.
    pub fn id(&self) -> Option<&Name> {
        match self {
            TransactionRequest::InitProducerId(InitProducerId { id, .. })
            | TransactionRequest::Partitions(Partitions { id, .. })
            | TransactionRequest::EndTransaction(EndTransaction { id, .. })
            | TransactionRequest::MarkersWritten(id, _)
            | TransactionRequest::Describe(Describe(id))
            | TransactionRequest::Import(Import { id, .. }) => Some(id),
            TransactionRequest::List(_) => None,
        }
    }
}

/// The reply to a [`TransactionRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionReply {
    /// The producer's id and epoch from now on; `None` if that needs a new id: send the request again with `fresh` set.
    Producer(Option<Producer>),
    /// The request failed with this error and changed nothing.
    Refused(ErrorCode),
    /// An error for each partition, in the request's order.
    Partitions(Vec<ErrorCode>),
    /// Acknowledges [`TransactionRequest::MarkersWritten`].
    Done,
    /// The transaction, if there is one.
    Described(Option<Transaction>),
    /// The transactions that match the filters.
    Listed(Vec<Listed>),
    /// Whether the id was imported.
    Imported(bool),
}

/// A request, paired with the type of its reply.
pub trait TransactionCall: Into<TransactionRequest> {
    type Reply;

    /// # Errors
    /// The shard has refused the request as a whole.
    fn reply(reply: TransactionReply) -> Result<Self::Reply, ErrorCode>;
}

macro_rules! calls {
    ($($call:ident -> $variant:ident($reply:ty);)*) => {$(
        impl From<$call> for TransactionRequest {
            fn from(call: $call) -> Self {
                TransactionRequest::$call(call)
            }
        }

        impl TransactionCall for $call {
            type Reply = $reply;

            fn reply(reply: TransactionReply) -> Result<$reply, ErrorCode> {
                match reply {
                    TransactionReply::$variant(reply) => Ok(reply),
                    TransactionReply::Refused(code) => Err(code),
                    _ => Err(ErrorCode::UnknownServerError),
                }
            }
        }
    )*};
}

calls! {
    InitProducerId -> Producer(Option<Producer>);
    EndTransaction -> Producer(Option<Producer>);
    Partitions -> Partitions(Vec<ErrorCode>);
    Describe -> Described(Option<Transaction>);
    List -> Listed(Vec<Listed>);
    Import -> Imported(bool);
}

/// A transaction in a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Listed {
    /// The transactional id.
    pub id: Name,
    /// Its producer.
    pub producer: ProducerId,
    /// The transaction's state.
    pub status: Status,
}

/// An action for the broker: write the transaction's marker to each partition, then send
/// [`TransactionRequest::MarkersWritten`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// The transactional id.
    pub id: Name,
    /// The producer, with the markers' epoch.
    pub producer: Producer,
    /// True for commit markers, false for abort markers.
    pub commit: bool,
    /// The partitions that need the marker.
    pub partitions: Vec<TopicPartition>,
    /// The `transaction.version` that the producer used.
    pub client_version: i16,
    /// When the transaction was prepared.
    pub since: Millis,
}
