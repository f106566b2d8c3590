//! Rules about the code, which CI checks: each finding says where, what, and what to do instead.
//!
//! A rule is one file with one `check` that takes the checkout and returns its findings. Rules read files
//! and cargo's dependency graph only, so `tidy` takes a few seconds.

mod comments;
mod crate_table;
mod deleters;
mod docs;
mod features;
mod generated;
mod layers;
mod mechanisms;
mod modules;
mod root_entries;
mod sizes;
mod source;
mod statements;
mod systems;
mod unsafe_code;

use std::fmt;

use anyhow::{Result, bail};

use crate::repo::Repo;

pub use docs::resolve;

/// One violation of a rule.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// Relative to the root; may be a folder or a package.
    pub place: String,
    /// Counted from 1; 0 when the finding is about the whole file.
    pub line: usize,
    pub problem: String,
    /// What to do instead.
    pub remedy: String,
}

impl Finding {
    fn new(place: &str, line: usize, problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { place: place.into(), line, problem: problem.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place, line, problem, remedy } = self;
        match line {
            0 => write!(f, "{place}: {problem}: {remedy}"),
            _ => write!(f, "{place}:{line}: {problem}: {remedy}"),
        }
    }
}

type Rule = (&'static str, fn(&Repo) -> Result<Vec<Finding>>);

const RULES: &[Rule] = &[
    ("crate table", crate_table::check),
    ("root entries", root_entries::check),
    ("sizes", sizes::check),
    ("modules", modules::check),
    ("layers", layers::check),
    ("comments", comments::check),
    ("statements", statements::check),
    ("mechanisms", mechanisms::check),
    ("deleters", deleters::check),
    ("systems", systems::check),
    ("unsafe", unsafe_code::check),
    ("docs", docs::check),
    ("generated", generated::check),
    ("features", features::check),
];

/// Every finding of every rule, sorted by place.
fn findings() -> Result<Vec<Finding>> {
    let repo = Repo::open()?;
    let mut all = Vec::new();
    for (_, check) in RULES {
        all.extend(check(&repo)?);
    }
    all.sort();
    Ok(all)
}

/// Prints the findings and fails when there is one.
pub fn run() -> Result<()> {
    let findings = findings()?;
    for finding in &findings {
        eprintln!("{finding}");
    }
    if findings.is_empty() {
        eprintln!("tidy: {} rules hold", RULES.len());
        return Ok(());
    }
    bail!("tidy: {} findings", findings.len());
}
