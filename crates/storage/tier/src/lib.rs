//! Tiered storage (KIP-405): closed segments are copied to an object store, and read from there once local retention
//! has deleted them.
//!
//! The records of `__remote_log_metadata` and the objects are those of Kafka and its plugins, so Kafka and Chronik
//! brokers can share a cluster and a bucket. The [`Catalog`] and the planners are pure; the broker carries out what
//! they decide (docs/design/tiered-storage.md).

pub mod bucket;
mod catalog;
mod lineage;
mod metrics;
pub mod planner;
pub mod reader;
mod remote;
pub mod restore;
pub mod rewrite;

use chronik_records::internal::tier as records;

pub use catalog::{Catalog, Position, Segments, Snapshot, Span};
pub use lineage::Lineage;
pub use metrics::{TierMetrics, TopicMetrics};
pub use records::{METADATA_TOPIC, Record, STORE_PARTITION, Update, metadata_partition};
pub use records::{Origin, PartitionId, RemoteSegment, SegmentId, SegmentState};
pub use remote::{Followed, Remote};
