//! Checks that every package resolves third-party crates with the same features as the whole workspace.
//!
//! Otherwise `cargo test -p NAME` compiles a second variant of the third-party crate and of all its dependents.
//! `crates/base/workspace-hack` asks for the union of the features, and every package depends on it. `cargo-hakari`
//! generates `workspace-hack`. This rule detects a stale `workspace-hack` without running `cargo-hakari`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Finding;
use crate::repo::Repo;

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let everywhere = resolve(repo, &["--workspace"])?;
    let mut differing = BTreeMap::new();
    for name in repo.packages()?.keys().filter(|name| *name != "workspace-hack") {
        for (package, features) in resolve(repo, &["--package", name])?.difference(&everywhere) {
            differing.insert(package.clone(), format!("{name} builds {package} with only [{features}]"));
        }
    }
    let findings = differing.into_values().map(|problem| {
        Finding::new("crates/base/workspace-hack/Cargo.toml", 0, problem, "run `cargo hakari generate`")
    });
    Ok(findings.collect())
}

/// Returns each package that the tests of the selected packages need, with its features.
fn resolve(repo: &Repo, selection: &[&str]) -> Result<BTreeSet<(String, String)>> {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["tree", "--prefix", "none", "--format", "{p}|{f}"])
        .args(selection)
        .current_dir(repo.root())
        .output()
        .context("run cargo tree")?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let lines = text.lines().filter_map(|line| line.trim_end_matches(" (*)").split_once('|'));
    Ok(lines.map(|(package, features)| (package.to_owned(), features.to_owned())).collect())
}
