//! Child processes that never outlive the run.

use std::ffi::OsStr;
use std::fs::{File, OpenOptions};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

/// Returns a command for `program`. The kernel kills the child when the spawning thread exits, for whatever reason.
pub(super) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(program).stdin(Stdio::null());
    command
}

/// Opens a child's log file for appending, so that restarts of the child share it.
pub(super) fn log(path: &Path) -> Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .with_context(|| format!("open {}", path.display()))
}

/// Sends SIGKILL, and waits for the child to exit.
pub(super) fn kill(child: &mut Child) {
    child.kill().and_then(|()| child.wait()).expect("a process may kill its child");
}
