//! The console's Groups section: the list, a group's members and lag, the queue of a share group, the
//! tasks and topology of a streams group, resetting its offsets, and deleting it.

mod delete;
mod list;
mod queue;
mod reset;
mod show;
mod streams;

pub(crate) use delete::{ask as ask_delete, delete};
pub(crate) use list::list;
pub(crate) use reset::{ask as ask_reset, reset};
pub(crate) use show::show;

use super::parts::{State, count};

/// Formats a number, or a dash if it is unknown.
fn shown(number: Option<i64>) -> String {
    number.map_or_else(|| "–".to_owned(), count)
}

/// Maps the name of a group state to a badge colour.
fn state(name: &str) -> State {
    match name {
        "Stable" => State::Good,
        "Dead" => State::Bad,
        _ => State::Warning,
    }
}
