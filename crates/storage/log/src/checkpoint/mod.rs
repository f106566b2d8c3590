//! The small text files next to the logs: Kafka's checkpoints, `partition.metadata`, `meta.properties`.
//!
//! This module only parses and formats them; its callers read and write the files. Unparsable text is an error with a
//! reason.

pub(crate) mod clean_shutdown;
pub(crate) mod epochs;
pub(crate) mod offsets;
pub(crate) mod partition_metadata;
pub(crate) mod properties;
pub(crate) mod txn_checksums;

pub use offsets::{CheckpointFile, CheckpointText};
pub use properties::MetaProperties;

/// A marker file in a log's directory, meaning that the checkpoint entries under the log's name are stale. Checkpoints
/// identify logs by name, so an entry may belong to a deleted topic, or to this log before it was fully truncated.
/// Applying such an entry could lose records.
pub(crate) const UNLISTED: &str = "not-in-checkpoints";

/// A marker file in the copy of a log that is moving between log directories. It stays until the original is gone.
/// Kafka deletes files with this suffix when it opens a folder, so the marker also shows that Kafka has not written
/// there.
pub(crate) const COPY_MARKER: &str = "chronik-copy.deleted";

/// Reads Kafka's checkpoint form: a version (0), the number of lines that follow, the lines.
fn lines(text: &str) -> Result<Vec<&str>, String> {
    let mut lines = text.lines();
    let Some(version) = lines.next() else { return Ok(Vec::new()) };
    if version.trim() != "0" {
        return Err(format!("unknown version {version:?}"));
    }
    let count = lines.next().unwrap_or_default();
    let expected: usize =
        count.trim().parse().map_err(|_| format!("{count:?} is not a number of entries"))?;
    let lines: Vec<&str> = lines.collect();
    if lines.len() != expected {
        return Err(format!("{expected} entries expected, {} found", lines.len()));
    }
    Ok(lines)
}

/// The inverse of [`lines`].
fn text(lines: &[String]) -> String {
    let mut text = format!("0\n{}\n", lines.len());
    for line in lines {
        text.push_str(line);
        text.push('\n');
    }
    text
}

fn number<N: std::str::FromStr>(text: &str) -> Result<N, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number"))
}
