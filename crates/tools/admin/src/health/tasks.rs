//! Reports the brokers' background tasks that keep failing or have panicked.

use chronik_calls::DescribeTasks;
use chronik_calls::task::{PANIC, SUSPENDED, Status};
use chronik_types::NodeId;

use super::Finding;
use crate::Client;

const ABOUT: &str = "tasks";
/// A problem that is younger than this is only a warning.
const LASTING_MS: u64 = 60_000;
/// The kinds of task for which this check reports only panics. Their services have their own health checks, which can
/// also say what work a problem delays.
const JUDGED_BY_SERVICE: [&str; 4] = ["mirror", "schedule", "table", "tier-store"];

pub(super) fn check(client: &mut Client, brokers: &[NodeId]) -> Vec<Finding> {
    let of_broker =
        |broker: &NodeId| match client.ask_if_served(Some(*broker), "the tasks", &DescribeTasks {}) {
            Ok(tasks) => tasks.iter().flatten().flat_map(|task| judge(*broker, task)).collect(),
            Err(error) => {
                let text = format!("broker {broker} does not report its tasks");
                vec![Finding::warning(ABOUT, text, "see its log").because(error.to_string())]
            }
        };
    brokers.iter().flat_map(of_broker).collect()
}

fn judge(broker: NodeId, task: &Status) -> impl Iterator<Item = Finding> {
    let name = format!("{} {}", task.kind, task.subject);
    let problems = task.problems.iter();
    problems.filter(|problem| problem.area == PANIC || !JUDGED_BY_SERVICE.contains(&&*task.kind)).map(
        move |problem| {
            let text = match &*problem.area {
                SUSPENDED => format!("the {} of broker {broker} has suspended {}", task.kind, task.subject),
                _ => format!("the task {} on broker {broker} has a problem", name.trim_end()),
            };
            let finding = if [PANIC, SUSPENDED].contains(&&*problem.area) || problem.age_ms >= LASTING_MS {
                Finding::wrong(ABOUT, text, &problem.remedy)
            } else {
                Finding::warning(ABOUT, text, &problem.remedy)
            };
            finding.because(&problem.reason)
        },
    )
}
