//! Runs the command given to `chronik dev`. SIGINT, SIGTERM and SIGHUP are forwarded to it, and its exit code becomes
//! ours.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, getpgrp, kill_process};
use rustix::termios::tcgetpgrp;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as SignalStream, SignalKind, signal};

/// The exit codes that shells use for a command that cannot be run.
const NOT_FOUND: u8 = 127;
const NOT_EXECUTABLE: u8 = 126;
/// The base that is added to the signal number to get the exit code of a process killed by a signal.
const BY_SIGNAL: i32 = 128;

/// Runs the command and returns its exit code: 128 plus the signal number if it was killed, 126 or 127 if it could not
/// be started.
///
/// # Errors
/// Installing the signal handlers or waiting for the command fails.
pub async fn run(command: &[OsString], environment: &[(&'static str, Option<OsString>)]) -> Result<ExitCode> {
    let (program, arguments) = command.split_first().context("no command")?;
    let listen = |kind: SignalKind| signal(kind).context("wait for signals");
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    let mut command = Command::new(program);
    command.args(arguments).kill_on_drop(true);
    for (name, value) in environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => {
            eprintln!("error: run {}: {error}", program.display());
            let code = if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE };
            return Ok(ExitCode::from(code));
        }
    };
    loop {
        let signal = tokio::select! {
            biased;
            status = child.wait() => return Ok(code(status.context("wait for the command")?)),
            signal = received(&mut interrupt, Signal::INT) => signal,
            signal = received(&mut terminate, Signal::TERM) => signal,
            signal = received(&mut hangup, Signal::HUP) => signal,
        };
        if signal != Signal::INT || !has_terminal() {
            forward_signal(&child, signal);
        }
    }
}

async fn received(signal: &mut SignalStream, which: Signal) -> Signal {
    signal.recv().await;
    which
}

/// Returns whether we are in the terminal's foreground process group, in which case Ctrl-C reaches the command
/// directly.
fn has_terminal() -> bool {
    tcgetpgrp(std::io::stdin()).is_ok_and(|foreground| foreground == getpgrp())
}

fn forward_signal(child: &Child, signal: Signal) {
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    if let Some(pid) = pid
        && let Err(error) = kill_process(pid, signal)
    {
        tracing::warn!(%error, ?signal, "could not forward the signal to the command");
    }
}

fn code(status: ExitStatus) -> ExitCode {
    let code = status.code().unwrap_or_else(|| BY_SIGNAL + status.signal().unwrap_or(0));
    ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX))
}
