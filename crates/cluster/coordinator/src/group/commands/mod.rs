//! The group coordinator's commands, one per file.

mod classic_in_consumer;
mod consumer_heartbeat;
mod copy_offsets;
mod delete_group;
mod describe_consumer_group;
mod describe_group;
mod describe_share_group;
mod expire_offsets;
mod heartbeat;
mod join_group;
mod leave_group;
mod list_groups;
mod migrate;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod rebalance;
mod share_heartbeat;
mod share_offsets;
mod sync_group;
mod too_long;

use chronik_types::Name;

pub(in crate::group) use offset_commit::check_member_commit;
pub(in crate::group) use offset_delete::TopicDeletion;
pub(in crate::group) use offset_fetch::check_member_fetch;
pub use offset_fetch::no_offset;
pub(in crate::group) use rebalance::after;
pub(in crate::group) use too_long::too_long;

/// Sorts the topics of a subscription, and drops repeated ones.
fn distinct(mut names: Vec<Name>) -> Vec<Name> {
    names.sort_unstable();
    names.dedup();
    names
}
