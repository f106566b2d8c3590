//! The process of a client library, which takes requests on stdin, answers on stdout and logs on stderr.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use anyhow::{Context, Result};
use chronik_sim_operator::Program;
use parking_lot::Mutex;

use super::child;

pub(super) struct Pipes {
    child: Mutex<Child>,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

impl Pipes {
    /// Starts the shell command `line` with further `arguments`.
    pub(super) fn start(line: &str, arguments: &[&str], log: &Path) -> Result<Pipes> {
        let mut command = child::command("sh");
        command.args(["-c", &format!("exec {line} \"$@\""), "sh"]).args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(child::log(log)?);
        let mut child = command.spawn().with_context(|| format!("start {line}"))?;
        let pipes = child.stdin.take().zip(child.stdout.take().map(BufReader::new)).expect("both are piped");
        Ok(Pipes { child: Mutex::new(child), pipes: Mutex::new(pipes) })
    }

    pub(super) fn kill(&self) {
        child::kill(&mut self.child.lock());
    }
}

impl Program for Pipes {
    fn ask(&self, request: &str) -> io::Result<String> {
        let (input, output) = &mut *self.pipes.lock();
        input.write_all(format!("{request}\n").as_bytes())?;
        let mut answer = String::new();
        output.read_line(&mut answer)?;
        answer.strip_suffix('\n').map(String::from).ok_or(ErrorKind::UnexpectedEof.into())
    }
}
