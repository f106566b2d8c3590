//! Creates the share group of a work queue before its first worker joins.
//!
//! Normally a share group is created, and gets its start offsets, when its first member joins. AlterShareGroupOffsets
//! does both earlier. The backlog is then visible at once, and `latest` refers to the time of the creation.

use anyhow::{Result, bail, ensure};
use chronik_config::OffsetReset;

use crate::group::{self, Kind, To, share};
use crate::{Changes, Client, Owner};

const RESET_KEY: &str = "share.auto.offset.reset";

/// The parts of a work queue that do not exist yet.
pub struct Missing {
    /// Whether there is no such group.
    pub is_new: bool,
    /// The topics in which the group has no start offsets.
    pub topics: Vec<String>,
    /// Whether the group has members. If so, only their subscriptions can add topics to it.
    pub has_members: bool,
}

/// Whether a group's setting has a meaning only for a share group.
pub fn is_queue_key(key: &str) -> bool {
    ["share.", "chronik.share.", "errors.deadletterqueue."].iter().any(|prefix| key.starts_with(prefix))
}

/// Determines what must still be created for `group` to be a work queue on `topics`.
///
/// # Errors
/// The group has another type, or cannot be described.
pub fn missing(client: &mut Client, group: &str, topics: &[String]) -> Result<Missing> {
    let Some(found) = group::describe_if_exists(client, group)? else {
        return Ok(Missing { is_new: true, topics: topics.to_vec(), has_members: false });
    };
    if found.kind != Kind::Share {
        bail!("{group} is a {} group, not a share group", found.kind.name());
    }
    let mut topics = topics.to_vec();
    if !topics.is_empty() {
        let known = share::partitions_of(&share::starts(client, group, None)?);
        topics.retain(|topic| !known.contains_key(topic));
    }
    Ok(Missing { is_new: false, topics, has_members: !found.members.is_empty() })
}

/// Creates the share group if it does not exist, and sets its start offsets in `topics` according to its
/// `share.auto.offset.reset`. `changes` are the changes just made to its settings, which the broker may not know yet.
///
/// # Errors
/// A topic does not exist, the group has members, or the cluster refuses.
pub fn create(client: &mut Client, group: &str, topics: &[String], changes: &Changes) -> Result<()> {
    if topics.is_empty() {
        group::execute(client, group, Kind::Share, &[])?;
        let exists = group::describe_if_exists(client, group)?.is_some();
        ensure!(exists, "these brokers create share group {group} only with a topic: name one");
        return Ok(());
    }
    let reset = client.setting_after(Owner::Group(group.to_owned()), RESET_KEY, changes)?;
    let to = match reset.as_deref().and_then(OffsetReset::parse) {
        Some(OffsetReset::Earliest) => To { to_earliest: true, ..To::default() },
        Some(OffsetReset::ByDuration { ms }) => To { by_duration: Some(format!("{ms}ms")), ..To::default() },
        Some(OffsetReset::Latest) | None => To { to_latest: true, ..To::default() },
    };
    let moves = group::plan(client, group, Kind::Share, topics, &to)?;
    group::execute(client, group, Kind::Share, &moves)
}
