//! `chronik config`: shows and changes the configs of running brokers, and checks and explains config files.

mod brokers;
mod check;
mod explain;

crate::subcommands! {
    /// Show the settings of one broker or of all brokers, and where each was set
    Describe(brokers::Describe) => brokers::describe,
    /// Change settings of running brokers; the changes survive restarts
    Set(brokers::Set) => brokers::set,
    /// Check whether a node can start with a file, and list the settings that Chronik refuses, ignores or
    /// treats differently
    Check(check::Arguments) => check::run,
    /// Explain a key: what it means, its default and its valid values
    Explain(explain::Arguments) => explain::run,
    /// Print every key with type, default and meaning, as Markdown or JSON
    Reference(explain::Reference) => explain::reference,
}
