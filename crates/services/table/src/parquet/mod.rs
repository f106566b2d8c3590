//! Parquet files of [`crate::rows::Rows`], through the column writers and readers of the `parquet` crate.
//!
//! That crate writes no checksums, and a damaged read must not be merged into a new file. So our files have a CRC-32C
//! of each column chunk and one of the footer, in that order, directly before the footer. Readers find both the chunks
//! and the footer by their offsets, and never see those bytes.

mod metrics;
mod read;
mod write;

pub use metrics::{ColumnMetrics, Metrics};
pub use read::{Footer, GroupReader, Tail};
pub use write::{FileWriter, Written};

/// What follows the footer: its length, and `PAR1`.
const TRAILER_BYTES: usize = 8;
