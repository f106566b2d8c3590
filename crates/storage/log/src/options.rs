//! The log settings from a topic's configuration. They are shared by the topic's logs and replaced as a whole on a
//! change.

/// A log's options. Names are Kafka's topic configurations; sizes in bytes, times in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// `segment.bytes`: the segment is rolled before an append would take it past this size. At most `i32::MAX`.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment rolls when a new batch is more than this much newer than the segment's first batch.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the maximum jitter subtracted from `segment_ms`. The jitter is derived from the log's
    /// directory and the segment's base offset.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: the size an offset or time index may reach before the segment is rolled.
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`: bytes of batches between two index entries.
    pub index_interval_bytes: u32,
    /// `retention.ms`; -1 is for ever.
    pub retention_ms: i64,
    /// `retention.bytes`; -1 is without limit.
    pub retention_bytes: i64,
    /// `cleanup.policy` contains `delete`. If not, only what is below the start offset is removed.
    pub delete: bool,
    /// `cleanup.policy` contains `compact`: offsets may be missing between batches.
    pub compact: bool,
    /// Whether the log is a schedule, a topic that holds records until they are due. Its retention stops at
    /// [`crate::Log::needed_from`]. Its batches may be larger than a segment, because the leader writes the producers'
    /// records again, uncompressed.
    pub is_schedule: bool,
    /// Whether the topic is copied to an Iceberg table. Retention and compaction then stop at
    /// [`crate::Log::needed_from`].
    pub has_table: bool,
    /// Whether a mirror fills the log. Retention then stops at [`crate::Log::retained_from`].
    pub is_mirrored: bool,
    /// `min.compaction.lag.ms`: younger records are not compacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: older records are overdue for compaction. A compacted log's segments span at most this
    /// time.
    pub max_compaction_lag_ms: i64,
    /// `delete.retention.ms`: how long tombstones and markers stay after compaction has set their delete horizon.
    pub delete_retention_ms: i64,
    /// `flush.messages=1`: every append is synced. Small appends are copied to the journal, to make that cheap.
    pub durable_first: bool,
    /// The settings for producer state.
    pub producers: ProducerOptions,
    /// Set if the topic has `remote.storage.enable=true`.
    pub tiering: Option<Tiering>,
}

/// The options of a tiered log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// `local.retention.ms`; -1 is for ever.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`; -1 is without limit.
    pub local_retention_bytes: i64,
    /// Whether segments are uploaded, that is, `remote.log.copy.disable` is not set.
    pub copies: bool,
}

/// Broker-wide options about producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerOptions {
    /// `producer.id.expiration.ms`: a producer that has been silent for longer is forgotten.
    pub expiration_ms: i64,
}

impl Default for LogOptions {
    /// Returns Kafka's defaults, except that `durable_first` is on.
    fn default() -> Self {
        LogOptions {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            delete: true,
            compact: false,
            is_schedule: false,
            has_table: false,
            is_mirrored: false,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 24 * 3_600_000,
            durable_first: true,
            producers: ProducerOptions { expiration_ms: 86_400_000 },
            tiering: None,
        }
    }
}
