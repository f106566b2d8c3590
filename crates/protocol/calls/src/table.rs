//! The queries about tables (docs/design/tables.md). Only a table's committer answers for it.

use chronik_types::TopicId;
use serde::{Deserialize, Serialize};

/// The namespace of all tables in the built-in catalog.
pub const NAMESPACE: &str = "kafka";

/// A question about the tables whose committer a broker is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Answered with a `Vec<Status>`, for the topics that the client may describe.
    Status { topic: Option<String> },
    /// Compares a table with its topic. Answered with an `Option<Verdict>`, which is `None` while the comparison is
    /// still running: ask again. Needs Read on the topic.
    Verify { id: String },
    /// Deletes a table that is switched off, with its files. Answered with `()` once that is decided; the table is
    /// listed until the files are gone. Needs Delete on the topic.
    Drop { id: String },
}

/// The state of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Empty for a topic whose table has yet to be created.
    pub id: String,
    /// In its catalog, without the namespace.
    pub name: String,
    pub topic: String,
    /// `append` or `upsert`.
    pub mode: String,
    pub state: State,
    /// The URL and the namespace of the outside catalog that has it; `None` is the built-in one.
    pub catalog: Option<(String, String)>,
    /// The port of the built-in catalog on the broker that answers, if it has one.
    pub port: Option<u16>,
    pub location: String,
    pub interval_ms: u64,
    /// By partition: the table reflects the records below this offset.
    pub next_offsets: Vec<i64>,
    /// The offsets between those and the last stable offsets, when the committer last looked.
    pub lag: u64,
    /// For how long the table has not had all that was stable; 0 unless it is [`State::Active`]. A healthy table stays
    /// below its interval plus the time of one commit.
    pub behind_ms: u64,
    pub totals: Totals,
    /// Why records do not reach the table, or why its maintenance fails, with what to do.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    #[default]
    Active,
    /// Its topic has `chronik.table=off`. It stays readable.
    Off,
    /// Its topic is deleted. It stays readable.
    Orphaned,
    Dropping,
}

/// The figures of a table's last commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// When that was, in ms since 1970.
    pub committed_ms: i64,
    pub rows: u64,
    pub data_files: u64,
    pub delete_files: u64,
    pub bytes: u64,
    pub snapshots: u64,
    /// The records that could not be decoded, since the table was created.
    pub bad_records: u64,
    /// The offsets that the topic deleted before the table had them.
    pub missed_offsets: u64,
    /// The offsets that the table had and the topic lost, as in an unclean election. Their rows stay.
    pub diverged_offsets: u64,
}

/// The result of [`Query::Verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The files and the rows of the table, all of which were read.
    pub files: u64,
    pub rows: u64,
    /// The records that they were compared with: the newest that the topic still has, up to a million.
    pub records: u64,
    /// The objects in the table's folder that no snapshot names.
    pub orphans: u64,
    /// How many differences there are, and the first of them.
    pub differences: u64,
    pub examples: Vec<String>,
}

/// Returns the folder with the tables of a topic, after the store's prefix. Each has a folder of its own in it.
pub fn folder(topic: &str, id: TopicId) -> String {
    format!("tables/{topic:.200}-{}", id.0.simple())
}
