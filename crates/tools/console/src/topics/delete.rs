//! `/topic/delete`: shows what would be lost, and deletes only after the topic's name was typed.

use anyhow::Result;
use chronik_admin::schedule::Schedule;
use chronik_admin::table::Table;
use maud::html;

use super::show::{find, offsets, sizes, uncounted};
use crate::page;
use crate::parts::{bytes, command, confirm_by_name, confirmed_name, count, counted, quoted, with_code};
use crate::visit::{Answer, Visit, link};

/// Shows what would be lost and asks for confirmation.
pub(crate) fn ask(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let mut client = visit.client();
    let topic = find(&mut client, name)?;
    let offsets = offsets(&mut client, &topic);
    let records: i64 = offsets.values().map(|(first, end)| end - first).sum();
    let size: i64 = sizes(&mut client, &topic).values().sum();
    let body = html! {
        section.narrow.card {
            h1 { "Delete " (name) "?" }
            p {
                "This deletes its " (counted(topic.partitions.len(), "partition")) " with about " strong { (count(records)) " records" }
                " (" (bytes(size)) " per replica), its settings, and the offsets that groups have committed for it."
                " Only for as long as " code { "chronik topic list --deleted" } " shows it can " code { "chronik topic undelete" }
                " bring its records and settings back."
            }
            (uncounted(&topic, &offsets))
            @for warning in Schedule::concerning(&client, &[name]).iter().filter_map(|one| one.deletion_warning(&[name])) {
                p.bad { (with_code(&warning)) "." }
            }
            @for table in Table::concerning(&client, &[name]) { p { "Note: " (with_code(&table.deletion_warning())) "." } }
            (confirm_by_name(visit, "/topic/delete", name, "Delete topic"))
            p { a href=(link("/topic", &[("name", name)])) { "Cancel" } }
            (command(visit, &format!("topic delete {}", quoted(name))))
        }
    };
    Ok(Answer::Page(page::frame(visit, &format!("Delete {name}"), &body)))
}

/// Deletes the topic, if the typed name matches.
pub(crate) fn delete(visit: &Visit) -> Result<Answer> {
    let name = confirmed_name(visit)?;
    visit.client().delete_topic(name)?;
    Ok(Answer::Redirect("/topics".to_owned()))
}
