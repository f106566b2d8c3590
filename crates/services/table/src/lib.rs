//! Iceberg tables of format version 2, without I/O (docs/design/tables.md).
//!
//! - [`convert`] turns records into [`rows`], and [`evolve`] gives a table the [`columns`] that they need.
//! - [`parquet`] writes rows to files and reads them back. [`upsert`] finds the rows that records replace.
//! - [`manifest`] and [`metadata`] are the files that name those, and [`names`] says what each is called.
//! - [`table`] decides what a commit writes, and [`maintenance`] what is merged, dropped and expired.
//!
//! What is read here may be damaged, or written by another engine. It is checked and never trusted.

mod avro;
pub mod columns;
pub mod convert;
mod evolve;
pub mod maintenance;
pub mod manifest;
pub mod metadata;
pub mod names;
pub mod parquet;
pub mod progress;
pub mod rows;
pub mod table;
#[cfg(test)]
mod tests;
pub mod upsert;

/// Why a file cannot be read or written, or a table cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub String);

impl Error {
    fn new(problem: impl ToString) -> Error {
        Error(problem.to_string())
    }
}

impl From<::parquet::errors::ParquetError> for Error {
    fn from(error: ::parquet::errors::ParquetError) -> Error {
        Error::new(error)
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}
