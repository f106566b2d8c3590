//! `chronik mirror pause`, `resume`, `forward` and `delete`.

use anyhow::Result;
use chronik_admin::mirror::{Mirror, MirrorState, Verb, names};
use chronik_admin::note;
use chronik_admin::text::named;
use serde_json::json;

use super::selection::Selection;
use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Delete {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    connect: Connect,
}

pub fn pause(selection: &Selection, printer: &mut Printer) -> Result<()> {
    let next = format!(
        "`chronik mirror resume {}` resumes copying; meanwhile the source's retention keeps deleting records",
        selection.name
    );
    apply(selection, Verb::Pause, &next, printer)
}

pub fn resume(selection: &Selection, printer: &mut Printer) -> Result<()> {
    let next = format!("`chronik mirror describe {}` shows the lag", selection.name);
    apply(selection, Verb::Resume, &next, printer)
}

pub fn forward(selection: &Selection, printer: &mut Printer) -> Result<()> {
    let next = format!(
        "Move the applications here, except those that use transactions. `chronik mirror describe {0}` lists the \
         producers that\nstill write to the source. Then run `chronik mirror cutover {0}`.",
        selection.name
    );
    apply(selection, Verb::Forward, &next, printer)
}

fn apply(selection: &Selection, verb: Verb, next: &str, printer: &mut Printer) -> Result<()> {
    let (mut client, mirror) = selection.open()?;
    let topics = mirror.apply(&mut client, verb, !selection.topics.is_empty())?;
    let forwarded = names(&mirror.topics_in(&MirrorState::forwards));
    if verb == Verb::Pause && !forwarded.is_empty() {
        note!(
            "warning: the producers of {} are refused here until `chronik mirror forward {}`, also after `resume`",
            named(&forwarded),
            mirror.name()
        );
    }
    let state = verb.state().to_string();
    printer.document(&json!({ "name": mirror.name(), "state": state, "topics": topics }))?;
    if topics.is_empty() {
        return printer.line(format!("nothing to change: {}", mirror.states()));
    }
    printer.line(format!("{state}: {}\n{next}", named(&topics)))
}

pub fn delete(Delete { name, connect }: &Delete, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    Mirror::named(&mut client, name, &[])?.delete(&mut client)?;
    printer.document(&json!({ "name": name, "deleted": true }))?;
    printer.line(format!("deleted mirror {name}; its topics stay"))
}
