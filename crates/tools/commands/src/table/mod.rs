//! `chronik table`: commands for the Iceberg tables of topics.

mod delete;
mod describe;
mod verify;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// List the tables with their lag, rows and bad records. The topic setting chronik.table makes one
    List(describe::All) => describe::list,
    /// Show a table's state, and the lines with which each reader queries it
    Describe(describe::Arguments) => describe::run,
    /// Read all files of a table, and compare its rows with the newest million records; fails if they differ
    Verify(verify::Arguments) => verify::run,
    /// Switch a table off, and delete it with its files. The topic and its records stay
    Drop(delete::Arguments) => delete::run,
}
