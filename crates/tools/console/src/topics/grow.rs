//! `/topic/grow`: adds partitions to a topic, after the controller has checked the number and the visitor has seen it.

use anyhow::{Context, Result};
use chronik_admin::Owner;
use chronik_admin::text::format_error;
use maud::html;

use super::find;
use crate::page;
use crate::parts::{command, confirm, counted, quoted, with_code};
use crate::visit::{Answer, Visit, link};

fn partitions_of(topic: &str) -> String {
    link("/topic/partitions", &[("topic", topic)])
}

/// Explains the effects of adding partitions, and asks for the new count. Once that is valid, asks for confirmation.
pub(crate) fn ask(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let mut client = visit.client();
    let present = find(&mut client, name)?.partitions.len();
    let wanted = visit.number::<i32>("partitions")?;
    let checked = wanted.map(|count| client.check_partitions(name, count).map(|()| count));
    let policy = client.setting(Owner::Topic(name.to_owned()), "cleanup.policy").ok().flatten();
    let shown = wanted.map_or(present + 1, |count| count.max(0) as usize);
    let body = html! {
        section.narrow.card {
            h1 { "Add partitions to " (name) }
            p { "It has " (counted(present, "partition")) ". Their number can only grow, so this cannot be undone." }
            p {
                strong { "Keys will map to other partitions." }
                " Existing records stay where they are, so a key's new records may be read before its old ones."
            }
            @if policy.is_some_and(|policy| policy.contains("compact")) {
                p.bad { "This topic is compacted: a key that moves keeps its last value in its old partition, and no later record or tombstone removes that." }
            }
            p { "Consumers with auto.offset.reset=latest may miss the first records of a new partition." }
            @if let Some(Ok(count)) = checked {
                @let label = format!("Add {}, for {count} in all", counted(shown.saturating_sub(present), "partition"));
                (confirm(visit, "/topic/grow", &[("name", name), ("partitions", &count.to_string())], &label, true))
            } @else {
                @if let Some(Err(error)) = checked { p.bad role="alert" { (with_code(&format_error(&error.into()))) } }
                form action="/topic/grow" {
                    input type="hidden" name="name" value=(name);
                    label { "New number of partitions" input type="number" name="partitions" min=(present + 1) value=(shown) required autofocus; }
                    button.main { "Check" }
                }
            }
            p { a href=(partitions_of(name)) { "Cancel" } }
            (command(visit, &format!("topic alter {} --partitions {shown}", quoted(name))))
        }
    };
    Ok(Answer::Page(page::frame(visit, &format!("Add partitions to {name}"), &body)))
}

/// Adds the partitions.
pub(crate) fn grow(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let count = visit.number("partitions")?.context("Give the new number of partitions.")?;
    visit.client().add_partitions(name, count)?;
    Ok(Answer::Redirect(partitions_of(name)))
}
