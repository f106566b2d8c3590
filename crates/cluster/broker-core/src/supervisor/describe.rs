//! Handles the DescribeTasks call, which lists a broker's background tasks and their problems.

use std::cmp::Reverse;
use std::sync::Arc;

use chronik_calls::{DescribeTasks, task};
use chronik_types::acl::ResourceType;

use super::{Supervisor, TaskStatus};
use crate::calls::{Caller, Handlers};

impl Supervisor {
    /// Adds the handler of DescribeTasks.
    pub fn calls(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.add(self, |supervisor, caller: Arc<dyn Caller>, _: DescribeTasks| async move {
            let statuses = supervisor.statuses();
            let groups = statuses.chunk_by(|a, b| (a.id.kind, &a.id.subject) == (b.id.kind, &b.id.subject));
            let visible = groups.filter(|same| {
                let id = &same[0].id;
                match id.kind.subject {
                    "topic" => caller.lists(ResourceType::Topic, None, &id.subject),
                    "group" => caller.lists(ResourceType::Group, None, &id.subject),
                    "transactional_id" => caller.lists(ResourceType::TransactionalId, None, &id.subject),
                    _ => true,
                }
            });
            Ok(visible.map(summarize).collect())
        });
    }
}

/// Joins the tasks of one kind and subject, so that the answer does not grow with the partitions.
fn summarize(same: &[TaskStatus]) -> task::Status {
    let mut problems: Vec<_> = same.iter().flat_map(|status| &status.problems).collect();
    problems.sort_by_key(|reported| (reported.area, Reverse(reported.age)));
    problems.dedup_by_key(|reported| reported.area);
    let problems = problems.into_iter().map(|reported| task::Problem {
        area: reported.area.to_owned(),
        reason: reported.problem.reason.clone(),
        remedy: reported.problem.remedy.clone(),
        age_ms: reported.age.as_millis() as u64,
    });
    task::Status {
        kind: same[0].id.kind.name.to_owned(),
        subject: same[0].id.subject.to_string(),
        count: same.len() as u64,
        restarts: same.iter().map(|status| status.restarts).sum(),
        problems: problems.collect(),
    }
}
