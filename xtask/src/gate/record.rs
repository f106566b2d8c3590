//! The record of the gate: one line for each finished unit, so that a later run resumes where this one stopped.
//!
//! Lines are only appended, each in one write, and a unit's last line counts. So a killed run loses only the units
//! that were running, and two runs of different steps can share the file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Outcome {
    /// The unit's command line, without its environment.
    pub unit: String,
    pub passed: bool,
    /// What was tested: the commit, plus any uncommitted changes and environment variables.
    pub commit: String,
    pub seconds: u64,
    /// When it ended, in UTC.
    pub ended: String,
}

fn open(folder: &Path) -> Result<File> {
    let path = folder.join("record.jsonl");
    let file = File::options().create(true).read(true).append(true).open(&path);
    file.with_context(|| format!("open {}", path.display()))
}

/// Returns the last outcome of each unit. A line that was cut short is skipped.
pub fn read(folder: &Path) -> Result<BTreeMap<String, Outcome>> {
    let mut text = String::new();
    open(folder)?.read_to_string(&mut text)?;
    let outcomes = text.lines().filter_map(|line| serde_json::from_str::<Outcome>(line).ok());
    Ok(outcomes.map(|outcome| (outcome.unit.clone(), outcome)).collect())
}

pub fn append(folder: &Path, outcome: &Outcome) -> Result<()> {
    // Write the line break first, so that it terminates an earlier line that was cut short.
    let line = format!("\n{}", serde_json::to_string(outcome)?);
    Ok(open(folder)?.write_all(line.as_bytes())?)
}

/// Returns the cells of a step's row in the table, given its number of units and the outcomes of its finished units.
pub fn summary(units: usize, outcomes: &[&Outcome]) -> String {
    let passed = outcomes.iter().filter(|outcome| outcome.passed).count();
    let failed = outcomes.len() - passed;
    let minutes = outcomes.iter().map(|outcome| outcome.seconds).sum::<u64>() as f64 / 60.0;
    let ended = outcomes.iter().map(|outcome| &*outcome.ended).max().unwrap_or_default();
    format!("{units:>5} {passed:>6} {failed:>6} {minutes:>7.1}  {ended}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_outcome_counts_also_after_a_torn_line() {
        let folder = tempfile::tempdir().unwrap();
        let lines =
            [("a", false, "1"), ("b", true, "1"), ("c", true, "1"), ("a", true, "2"), ("c", false, "2")];
        for (unit, passed, commit) in lines {
            let ended = format!("2027-01-0{commit}T10:00");
            let outcome = Outcome { unit: unit.into(), passed, commit: commit.into(), seconds: 30, ended };
            append(folder.path(), &outcome).unwrap();
            open(folder.path()).unwrap().write_all(b"\n{\"unit\":\"d\",\"passed\":true").unwrap();
        }
        let outcomes = read(folder.path()).unwrap();
        let row = summary(4, &outcomes.values().collect::<Vec<_>>());
        assert_eq!(row, "    4      2      1     1.5  2027-01-02T10:00");
    }
}
