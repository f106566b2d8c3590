//! What the process owes the operating system: file descriptors, freed memory, and reports to its supervisor.

pub(crate) mod descriptors;
pub(crate) mod memory;
pub(crate) mod notify;
pub(crate) mod panics;
