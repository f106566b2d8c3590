//! Converts `--set` and `--unset` into config changes for a topic, a group or brokers, and prints the changes.

use anyhow::Result;
use chronik_admin::{Changes, Owner};

use crate::Printer;

pub fn changes(set: &[(String, String)], unset: &[String]) -> Changes {
    let set = set.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    set.chain(unset.iter().map(|key| (key.clone(), None))).collect()
}

pub fn keys(changes: &Changes) -> Vec<&String> {
    changes.iter().map(|(key, _)| key).collect()
}

/// Prints a line for each change. `removed` is the text that follows a key that was unset.
pub fn print(printer: &mut Printer, owner: &Owner, changes: &Changes, removed: &str) -> Result<()> {
    changes.iter().try_for_each(|(key, value)| match value {
        Some(value) => printer.line(format!("{}: {key}={value}", owner.shown())),
        None => printer.line(format!("{}: {key} {removed}", owner.shown())),
    })
}
