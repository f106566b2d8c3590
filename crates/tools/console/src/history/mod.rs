//! The console's History section: recent metadata changes, and the leadership history of a partition.
//!
//! Recent changes are read from the change feed `__meta` like any other topic, so the visitor needs permission to read
//! it.

mod describe;
pub(crate) mod recent;
pub(crate) mod why;
