//! `chronik group reset`: resets the offsets of a group without members, like `--reset-offsets` of Kafka's tools.
//!
//! Without --execute it only shows what it would commit. An offset outside the log is clamped to the log's start or
//! end, with a warning on stderr.

use anyhow::{Result, bail};
use chronik_admin::group::{Kind, Move, OutOfRange, To, describe_if_exists, execute, plan};
use chronik_admin::{note, view};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::{groups, topics};
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The group
    #[arg(add = groups())]
    group: String,
    /// The topics, or some partitions as orders:0,2 [default: every topic for which the group has offsets, except
    /// repartition topics]
    #[arg(long = "topic", value_name = "TOPIC", add = topics())]
    topics: Vec<String>,
    #[command(flatten)]
    to: To,
    /// If the group does not exist, create a share group instead of a consumer group
    #[arg(long)]
    share: bool,
    /// Apply the change; without this, it is only shown
    #[arg(long)]
    execute: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let group = &arguments.group;
    let kind = match describe_if_exists(&mut client, group)?.map(|found| found.kind) {
        Some(kind) if arguments.share && kind != Kind::Share => {
            bail!("{group} is a {} group, not a share group", kind.name())
        }
        Some(kind) => kind,
        None if arguments.share => Kind::Share,
        None => Kind::Classic,
    };
    let moves = plan(&mut client, group, kind, &arguments.topics, &arguments.to)?;
    for Move { topic, partition, to, beyond, .. } in &moves {
        if let Some(OutOfRange { wanted, is_lower }) = beyond {
            let side = if *is_lower { "before the start" } else { "beyond the end" };
            note!("warning: offset {wanted} is {side} of {topic}-{partition}, so the group gets {to}");
        }
    }
    if moves.iter().all(|each| each.from.is_none()) {
        note!(
            "note: group {group} has no offsets for these topics yet; `chronik group list` shows the groups that exist"
        );
    }
    if let Some(warning) = kind.reset_warning() {
        note!("{warning}");
    }
    if arguments.execute {
        execute(&mut client, group, kind, &moves)?;
    }
    let view = view::groups::reset(&moves);
    printer.document(&json!({ "group": group, "executed": arguments.execute, "offsets": view }))?;
    printer.rows(&view)?;
    if arguments.execute { Ok(()) } else { printer.line("nothing was changed; use --execute to do it") }
}
