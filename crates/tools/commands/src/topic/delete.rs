//! `chronik topic delete`: DeleteTopics (20) for one or more names.
//!
//! Topics that match a pattern are only listed, unless `--execute` is given.

use std::collections::BTreeSet;

use anyhow::Result;
use chronik_admin::schedule::Schedule;
use chronik_admin::table::Table;
use chronik_admin::text::named;
use chronik_admin::view::View;
use chronik_admin::{Client, Error, note};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::options::topic_pattern::matching;
use crate::output::each::{Done, each};

/// How many of the topics that match a pattern are deleted with one request.
const DELETED_AT_ONCE: usize = 500;

#[derive(clap::Args)]
pub struct Arguments {
    /// Names of the topics, or patterns such as 'test-*'; topics that match a pattern are only listed unless
    /// --execute is given
    #[arg(required = true, add = topics())]
    names: Vec<String>,
    /// Delete the topics that match a pattern; without this, they are only listed
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Succeed if a topic does not exist
    #[arg(long)]
    if_exists: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let is_pattern = |name: &String| name.contains(['*', '?']);
    let mut names = arguments.names.clone();
    if names.iter().any(is_pattern) {
        names = matching(&names, &client.retry(Client::all_topics)?)?;
    }
    let listed: Vec<&str> = names.iter().map(String::as_str).collect();
    for warning in
        Schedule::concerning(&client, &listed).iter().filter_map(|one| one.deletion_warning(&listed))
    {
        note!("warning: {warning}");
    }
    for table in Table::concerning(&client, &listed) {
        note!("warning: {}", table.deletion_warning());
    }
    if arguments.dry_run || !arguments.execute && arguments.names.iter().any(is_pattern) {
        let hint = if arguments.dry_run { "" } else { "; use --execute to do it" };
        return show(&names, hint, printer);
    }
    let deleted = if arguments.names.iter().any(is_pattern) {
        delete_in_bulk(&mut client, &names)
    } else {
        BTreeSet::new()
    };
    // What is deleted already is reported first, since a failure may end the report.
    names.sort_by_key(|name| !deleted.contains(name));
    each(&names, printer, |name| {
        let result = if deleted.contains(name) { Ok(()) } else { client.delete_topic(name) };
        let was_there = match result {
            Ok(()) => true,
            Err(Error::NothingToDelete { .. }) if arguments.if_exists => false,
            Err(error) => return Err(error),
        };
        let text =
            if was_there { format!("deleted topic {name}") } else { format!("there is no topic {name}") };
        Ok(Done { document: json!({ "name": name, "deleted": was_there }), text })
    })
}

/// Deletes topics with few requests, and returns those that were deleted.
fn delete_in_bulk(client: &mut Client, names: &[String]) -> BTreeSet<String> {
    let mut deleted = BTreeSet::new();
    for part in names.chunks(DELETED_AT_ONCE) {
        match client.delete_topics(&part.iter().map(String::as_str).collect::<Vec<_>>()) {
            Ok(done) => deleted.extend(done),
            Err(error) => {
                note!("{} may or may not be deleted: {error}", named(part));
                break;
            }
        }
    }
    deleted
}

fn show(names: &[String], hint: &str, printer: &mut Printer) -> Result<()> {
    printer.document(&View::of(names).json("name", |name| name).json("deleted", |_| false))?;
    names.iter().try_for_each(|name| printer.line(format!("would delete topic {name}")))?;
    printer.line(format!("nothing was deleted{hint}"))
}
