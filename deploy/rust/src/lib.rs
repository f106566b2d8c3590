//! Starts Chronik clusters for tests of Kafka clients.
//!
//! It runs the binary that `CHRONIK_BIN` names, or else `chronik` on the `PATH`. A [`Cluster`] stops and deletes its
//! data when it is dropped, or when the test's process ends, also if that is killed.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Error, Result, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError};

const HOW_TO_GET: &str = "run `cargo build` in Chronik's checkout or unpack a release, \
                          and put the binary on the PATH or name it in CHRONIK_BIN";

/// A running cluster. Tests can share one in a `static`. Dropping it panics if the cluster has failed.
#[derive(Debug)]
#[must_use = "the cluster stops when this is dropped"]
pub struct Cluster {
    environment: BTreeMap<String, String>,
    process: Mutex<Process>,
}

#[derive(Debug)]
struct Process {
    child: Child,
    requests: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Cluster {
    /// Starts three nodes on free ports.
    ///
    /// # Errors
    /// The binary is missing, or the cluster does not start.
    pub fn start() -> Result<Cluster> {
        Cluster::start_with(&[])
    }

    /// Starts a cluster with options of `chronik dev`, such as `--nodes=1` or `--chaos`.
    ///
    /// # Errors
    /// The binary is missing, an option is wrong, or the cluster does not start.
    pub fn start_with(options: &[&str]) -> Result<Cluster> {
        let named = std::env::var_os("CHRONIK_BIN").filter(|name| !name.is_empty());
        let binary = named.unwrap_or_else(|| "chronik".into());
        let mut command = Command::new(&binary);
        command.args(["dev", "--attached"]).args(options).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(|error| {
            Error::new(error.kind(), format!("{}: {error}: {HOW_TO_GET}", binary.to_string_lossy()))
        })?;
        let requests = child.stdin.take().expect("stdin is piped");
        let answers = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let mut process = Process { child, requests, answers };
        // The answer says more than the exit code.
        let variables = process.answer().inspect_err(|_| drop(process.stop()))?;
        let pairs = variables.split('\t').filter_map(|pair| pair.split_once('='));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok(Cluster { environment, process: Mutex::new(process) })
    }

    /// Returns the `host:port` of each node, joined with commas.
    pub fn bootstrap_servers(&self) -> &str {
        &self.environment["BOOTSTRAP_SERVERS"]
    }

    /// Returns the address of the cluster's schema registry.
    pub fn schema_registry_url(&self) -> &str {
        &self.environment["SCHEMA_REGISTRY_URL"]
    }

    /// Returns all the variables that `chronik dev` gives to a command.
    pub fn environment(&self) -> &BTreeMap<String, String> {
        &self.environment
    }

    /// Injects a fault, written as for `chronik chaos`, such as `crash --node 2`. Returns what has happened.
    ///
    /// # Errors
    /// There is no such fault, or it cannot be injected.
    pub fn inject(&self, fault: &str) -> Result<String> {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        process.send(fault);
        process.answer()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        match self.process.get_mut().unwrap_or_else(PoisonError::into_inner).stop() {
            Err(error) if !std::thread::panicking() => panic!("{error}"),
            _ => {}
        }
    }
}

impl Process {
    fn send(&mut self, line: &str) {
        // A write fails if the cluster has ended, which the missing answer or the exit code reports.
        let _ = writeln!(self.requests, "{}", line.replace('\n', " "));
    }

    fn answer(&mut self) -> Result<String> {
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        match line.trim_end_matches('\n').split_once(' ') {
            Some(("ok", text)) => Ok(text.to_owned()),
            Some((_, text)) => Err(Error::other(format!("chronik dev: {text}"))),
            None => Err(Error::other("chronik dev has ended; the reason is on stderr")),
        }
    }

    fn stop(&mut self) -> Result<()> {
        self.send("stop");
        let status = self.child.wait()?;
        if status.success() {
            Ok(())
        } else {
            Err(Error::other(format!("chronik dev ended with {status}; see stderr")))
        }
    }
}
