//! The console's Groups section: the list, a group's members and lag, the queue of a share group, the
//! tasks and topology of a streams group, resetting its offsets, putting its dead letters back, and deleting it.

pub(crate) mod delete;
mod lag;
pub(crate) mod list;
mod queue;
pub(crate) mod redrive;
pub(crate) mod reset;
pub(crate) mod show;
mod streams;
pub(crate) mod waiting;

pub(crate) use lag::{GroupLag, Lag, table};

use maud::{Markup, html};

use super::parts::count;
use super::visit::link;

/// Renders a group's offset as a link to the records from there on.
fn offset_link(topic: &str, partition: i32, offset: Option<i64>) -> Markup {
    let Some(offset) = offset else { return html! { span.quiet { "none" } } };
    let partition = partition.to_string();
    let at = offset.to_string();
    html! { a href=(link("/records", &[("topic", topic), ("partition", &partition), ("from", "at"), ("at", &at)])) { (count(offset)) } }
}

/// Renders a link to the form that resets a group's offsets in a topic, or in one of its partitions.
fn reset_link(group: &str, topic: &str, partition: Option<i32>) -> Markup {
    let partition = partition.map(|partition| partition.to_string()).unwrap_or_default();
    html! { a href=(link("/group/reset", &[("id", group), ("topic", topic), ("partitions", &partition)])) { "Reset…" } }
}
