//! The calls about tables (docs/design/tables.md). Only a table's committer answers for it.

use bytes::Bytes;
use chronik_types::TopicId;

/// The namespace of all tables in the built-in catalog.
pub const NAMESPACE: &str = "kafka";

crate::field::messages! {
    /// The state of a table.
    #[derive(Default)]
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
        /// 0 for a table that a new one has replaced, while its topic exists.
        pub interval_ms: u64,
        /// By partition: the table reflects the records below this offset.
        pub next_offsets: Vec<i64>,
        /// The offsets between those and the last stable offsets.
        pub lag: u64,
        /// For how long the table has not had all that was stable; 0 unless it is [`State::Active`]. A healthy table
        /// stays below its interval plus the time of one commit.
        pub behind_ms: u64,
        pub totals: Totals,
        /// Why records do not reach the table, or why its maintenance fails, with what to do.
        pub problem: Option<String>,
        /// How queries may differ from the source, each with its remedy.
        pub warnings: Vec<String>,
        /// The last erasure.
        pub erasure: Option<Erasure>,
    }

    /// How far the deletion of erased rows is. Times are in ms since 1970.
    #[derive(Copy, Default, serde::Serialize, serde::Deserialize)]
    pub struct Erasure {
        /// When the rows left the current snapshot.
        pub erased_ms: i64,
        /// When the earlier snapshots will have expired; `None` if that is left to another engine.
        pub deadline_ms: Option<i64>,
        /// When the last file with those rows was deleted.
        pub gone_ms: Option<i64>,
    }

    /// The rows that [`crate::EraseRows`] removes.
    #[derive(Default)]
    pub struct Selection {
        /// The rows with these bytes as their key, and those at these partitions and offsets.
        pub key: Option<Bytes>,
        pub offsets: Vec<(i32, i64)>,
        /// Only count the rows.
        pub is_dry_run: bool,
    }

    /// The result of [`crate::EraseRows`].
    #[derive(Default)]
    pub struct Erased {
        pub rows: u64,
        /// The other rows whose keys are not text, if a key was given.
        pub binary_keys: u64,
        /// Whether the table has been closed without `_kafka_key`.
        pub lacks_keys: bool,
        /// By partition, the table's next offset and the topic's high watermark, or `i64::MAX` if that is unknown.
        pub offsets: Vec<(i64, i64)>,
        /// The number of tables that topics of this name have, or have left behind.
        pub tables: usize,
    }

    /// The result of [`crate::DescribeTableColumns`].
    #[derive(Default)]
    pub struct Columns {
        /// The columns of the values, as `chronik.table.columns` would declare them.
        pub declaration: String,
        /// How many rows were written with `_kafka_extra`.
        pub extra_rows: u64,
    }

    /// The result of [`crate::PreviewTable`].
    #[derive(Default)]
    pub struct Preview {
        /// The name and the type of each top-level column.
        pub columns: Vec<(String, String)>,
        /// A text for each column, shortened; `None` is null.
        pub rows: Vec<Vec<Option<String>>>,
    }

    #[derive(Copy, Default)]
    pub enum State {
        #[default]
        Active = 0,
        /// Its topic has `chronik.table=off`. It stays readable.
        Off = 1,
        /// Its topic is deleted, or a new table has replaced it. It stays readable.
        Orphaned = 2,
        Dropping = 3,
    }

    /// The figures of a table's last commit.
    #[derive(Copy, Default, serde::Serialize, serde::Deserialize)]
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

    /// The result of [`crate::CompareTable`].
    #[derive(Default)]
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
        /// The rows that are null where their record has a value, and the bad records that were skipped.
        pub incomplete: u64,
        /// The rows and records for which there is nothing to compare with.
        pub unchecked: u64,
    }
}

/// The folder of all tables, under the store's prefix.
pub const FOLDER: &str = "tables/";

/// Returns the folder with the tables of a topic, after the store's prefix. Each has a folder of its own in it.
pub fn folder(topic: &str, id: TopicId) -> String {
    format!("{FOLDER}{topic:.200}-{}", id.0.simple())
}

impl Status {
    /// Whether its topic has got a new table in its place.
    pub fn is_replaced(&self) -> bool {
        self.state == State::Orphaned && self.interval_ms == 0
    }
}
