//! The random operator, with all features at once. `chronik_sim_operator` has the steps and the model. This module
//! provides the simulated cluster that they run on.

mod backup;
mod platform;
mod site;

use anyhow::Result;
use chronik_sim_operator::{Focus, Length, Report, Script};

use self::site::SimSite;
use crate::cluster::Tally;
use crate::journal;
use crate::world::World;

/// Runs the random script that is generated from the seed.
///
/// # Errors
/// Never fails. A violation is returned in the `Ok` value.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Ok(run_drawn(world, tally, Focus::All))
}

/// Runs a cheaper script that exercises only pauses, ordering by key and schedules.
///
/// # Errors
/// Never fails. A violation is returned in the `Ok` value.
pub fn run_queues(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Ok(run_drawn(world, tally, Focus::Queues))
}

/// Runs a cheaper script that exercises only the table of one topic.
///
/// # Errors
/// Never fails. A violation is returned in the `Ok` value.
pub fn run_tables(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Ok(run_drawn(world, tally, Focus::Tables))
}

/// Runs a script that exercises only searches by key.
///
/// # Errors
/// Never fails. A violation is returned in the `Ok` value.
pub fn run_search(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Ok(run_drawn(world, tally, Focus::Search))
}

/// Returns the focus of the named scenario, or `None` if it is not an operator scenario.
pub fn focus_of(name: &str) -> Option<Focus> {
    match name {
        "operator" => Some(Focus::All),
        "queues" => Some(Focus::Queues),
        "tables" => Some(Focus::Tables),
        "key-search" => Some(Focus::Search),
        _ => None,
    }
}

/// Runs a script: a step on each line, and comments that begin with `#`. The seed decides the timing.
pub fn replay(text: &str, seed: u64, echo: bool) -> Report {
    journal::begin(echo);
    run_script(&World::new(seed), text)
}

/// Like [`replay`], as a part of a scenario.
pub(crate) fn run_script(world: &World, text: &str) -> Report {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    run_in(world, Script::Given(lines.map(String::from).collect()))
}

/// Shrinks a failing seed's script, and returns the report of the shortest script found that fails in the same way.
pub fn shrink(seed: u64, focus: Focus) -> Report {
    journal::begin(false);
    let failed = run_in(&World::new(seed), drawn(seed, focus));
    chronik_sim_operator::shrink(failed, |lines| replay(&lines.join("\n"), seed, false))
}

fn run_drawn(world: &World, tally: &mut Tally, focus: Focus) -> Vec<String> {
    let report = run_in(world, drawn(world.seed(), focus));
    tally.operator = report.coverage;
    report.violation.into_iter().collect()
}

fn drawn(seed: u64, focus: Focus) -> Script {
    // A disaster can happen only between two rounds. To save time, a focused run has a second round in only a quarter
    // of the seeds.
    let rounds = if focus != Focus::All && seed % 4 != 3 { 1 } else { 2 };
    Script::Drawn { seed, length: Length::Rounds(rounds), focus }
}

fn run_in(world: &World, script: Script) -> Report {
    chronik_sim_operator::run(script, |layout| Ok(Box::new(SimSite::new(world, layout, None)?)))
}
