//! `chronik mirror verify`: says whether the source can be switched off.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::mirror::{MirrorState, Significance, Verify};
use chronik_admin::text::{counted, joined, time};
use chronik_admin::view::mirrors as view;
use chronik_admin::{note, platform};
use chronik_config::{Exclusion, StateKind};
use serde_json::{Map, json};

use super::selection::Selection;
use crate::Printer;

/// The time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// What `verify` and `cutover` share.
#[derive(clap::Args)]
pub struct Options {
    /// Accept that this differs, stays behind or is not checked, such as 'logs-*', group:test or
    /// 'topic-setting:*/min.insync.replicas'; may be repeated. It does not change which topics move
    #[arg(long, value_name = "[KIND:]PATTERN")]
    exclude: Vec<Exclusion>,
    /// How long the mirror gets to copy what is missing
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = time::duration)]
    wait: Duration,
}

impl Options {
    pub fn of(&self, selection: &Selection) -> Verify {
        Verify { topics: selection.topics.clone(), exclusions: self.exclude.clone(), wait: self.wait }
    }
}

#[derive(clap::Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("2m")))]
#[command(mut_arg("topics", |topics| topics.help(
    "Compare only this topic or pattern, with its groups and ACLs; may be repeated [default: all that the source has]"
)))]
pub struct Arguments {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    options: Options,
    /// Also read both clusters, and compare their committed records and the last value of each key
    #[arg(long)]
    batches: bool,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let (mut client, mut mirror) = arguments.selection.open()?;
    let mut verified = mirror.verify(&mut client, &arguments.options.of(&arguments.selection))?;
    let mut done = 0;
    if arguments.batches {
        let total: u64 = verified.ranges().iter().map(|one| one.to.0.abs_diff(one.from.0)).sum();
        let mut shown = platform::elapsed();
        mirror.compare_records(&mut client, &mut verified, &mut |offsets| {
            done += offsets;
            if done == total || platform::elapsed() >= shown + PROGRESS_INTERVAL {
                note!("compared the batches of {done} of {total} offsets");
                shown = platform::elapsed();
            }
        });
    }
    let name = mirror.name();
    let differences = verified.differences();
    let differences = view::differences(&differences);
    let obstacles = verified.obstacles();
    let is_whole = arguments.selection.topics.is_empty();
    let is_copying = !mirror.topics_in(&MirrorState::is_read_only).is_empty();
    let counts = || verified.kinds.iter().map(|(kind, found)| (kind.to_string(), found.compared));
    printer.document(&json!({
        "name": name,
        "isComplete": obstacles.is_empty(),
        "maySwitchOff": obstacles.is_empty() && is_whole && !is_copying && arguments.batches,
        "compared": counts().map(|(kind, count)| (kind, count.into())).collect::<Map<_, _>>(),
        "comparedOffsets": done,
        "differences": differences.objects(),
    }))?;
    printer.line(format!(
        "compared: {}\n",
        joined(counts().map(|(kind, count)| format!("{kind} {count}")), ", ")
    ))?;
    if differences.len > 0 {
        printer.rows(&differences)?;
        printer.line("")?;
    }
    printer.flush()?;
    if let Some(first) = obstacles.first() {
        bail!(
            "keep the source, because of {}. Fix each that blocks, or exclude it, as in --exclude '{}'",
            counted(obstacles.len(), "difference"),
            first.item()
        );
    }
    let excluded =
        verified.differences().iter().filter(|one| one.significance == Significance::Excluded).count();
    let skipped = StateKind::ALL.into_iter().filter(|(kind, _)| !verified.kinds.contains_key(kind));
    let mut unchecked: Vec<&str> = skipped.map(|(_, word)| word).collect();
    if !arguments.batches {
        unchecked.extend([
            "the records' contents",
            "which transactions are committed",
            "the last value of each key",
        ]);
    }
    if verified.kinds.get(&StateKind::Table).is_some_and(|tables| tables.compared > 0) {
        unchecked.push("the columns and values of tables");
    }
    if excluded > 0 {
        printer.line(format!("Excluded: {}.", counted(excluded, "difference")))?;
    }
    if !unchecked.is_empty() {
        printer.line(format!("Not checked: {}.", unchecked.join(", ")))?;
    }
    printer.line(if is_copying {
        format!("The copy is complete so far. Keep the source until after `chronik mirror cutover {name}`.")
    } else if !arguments.batches {
        format!(
            "The rest is complete. Keep the source until `chronik mirror verify {name} --batches` agrees."
        )
    } else if is_whole {
        "The source can be switched off.".to_owned()
    } else {
        "These topics are complete.".to_owned()
    })
}
