//! Reports undeletes that are not finished. Such a topic is read-only and has no retention until one is.

use chronik_calls::ListDeletedTopics;

use super::Finding;
use crate::Client;

pub(super) fn check(client: &mut Client) -> Vec<Finding> {
    let kept = client.ask_if_served(None, "the deleted topics", &ListDeletedTopics { topic: None });
    let unfinished = kept.ok().flatten().into_iter().flatten().filter_map(|one| {
        let name = one.returning_as?;
        Some(Finding::warning(
            "undelete",
            format!(
                "the undelete of {name} is unfinished, so the topic is read-only and its retention is off"
            ),
            format!("finish it with `chronik topic undelete {} --id {}`", one.name, one.topic_id),
        ))
    });
    unfinished.collect()
}
