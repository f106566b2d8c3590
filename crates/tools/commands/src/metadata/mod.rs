//! `chronik metadata`: inspects the metadata log of a running cluster or of a data directory.

mod dump;

crate::subcommands! {
    /// Print the records of the metadata log as JSON, as Kafka's tools do
    Dump(dump::Arguments) => dump::run,
}
