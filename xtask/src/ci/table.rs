//! The table at the end of CI, which shows each step's cost next to its budget.
//!
//! Budgets are for CPU time and binary size, which depend little on other load on the machine. A slower processor
//! exceeds all time budgets alike, so a budget never fails a run. Each table is also appended to `ci-times.tsv` in the
//! target directory.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};

use crate::step::Cost;

/// Each step's budget in CPU seconds, for a run after a change in the lowest-level crate. The reference machine is
/// described in docs/design/build.md.
const BUDGETS: [(&str, u64); 13] = [
    ("test", 550),
    ("tidy", 30),
    ("format", 10),
    ("lint", 10),
    ("deny", 10),
    ("ship", 60),
    ("helm", 40),
    ("clients", 600),
    ("clippy", 380),
    ("optimized-tests", 470),
    ("elections", 40),
    ("seeds", 330),
    ("build", 10),
];
/// The budget for the size of the development binary, in MB. The size is the same on all machines of one platform.
const BINARY_MB: u64 = 230;

struct Row {
    name: &'static str,
    wall: Option<Duration>,
    used: u64,
    budget: u64,
    unit: &'static str,
}

/// Prints the table and appends it to `ci-times.tsv`. `wall` is the duration of the whole run, in which steps overlap.
pub fn report(target_dir: &Path, costs: &[(&'static str, Cost)], wall: Duration) -> Result<()> {
    let mut rows = step_rows(costs);
    let used = rows.iter().map(|row| row.used).sum();
    let budget = rows.iter().map(|row| row.budget).sum();
    rows.push(Row { name: "all", wall: Some(wall), used, budget, unit: "CPU s" });
    if let Ok(binary) = fs::metadata(target_dir.join("debug/chronik")) {
        let used = binary.len() / 1_000_000;
        rows.push(Row { name: "binary", wall: None, used, budget: BINARY_MB, unit: "MB" });
    }

    let path = target_dir.join("ci-times.tsv");
    let file = OpenOptions::new().create(true).append(true).open(&path);
    let mut file = file.with_context(|| format!("open {}", path.display()))?;
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    eprintln!("\n{:<15} {:>7} {:>6} {:>6}", "step", "seconds", "used", "budget");
    for Row { name, wall, used, budget, unit } in &rows {
        let wall = wall.map_or_default(|wall| wall.as_secs().to_string());
        eprintln!("{name:<15} {wall:>7} {used:>6} {budget:>6} {unit}");
        writeln!(file, "{now}\t{name}\t{wall}\t{used}\t{unit}")?;
    }
    eprintln!("\n{}", verdict(&rows));
    Ok(())
}

/// Returns a row for each step that has run. The costs of steps with the same name are summed into one row.
fn step_rows(costs: &[(&'static str, Cost)]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (name, budget) in BUDGETS {
        let runs = || costs.iter().filter(move |(step, _)| *step == name).map(|(_, cost)| cost);
        if runs().next().is_some() {
            let used = runs().map(|cost| cost.cpu).sum::<Duration>().as_secs();
            rows.push(Row {
                name,
                wall: Some(runs().map(|cost| cost.wall).sum()),
                used,
                budget,
                unit: "CPU s",
            });
        }
    }
    rows
}

fn verdict(rows: &[Row]) -> String {
    let over: Vec<&str> = rows.iter().filter(|row| row.used > row.budget).map(|row| row.name).collect();
    if over.is_empty() {
        return "Nothing is over its budget.".to_owned();
    }
    format!(
        "Over budget: {}. A first run or a slow machine explains that; otherwise find the cause.",
        over.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_has_a_budget() {
        let mut names: Vec<&str> = super::super::ci_steps().iter().map(|step| step.name).collect();
        names.dedup();
        names.push("build");
        assert_eq!(names, BUDGETS.map(|(name, _)| name));
    }

    #[test]
    fn steps_of_one_name_share_their_budget() {
        let (name, budget) = BUDGETS[0];
        let cost = (name, Cost { wall: Duration::ZERO, cpu: Duration::from_secs(budget) });
        assert!(verdict(&step_rows(&[cost])).starts_with("Nothing"));
        assert!(verdict(&step_rows(&[cost, cost])).starts_with("Over budget: test."));
    }
}
