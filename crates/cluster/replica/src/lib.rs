//! The partitions on this broker and the log directories that hold them.
//!
//! [`partition::Partition`] is one replica, leader or follower, behind one short-held lock.
//! [`checkpoints::Checkpoints`] writes the offsets that recovery starts from after a crash. The metadata image decides
//! which broker leads a partition, but this crate does not read it: the broker sets the roles.

mod catalog_rules;
pub mod checkpoints;
pub mod cleaner;
pub mod closing;
pub mod data_dir;
pub mod dirs;
pub mod entries;
pub mod fetch_sessions;
pub mod lost;
pub mod moves;
pub mod partition;
pub mod partitions;
pub mod removal;
pub mod schedule;
pub mod settings;
pub mod share;
mod sync_rounds;
pub mod truncation;
pub mod view;
pub mod watch;
