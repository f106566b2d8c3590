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

use chronik_admin::{Partition, Topic};

pub(crate) use create::{ask as ask_new, create};
pub(crate) use delete::{ask as ask_delete, delete};
pub(crate) use empty::{ask as ask_empty, empty};
pub(crate) use list::list;
pub(crate) use set::{ask as ask_set, set};
pub(crate) use show::{find, show};

use super::parts::State;

fn replication_factor(topic: &Topic) -> i64 {
    topic.partitions.first().map_or(0, |partition| partition.replicas.len() as i64)
}

/// Returns a topic's replication status as a badge colour and text.
fn state(topic: &Topic) -> (State, String) {
    let count =
        |is_so: fn(&Partition) -> bool| topic.partitions.iter().filter(|partition| is_so(partition)).count();
    let (leaderless, lacking) = (
        count(|partition| partition.leader.is_none()),
        count(|partition| partition.leader.is_some() && partition.isr.len() < partition.replicas.len()),
    );
    match (leaderless, lacking) {
        (0, 0) => (State::Good, "in sync".to_owned()),
        (0, lacking) => (State::Warning, format!("{lacking} under-replicated")),
        (leaderless, _) => (State::Bad, format!("{leaderless} offline")),
    }
}
