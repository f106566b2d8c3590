//! `chronik table`: commands for the Iceberg tables of topics.

mod declare;
mod delete;
mod describe;
mod erase;
mod verify;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// Declare a table's columns, from a sample of its topic's JSON or as given, and switch it on
    Declare(declare::Arguments) => declare::run,
    /// List the tables with their lag, rows and bad records. The topic setting chronik.table makes one
    List(describe::All) => describe::list,
    /// Show a table's state, its columns, a few rows, and the lines with which each reader queries it
    Describe(describe::Arguments) => describe::run,
    /// Read all files of a table, and compare its values with the newest million records; fails if they differ
    Verify(verify::Arguments) => verify::run,
    /// Begin a new table from the start of the topic; the old one stays readable under another name
    Recreate(declare::Recreate) => declare::recreate,
    /// Remove the rows with a key, or at some offsets, from an append table, for good
    Erase(erase::Arguments) => erase::run,
    /// Switch a table off, and delete it with its files. The topic and its records stay
    Drop(delete::Arguments) => delete::run,
}
