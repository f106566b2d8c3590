//! A test fixture for a cluster in one process (`chronik dev`).

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::node::chronik;

/// A running cluster. Dropping it kills the process.
pub struct Cluster {
    child: Child,
    out: BufReader<ChildStdout>,
    /// The JSON document that `chronik dev` printed at startup.
    pub printed: Value,
    /// When it was started.
    #[allow(dead_code, reason = "not every test measures")]
    pub began: Instant,
}

impl Cluster {
    /// Starts a cluster on free ports, and waits until it is ready.
    pub fn start(arguments: &[&str]) -> Cluster {
        let began = Instant::now();
        let mut command = Command::new(env!("CARGO_BIN_EXE_chronik"));
        command.args(["dev", "--port", "0", "-o", "json"]).args(arguments);
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        out.read_line(&mut line).unwrap();
        let Ok(printed) = serde_json::from_str(&line) else {
            let mut log = String::new();
            child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
            panic!("{line}{log}");
        };
        Cluster { child, out, printed, began }
    }

    /// Runs a command against the cluster with `input` as its stdin, and asserts that it succeeds. Returns its stdout.
    pub fn run(&self, arguments: &[&str], input: &str) -> String {
        let servers = self.printed["bootstrapServers"].as_str().unwrap();
        let output = chronik(&[arguments, &["-b", servers]].concat(), input);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the process's resident memory in kB, or 0 if the system does not report it.
    pub fn resident_kb(&self) -> u64 {
        chronik_os::process_usage(Some(Pid::from_child(&self.child))).resident_bytes.unwrap_or(0) >> 10
    }

    /// Stops the cluster with SIGINT, as Ctrl-C does, and returns its log.
    pub fn stop(mut self) -> Vec<String> {
        let pid = Pid::from_raw(self.child.id().cast_signed()).unwrap();
        kill_process(pid, Signal::INT).unwrap();
        let mut log = String::new();
        self.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();
        assert_eq!(self.child.wait().unwrap().code(), Some(0), "{log}");
        let mut rest = String::new();
        self.out.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "", "one document is all that stdout gets");
        log.lines().map(str::to_owned).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Ignore errors, since the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
