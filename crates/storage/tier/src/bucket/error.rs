//! The errors of a bucket.

use chronik_runtime::store::StoreError;

/// Why objects could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The object with this key does not exist.
    #[error("the object {0} does not exist")]
    Missing(String),
    /// The store returned something other than what was uploaded.
    #[error("the object {key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
    /// The configuration has to change: credentials, rights or encryption keys.
    #[error("{0}")]
    Refused(String),
    /// The store did not answer. The same request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// The bytes to upload could not be read or encoded.
    #[error("{0}")]
    Source(String),
}

impl Error {
    pub(crate) fn damaged(key: &str, reason: impl Into<String>) -> Error {
        Error::Damaged { key: key.to_owned(), reason: reason.into() }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Error {
        match error {
            StoreError::NotFound(key) => Error::Missing(key),
            StoreError::Refused(reason) => Error::Refused(reason),
            StoreError::Unavailable(reason) => Error::Unavailable(reason),
        }
    }
}
