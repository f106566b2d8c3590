//! The implementation for Linux. Where a file system lacks a call, it falls back to the portable one.

mod cgroup;
mod file_system;
mod files;
mod page_cache;
mod process;
mod sockets;

pub use cgroup::*;
pub use file_system::*;
pub use files::*;
pub use page_cache::*;
pub use process::*;
pub use sockets::*;
