//! Converts `--set` and `--unset` into config changes for a topic, a group or brokers, and makes and prints them.

use anyhow::Result;
use chronik_admin::retention::Loss;
use chronik_admin::{Changes, Client, Owner, note};

use crate::Printer;
use crate::terminal::confirm::confirm_loss;

pub fn changes(set: &[(String, String)], unset: &[String]) -> Changes {
    let set = set.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    set.chain(unset.iter().map(|key| (key.clone(), None))).collect()
}

pub fn keys(changes: &Changes) -> Vec<&String> {
    changes.iter().map(|(key, _)| key).collect()
}

/// Has the cluster validate the changes without making them, and warns of the records that they would remove.
pub fn preview(client: &mut Client, owner: &Owner, changes: &Changes) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    client.check_settings(owner.clone(), changes.clone())?;
    if let Some(loss) = Loss::of(client, owner, changes)? {
        note!("warning: {loss}");
    }
    Ok(())
}

/// Makes the changes. Asks first if they would remove records, unless the user has said `yes`.
pub fn alter(client: &mut Client, owner: &Owner, changes: &Changes, yes: bool) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    if !yes {
        confirm_loss(client, owner, changes)?;
    }
    Ok(client.alter_settings(&[(owner.clone(), changes.clone())])?)
}

/// Prints a line for each change. `removed` is the text that follows a key that was unset.
pub fn print(printer: &mut Printer, owner: &Owner, changes: &Changes, removed: &str) -> Result<()> {
    changes.iter().try_for_each(|(key, value)| match value {
        Some(value) => printer.line(format!("{}: {key}={value}", owner.shown())),
        None => printer.line(format!("{}: {key} {removed}", owner.shown())),
    })
}
