//! `chronik topic`: create, list, describe, alter, trim, delete and undelete topics.

mod alter;
mod create;
mod delete;
mod describe;
mod list;
mod trim;
mod undelete;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// Create topics
    Create(create::Arguments) => create::run,
    /// List the topics of the cluster
    List(list::Arguments) => list::run,
    /// Show partitions, offsets and configuration of topics
    Describe(describe::Arguments) => describe::run,
    /// Change the settings or the replication factor of a topic, or add partitions
    Alter(alter::Arguments) => alter::run,
    /// Delete the oldest records of a topic, or all of them; a dry run unless --execute is given
    Trim(trim::Arguments) => trim::run,
    /// Delete topics and all their records
    Delete(delete::Arguments) => delete::run,
    /// Bring a deleted topic back, with its settings and its records
    Undelete(undelete::Arguments) => undelete::run,
}
