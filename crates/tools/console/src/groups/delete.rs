//! `/group/delete`: confirms and performs the deletion of a group.

use anyhow::Result;
use chronik_admin::group::{self, Kind, share};
use maud::html;

use crate::page;
use crate::parts::{command, confirm, counted, quoted};
use crate::visit::{Answer, Visit, link};

/// Shows what would be lost and asks for confirmation.
pub(crate) fn ask(visit: &Visit) -> Result<Answer> {
    let id = visit.raw_field("id");
    let mut client = visit.client();
    let group = client.retry(|client| group::describe(client, id))?;
    let partitions = match group.kind {
        Kind::Share => share::starts(&mut client, id, None)?.len(),
        _ => client.retry(|client| group::committed(client, id))?.len(),
    };
    let partitions = counted(partitions, "partition");
    let body = html! {
        section.narrow.card {
            h1 { "Delete group " (id) "?" }
            p {
                @if group.kind == Kind::Share {
                    "This deletes its start offsets, acknowledgements and delivery counts for " (partitions)
                    ". Consumers that join it later start where share.auto.offset.reset says: by default at the end."
                } @else {
                    "This deletes its committed offsets for " (partitions)
                    ". Consumers that join it later start at the beginning or the end, according to their auto.offset.reset."
                }
                @if group.kind == Kind::Streams { " Its internal topics remain." }
            }
            @if group.members.is_empty() {
                (confirm(visit, "/group/delete", &[("id", id)], "Delete group", true))
            } @else {
                p.bad role="alert" { "It has " (counted(group.members.len(), "member")) ". Stop them first." }
            }
            p { a href=(link("/group", &[("id", id)])) { "Cancel" } }
            (command(visit, &format!("group delete {}", quoted(id))))
        }
    };
    Ok(Answer::Page(page::frame(visit, &format!("Delete {id}"), &body)))
}

/// Deletes the group.
pub(crate) fn delete(visit: &Visit) -> Result<Answer> {
    group::delete(&mut visit.client(), visit.raw_field("id"))?;
    Ok(Answer::Redirect("/groups".to_owned()))
}
