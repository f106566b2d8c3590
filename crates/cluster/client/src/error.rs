//! Why a call has no answer, and why a request about a partition has failed.

use std::time::Duration;

use chronik_runtime::env::ConnectionError;
use chronik_types::{ErrorCode, Name};
use chronik_wire::{DecodeError, EncodeError};

use crate::Address;

/// A failed request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// No valid response arrived. The request may still have taken effect.
    #[error("{address}: {error}")]
    Call { address: Address, error: CallError },
    /// The broker responded with an error.
    #[error("{code}")]
    Refused { code: ErrorCode, message: Option<Name> },
    /// The broker refused a batch for some of its records, each given by its index and with the reason (KIP-467).
    #[error("{code}")]
    InvalidRecords { code: ErrorCode, message: Option<Name>, records: Vec<(i32, Option<Name>)> },
    /// The client's metadata has no leader for the partition.
    #[error("the partition has no leader")]
    NoLeader,
    /// The client's metadata has no such partition.
    #[error("there is no such partition")]
    Missing,
}

impl Error {
    /// Turns the error code and the message of a response into a result.
    ///
    /// # Errors
    /// `Refused`, for any code but `NONE`.
    pub fn check(code: ErrorCode, message: Option<&Name>) -> Result<(), Error> {
        if code.is_none() { Ok(()) } else { Err(Error::Refused { code, message: message.cloned() }) }
    }

    /// Returns the code that a Kafka client would report. A missing partition counts as one without a leader, because
    /// the client's metadata may be stale.
    pub fn code(&self) -> ErrorCode {
        match self {
            Error::Call { error, .. } => error.code(),
            Error::Refused { code, .. } | Error::InvalidRecords { code, .. } => *code,
            Error::NoLeader | Error::Missing => ErrorCode::LeaderNotAvailable,
        }
    }
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Error {
        Error::Refused { code, message: None }
    }
}

/// Why a call has no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// There is no connection, or it was lost before the answer.
    #[error(transparent)]
    Broken(#[from] ConnectionError),
    /// The answer did not come in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    /// No version of the API is known to both sides.
    #[error("the peer does not serve API {api} at a version that this node knows")]
    Unsupported {
        /// The API key.
        api: i16,
    },
    /// The request cannot be written.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The response is invalid.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

impl CallError {
    /// The error code that a Kafka client would report for it.
    pub fn code(&self) -> ErrorCode {
        match self {
            CallError::TimedOut(_) => ErrorCode::RequestTimedOut,
            CallError::Unsupported { .. } => ErrorCode::UnsupportedVersion,
            CallError::Broken(_) | CallError::Encode(_) | CallError::Decode(_) => ErrorCode::NetworkException,
        }
    }

    /// Whether the peer refused, reset or closed the connection, which suggests that its process has ended.
    pub fn is_gone(&self) -> bool {
        matches!(self, CallError::Broken(broken) if broken.hangup.is_some())
    }
}
