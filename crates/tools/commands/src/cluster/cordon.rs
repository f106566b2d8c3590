//! Cordons log directories, so that they get no new replicas (KIP-1066), and `chronik cluster uncordon`.
//!
//! A cordon is stored in the broker's dynamic `cordoned.log.dirs` config, so it survives a restart and Kafka's tools
//! show it.

use std::path::Path;

use anyhow::{Result, bail};
use chronik_admin::facts::brokers;
use chronik_admin::{Client, LogDir, Owner, Source, note, platform};
use chronik_types::NodeId;

use crate::Printer;
use crate::moves::execute::POLL_INTERVAL;
use crate::options::connect::Connect;

const KEY: &str = "cordoned.log.dirs";
const ALL: &str = "*";

#[derive(clap::Args)]
pub struct Uncordon {
    /// Id of the broker
    node: i32,
    /// Only this log directory [default: all of the broker's]
    #[arg(long, value_name = "PATH")]
    dir: Option<String>,
    #[command(flatten)]
    connect: Connect,
}

pub fn uncordon(arguments: &Uncordon, printer: &mut Printer) -> Result<()> {
    lift(&mut arguments.connect.client(), arguments.node, arguments.dir.as_deref(), printer)
}

/// Lets all of a broker's directories take replicas again, or only `dir`.
pub fn lift(client: &mut Client, node: i32, dir: Option<&str>, printer: &mut Printer) -> Result<()> {
    let is_live = client.retry(brokers)?.all.get(&NodeId(node)).map(|broker| !broker.fenced);
    let Some(is_live) = is_live else {
        bail!("there is no broker {node}");
    };
    let mut kept = Vec::new();
    if let Some(path) = dir {
        let dirs = dirs_of(client, node)?;
        let lifted = find(&dirs, node, path)?;
        kept = paths(&dirs, |at, dir| dir.is_cordoned && at != lifted);
    }
    set(client, node, (!kept.is_empty()).then(|| kept.join(",")))?;
    if kept.is_empty() && is_live && is_cordoned_by_file(client, node)?
        // Below `metadata.version` 4.3, a broker reports no cordon, and the key cannot be set.
        && dirs_of(client, node)?.iter().any(|dir| dir.is_cordoned)
    {
        set(client, node, Some(String::new()))?;
    }
    let deadline = client.deadline();
    while is_live && paths(&dirs_of(client, node)?, |_, dir| dir.is_cordoned).len() > kept.len() {
        if platform::elapsed() >= deadline {
            bail!("broker {node} has not applied the change yet: see its log");
        }
        platform::sleep(POLL_INTERVAL);
    }
    printer.document(&serde_json::json!({ "node": node, "cordoned": kept }))?;
    let subject = dir.map_or(String::new(), |path| format!("{path} of "));
    printer.line(format!("{subject}node {node} takes new replicas again"))
}

/// Cordons all of a broker's directories or, with `only`, adds just the directory at that index to the cordoned ones.
/// Warns and returns false if the cluster refuses, for example because its `metadata.version` is below 4.3.
pub fn cordon(client: &mut Client, node: i32, only: Option<(&[LogDir], usize)>) -> bool {
    let value = only.map_or(ALL.to_owned(), |(dirs, added)| {
        paths(dirs, |at, dir| dir.is_cordoned || at == added).join(",")
    });
    let refused = set(client, node, Some(value)).err();
    refused.inspect(|error| note!("not cordoned, so new replicas may still arrive: {error:#}")).is_none()
}

/// Returns a live broker's directories, with their replicas.
pub fn dirs_of(client: &mut Client, node: i32) -> Result<Vec<LogDir>> {
    let mut dirs = client.retry(|client| {
        // Fetch metadata first, so that the client knows the broker's address.
        client.metadata(Some(&[]), false)?;
        client.log_dirs(NodeId(node))
    })?;
    if dirs.is_empty() {
        bail!(
            "broker {node} does not list its log directories: that needs the right to describe the cluster"
        );
    }
    dirs.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(dirs)
}

/// Returns the index of the directory with this path.
pub fn find(dirs: &[LogDir], node: i32, path: &str) -> Result<usize> {
    if let Some(at) = dirs.iter().position(|dir| Path::new(&dir.path) == Path::new(path)) {
        return Ok(at);
    }
    bail!("broker {node} has no log directory {path}; it has {}", paths(dirs, |_, _| true).join(", "))
}

fn paths(dirs: &[LogDir], is_so: impl Fn(usize, &LogDir) -> bool) -> Vec<String> {
    dirs.iter().enumerate().filter(|(at, dir)| is_so(*at, dir)).map(|(_, dir)| dir.path.clone()).collect()
}

/// Waits until the broker has dropped the dynamic value, and returns whether its config file still cordons a directory.
fn is_cordoned_by_file(client: &mut Client, node: i32) -> Result<bool> {
    let deadline = client.deadline();
    loop {
        let found = client.settings_of(&[Owner::Broker(NodeId(node))], Some(&[KEY]))?;
        let Some(setting) = found.into_iter().flatten().next() else { return Ok(false) };
        if setting.source != Source::Broker || platform::elapsed() >= deadline {
            return Ok(setting.value.is_some_and(|value| !value.is_empty()));
        }
        platform::sleep(POLL_INTERVAL);
    }
}

fn set(client: &mut Client, node: i32, value: Option<String>) -> Result<()> {
    Ok(client.alter_settings(&[(Owner::Broker(NodeId(node)), vec![(KEY.to_owned(), value)])])?)
}
