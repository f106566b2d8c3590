//! The rules for the requests of every store: their time limit, and which object keys are valid.

use std::time::Duration;

use chronik_runtime::store::StoreError;

/// The base timeout of every request.
const REQUEST_TIME: Duration = Duration::from_secs(30);
/// A request gets one more second for this many bytes of its body.
const BYTES_PER_SECOND_MIN: u64 = 128 << 10;

/// Returns the time limit of a request whose body has `bytes`.
pub(super) fn time_for(bytes: u64) -> Duration {
    REQUEST_TIME + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
}

/// Rejects a key with control characters, or with a path segment that a URL or a file system would normalize away.
pub(super) fn check_key(key: &str) -> Result<(), StoreError> {
    if key.split('/').any(|part| matches!(part, "" | "." | "..")) || key.contains(char::is_control) {
        return Err(StoreError::Refused(format!("{key:?} is not a valid key of an object")));
    }
    Ok(())
}
