//! The calls about the Iceberg tables of topics (docs/design/tables.md). They are answered only by a table's
//! *committer*, the broker that commits its snapshots.

use bytes::Bytes;
use chronik_types::TopicId;

/// The namespace of all tables in the built-in catalog.
pub const NAMESPACE: &str = "kafka";

crate::field::messages! {
    /// The state of a table.
    #[derive(Default)]
    pub struct Status {
        /// The table's id; empty for a topic whose table has yet to be created.
        pub id: String,
        /// The table's name in its catalog, without the namespace.
        pub name: String,
        pub topic: String,
        /// `append` or `upsert`.
        pub mode: String,
        pub state: TableState,
        /// The URL and the namespace of the external catalog that has the table; `None` for the built-in catalog.
        pub catalog: Option<(String, String)>,
        /// The port of the built-in catalog on the broker that answers, if it has one.
        pub port: Option<u16>,
        pub location: String,
        /// The time between commits. It is 0 for a table that a new one has replaced while its topic still exists.
        pub interval_ms: u64,
        /// The next offset for each partition: the table reflects the records below it.
        pub next_offsets: Vec<i64>,
        /// The number of offsets between `next_offsets` and the last stable offsets.
        pub lag: u64,
        /// For how long the table has lagged behind the last stable offsets; 0 unless it is [`TableState::Active`]. For a
        /// healthy table this stays below its interval plus the time of one commit.
        pub behind_ms: u64,
        pub totals: Totals,
        /// Why records do not reach the table, or why its maintenance fails, with what to do.
        pub problem: Option<String>,
        /// How queries may differ from the source, each with its remedy.
        pub warnings: Vec<String>,
        /// The last erasure.
        pub erasure: Option<Erasure>,
    }

    /// The progress of deleting erased rows from the store. Times are in ms since 1970.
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
        /// Selects the rows with these bytes as their key. `offsets` selects further rows, by partition and offset.
        pub key: Option<Bytes>,
        pub offsets: Vec<(i32, i64)>,
        /// Only count the rows.
        pub is_dry_run: bool,
    }

    /// The result of [`crate::EraseRows`].
    #[derive(Default)]
    pub struct Erased {
        pub rows: u64,
        /// If a key was given, the number of other rows whose keys are not text.
        pub binary_keys: u64,
        /// Whether a search by key may miss records: the table was closed without `_kafka_key`, or has skipped some.
        pub lacks_keys: bool,
        /// By partition, the table's next offset and the topic's high watermark, or `i64::MAX` if that is unknown.
        pub offsets: Vec<(i64, i64)>,
        /// The number of tables of current and deleted topics with this name.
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
    pub enum TableState {
        #[default]
        Active = 0,
        /// The table's topic has `chronik.table=off`. The table stays readable.
        Off = 1,
        /// The table's topic is deleted, or a new table has replaced this one. The table stays readable.
        Orphaned = 2,
        Dropping = 3,
    }

    /// The figures of a table's last commit.
    #[derive(Copy, Default, serde::Serialize, serde::Deserialize)]
    #[serde(default)]
    pub struct Totals {
        /// The time of the commit, in ms since 1970.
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
        /// The number of the table's files. All of them, with their `rows`, were read.
        pub files: u64,
        pub rows: u64,
        /// The number of records that the rows were compared with: the newest that the topic still has, up to a
        /// million.
        pub records: u64,
        /// The number of objects in the table's folder that no snapshot references.
        pub orphans: u64,
        /// The number of differences. `examples` describes the first few.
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
    /// Whether a new table has replaced this one.
    pub fn is_replaced(&self) -> bool {
        self.state == TableState::Orphaned && self.interval_ms == 0
    }
}
