//! The console's Schemas section: the subjects of the node's registry, their versions, and the differences between two.

pub(crate) mod list;
pub(crate) mod subject;

use maud::html;

use super::page;
use super::visit::{Answer, Visit};

fn no_registry_page(visit: &Visit) -> Answer {
    let body = html! { section.narrow.card {
        h1 { "Schemas" }
        p { "This node has no schema registry. Set " code { "chronik.registry.listener" } " to enable it." }
    } };
    Answer::Page(page::frame(visit, "Schemas", &body))
}
