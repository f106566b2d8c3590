//! Why a request about a partition has failed.

use chronik_types::{ErrorCode, Name};

use crate::Address;
use crate::peers::CallError;

/// A failed request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// No response arrived, so the request may have taken effect.
    #[error("{address}: {error}")]
    Call { address: Address, error: CallError },
    /// The broker responded with an error.
    #[error("{code}")]
    Refused { code: ErrorCode, message: Option<Name> },
    /// The route knows no leader.
    #[error("the partition has no leader")]
    NoLeader,
    /// The route knows no such partition.
    #[error("there is no such partition")]
    Missing,
}

impl Error {
    /// Turns the error code and the message of a response into a result.
    pub fn check(code: ErrorCode, message: Option<&Name>) -> Result<(), Error> {
        if code.is_none() { Ok(()) } else { Err(Error::Refused { code, message: message.cloned() }) }
    }

    /// Returns the code that a Kafka client would report. A missing partition counts as one without a leader, because
    /// the route may lag.
    pub fn code(&self) -> ErrorCode {
        match self {
            Error::Call { error, .. } => error.code(),
            Error::Refused { code, .. } => *code,
            Error::NoLeader | Error::Missing => ErrorCode::LeaderNotAvailable,
        }
    }
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Error {
        Error::Refused { code, message: None }
    }
}
