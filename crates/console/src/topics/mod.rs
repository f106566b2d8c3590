//! The console's Topics section: the list, a topic's clients, partitions and settings, and creating, changing,
//! emptying and deleting topics.

mod create;
mod delete;
mod empty;
mod list;
mod set;
mod show;
mod tiering;
mod traffic;

use chronik_admin::Topic;
use chronik_admin::health::Trouble;

pub(crate) use create::{ask as ask_new, create};
pub(crate) use delete::{ask as ask_delete, delete};
pub(crate) use empty::{ask as ask_empty, empty};
pub(crate) use list::list;
pub(crate) use set::{ask as ask_set, set};
pub(crate) use show::{find, show};

use super::parts::State;

/// Returns a topic's replication status as a badge colour and text.
fn state(topic: &Topic) -> (State, String) {
    let troubles = topic.partitions.iter().filter_map(|partition| partition.trouble());
    let (offline, lacking): (Vec<Trouble>, Vec<Trouble>) = troubles.partition(|trouble| trouble.is_offline());
    match (offline.len(), lacking.len()) {
        (0, 0) => (State::Good, "in sync".to_owned()),
        (0, lacking) => (State::Warning, format!("{lacking} under-replicated")),
        (offline, _) => (State::Bad, format!("{offline} offline")),
    }
}
