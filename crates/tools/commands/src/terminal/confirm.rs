//! Asks before a step that cannot be undone.

use std::io::{IsTerminal, stdin};

use anyhow::{Context, Result, ensure};
use chronik_admin::retention::Loss;
use chronik_admin::text::{counted, named};
use chronik_admin::{Changes, Client, Owner, note, platform};

/// Whether there is a terminal to ask in.
pub fn can_ask() -> bool {
    platform::current().has_terminal() && stdin().is_terminal()
}

/// Shows what is about to happen, and asks the user to confirm it.
///
/// # Errors
/// The user does not agree, or there is no terminal to ask in.
pub fn confirm(what: &str) -> Result<()> {
    ensure!(can_ask(), "{what} Add --yes to go ahead");
    note!("{what}\nGo ahead? [y/N]");
    let mut answer = String::new();
    stdin().read_line(&mut answer).context("read the answer")?;
    ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "nothing was changed");
    Ok(())
}

/// Asks before a deletion, unless the user has said `yes`. A script is not asked, and goes ahead.
///
/// # Errors
/// The user does not agree.
pub fn confirm_deletion(yes: bool, kind: &str, names: &[String], consequence: &str) -> Result<()> {
    if yes || names.is_empty() || !can_ask() {
        return Ok(());
    }
    confirm(&format!("This deletes {}: {}. {consequence}", counted(names.len(), kind), named(names)))
}

/// Asks for confirmation if changes of settings would shorten retention or switch compaction on.
///
/// # Errors
/// As [`confirm`]; or the cluster does not answer, or would refuse the changes.
pub fn confirm_loss(client: &mut Client, owner: &Owner, changes: &Changes) -> Result<()> {
    Loss::of(client, owner, changes)?.map_or(Ok(()), |loss| confirm(&loss.to_string()))
}
