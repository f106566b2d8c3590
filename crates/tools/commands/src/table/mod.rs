//! `chronik table`: commands for the Iceberg tables of topics.

mod delete;
mod describe;
mod erase;
mod rebuild;
mod verify;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// List the tables with their lag, rows and bad records. The topic setting chronik.table makes one
    List(describe::All) => describe::list,
    /// Show a table's state, its columns, a few rows, and the lines with which each reader queries it
    Describe(describe::Arguments) => describe::run,
    /// Read all files of a table, and compare its values with the newest million records; fails if they differ
    Verify(verify::Arguments) => verify::run,
    /// Write a table again under today's schema and settings; keeps the rows that the topic no longer has
    Rebuild(rebuild::Arguments) => rebuild::run,
    /// Remove the rows with a key or a value from an append table, for good
    Erase(erase::Arguments) => erase::run,
    /// Switch a table off, and delete it with its files. The topic and its records stay
    Drop(delete::Arguments) => delete::run,
}
