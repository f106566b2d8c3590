//! `/connector/change`: pauses, resumes or restarts a connector, or restarts one of its tasks.

use anyhow::{Result, bail, ensure};
use chronik_admin::schemas::escape;
use maud::{Markup, html};

use super::worker::Worker;
use crate::visit::{Answer, Visit, link};

/// Renders a button that applies `verb` to the connector `name`, or to one of its tasks.
pub(super) fn button(visit: &Visit, name: &str, task: Option<u32>, verb: &str, label: &str) -> Markup {
    html! { form.action method="post" action=(link("/connector/change", &[("name", name), ("verb", verb)])) {
        input type="hidden" name="token" value=(visit.token());
        @if let Some(task) = task { input type="hidden" name="task" value=(task); }
        button { (label) }
    } }
}

/// Sends the change to the Connect worker, which applies it asynchronously.
pub(crate) fn change(visit: &Visit) -> Result<Answer> {
    let name = visit.raw_field("name");
    // Even when escaped, these names would address a different resource if used as a path segment.
    ensure!(!["", ".", ".."].contains(&name), "A connector named {name:?} cannot be addressed in a URL.");
    let verb = visit.field("verb");
    let task = visit.number::<u32>("task")?;
    let (method, action) = match (verb, task) {
        ("pause" | "resume", None) => ("PUT", verb.to_owned()),
        ("restart", None) => ("POST", "restart?includeTasks=true".to_owned()),
        ("restart-failed", None) => ("POST", "restart?includeTasks=true&onlyFailed=true".to_owned()),
        ("restart", Some(task)) => ("POST", format!("tasks/{task}/restart")),
        _ => bail!("There is no such change."),
    };
    let task = task.map(|task| format!("task {task} of ")).unwrap_or_default();
    let worker = Worker::open(visit, Some(&format!("{verb} {task}connector {name}")))?;
    worker.send(method, &format!("/connectors/{}/{action}", escape(name)))?;
    Ok(Answer::Redirect(link("/connector", &[("name", name), ("asked", "1")])))
}
