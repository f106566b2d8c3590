//! `chronik group lag`: each partition's committed offset, end offset, lag in offsets and in time, and owner; and the
//! group's total lag.
//!
//! Each share group gets a table of its own.

use anyhow::Result;
use chronik_admin::group::coordinator;
use chronik_admin::group::{Kind, Row, Total, describe, find_oldest, rows_now};
use chronik_admin::queue::status;
use chronik_admin::text::counted;
use chronik_admin::view::{self, Cell, View};
use serde_json::Value;

use super::queue;
use crate::Printer;
use crate::options::candidates::groups;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The groups; all of them if none is named
    #[arg(add = groups())]
    groups: Vec<String>,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let groups = if arguments.groups.is_empty() {
        let brokers = client.reachable_brokers("groups")?;
        let listed = client.retry(|client| coordinator::list_at(client, &brokers))?;
        client.note_missing_coordinators("__consumer_offsets", "groups");
        listed.into_iter().map(|listed| listed.group).collect()
    } else {
        arguments.groups.clone()
    };
    let mut rows = Vec::new();
    let mut queues = Vec::new();
    for group in &groups {
        let described = client.retry(|client| describe(client, group))?;
        if described.kind == Kind::Share {
            queues.push((group, status(&mut client, group)?));
        } else {
            rows.extend(rows_now(&mut client, &described)?);
        }
    }
    find_oldest(&mut client, &mut rows);
    if printer.is_json() {
        let queues = queues
            .iter()
            .flat_map(|(group, status)| view::groups::queue(group, &status.rows, &status.dead).objects());
        return printer
            .document(&view::groups::lag(&rows).objects().into_iter().chain(queues).collect::<Value>());
    }
    if groups.is_empty() {
        return printer.line(chronik_admin::facts::if_empty(&mut client, "groups", "no committed offsets"));
    }
    if !rows.is_empty() || queues.is_empty() {
        print(&rows, printer)?;
    }
    for (at, (group, status)) in queues.iter().enumerate() {
        if at > 0 || !rows.is_empty() {
            printer.line("")?;
        }
        queue::print(group, status, printer)?;
    }
    Ok(())
}

/// Prints the partitions, and each group's total.
pub(super) fn print(rows: &[Row], printer: &mut Printer) -> Result<()> {
    if rows.is_empty() {
        return printer.line("no committed offsets");
    }
    printer.rows(&view::groups::lag(rows))?;
    printer.line("")?;
    let mut totals = Vec::new();
    for rows in rows.chunk_by(|one, next| one.group == next.group) {
        let mut total = Total::default();
        // Skip partitions without an end offset, such as those of deleted topics.
        for row in rows.iter().filter(|row| row.end.is_some()) {
            total.add(row.total());
        }
        totals.push((&rows[0].group, total));
    }
    let view = View::of(&totals)
        .column("Group", Cell::Group, |(group, _)| group)
        .column("Total lag", Cell::Count, |(_, total)| total.lag_text())
        .column("Partitions without commit", Cell::Count, |(_, total)| total.without_commit)
        .shown_if(totals.iter().any(|(_, total)| total.without_commit > 0), &["Partitions without commit"]);
    printer.rows(&view)?;
    if let deleted @ 1.. = rows.iter().filter_map(Row::deleted).sum::<i64>() {
        let offsets = counted(deleted as usize, "offset");
        printer.line(format!("The lag includes {offsets} whose records were deleted unread."))?;
    }
    match rows.iter().filter(|row| row.end.is_none()).count() {
        0 => Ok(()),
        count => printer
            .line(format!("The lag leaves out {} whose end offset is unknown.", counted(count, "partition"))),
    }
}
