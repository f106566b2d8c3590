//! `chronik dev --attached`: the contract with the test libraries in `deploy/`, which start the cluster as their child.
//!
//! Each answer is a line on stdout, `ok TEXT` or `error TEXT`. The first one has the cluster's environment variables,
//! as `NAME=VALUE` separated by tabs. Each line on stdin has the arguments of `chronik chaos`, and gets one answer.
//! So a library needs neither HTTP nor JSON, and knows no fault by name.
//!
//! The cluster stops at the line `stop`, at the end of stdin, and when the parent ends. The end of stdin is not enough,
//! because a fork of the parent may hold the pipe open.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow};
use chronik_admin::text::{format_error, joined};
use clap::Parser;
use rustix::process::{Pid, getppid, setsid};
use tokio::sync::mpsc;

use super::chaos::Chaos;
use super::chaos::fault::Fault;
use super::info::ClusterInfo;

const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The process that has started this one.
#[derive(Clone, Copy)]
pub struct Parent(Option<Pid>);

#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
struct Line {
    #[command(flatten)]
    fault: Fault,
}

impl Parent {
    /// Leaves the parent's process group, so that this process can remove its data after that group is killed.
    pub fn attach() -> Parent {
        // This fails only in a process that already leads a group.
        let _ = setsid();
        Parent(getppid())
    }

    /// Answers the parent until the cluster must stop.
    pub async fn serve(
        self,
        place: &ClusterInfo,
        chaos: &Chaos,
        stop: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let mut lines = read_lines()?;
        let variables = place.environment().into_iter();
        answer(
            "ok",
            &joined(variables.filter_map(|(name, value)| Some(format!("{name}={}", value?.display()))), "\t"),
        );
        let requests = async {
            while let Some(line) = lines.recv().await.filter(|line| line != "stop") {
                match inject(&line, chaos).await {
                    Ok(message) => answer("ok", &message),
                    Err(error) => refuse(&error),
                }
            }
        };
        tokio::select! {
            biased;
            stopped = stop => stopped,
            () = self.ended() => Ok(()),
            () = requests => Ok(()),
        }
    }

    async fn ended(self) {
        while getppid() == self.0 {
            tokio::time::sleep(PARENT_POLL_INTERVAL).await;
        }
    }
}

/// Answers with an error.
pub fn refuse(error: &Error) {
    answer("error", &format_error(error));
}

fn answer(status: &str, text: &str) {
    // Ignore a write error: if the parent is gone, stdin ends too, and the cluster then stops cleanly.
    let _ = writeln!(io::stdout(), "{status} {}", text.replace(['\n', '\r'], " "));
}

async fn inject(line: &str, chaos: &Chaos) -> Result<String> {
    let parsed = Line::try_parse_from(line.split_whitespace()).map_err(|error| {
        let text = error.to_string();
        let reason = text.trim_start_matches("error:").split("\n\n").next().unwrap_or_default();
        anyhow!("{}; see `chronik chaos --help`", joined(reason.split_whitespace(), " "))
    })?;
    chaos.request(parsed.fault).await
}

/// Reads stdin on a detached thread, since a blocking read cannot be cancelled.
fn read_lines() -> Result<mpsc::Receiver<String>> {
    let (sender, lines) = mpsc::channel(1);
    let read =
        move || io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.blocking_send(line));
    thread::Builder::new()
        .name("chronik-stdin".to_owned())
        .spawn(read)
        .context("start a thread for stdin")?;
    Ok(lines)
}
