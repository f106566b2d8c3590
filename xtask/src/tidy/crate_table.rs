//! Checks the dependencies between crates against the map in docs/design/crates.md.
//!
//! A crate may depend only on the crates that its row lists, all of which come earlier in the map, and on
//! `workspace-hack` and `chronik-codegen`. Tests may also use `fakes`, and any crate of an earlier row.

use anyhow::Result;

use super::Finding;
use crate::repo::{Package, Repo};

const PAGE: &str = "docs/design/crates.md";
/// The crates that every crate may depend on.
const EVERYWHERE: [&str; 2] = ["workspace-hack", "codegen"];

/// A row of the map: a folder of `crates/`, and the crates that it may import.
struct Row<'a> {
    /// Such as `storage/log`.
    folder: &'a str,
    name: &'a str,
    allowed: Vec<&'a str>,
}

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let page = repo.read(PAGE)?;
    let rows = rows(&page);
    let mut findings = Vec::new();
    for (at, row) in rows.iter().enumerate() {
        if !repo.contains(&format!("crates/{}/Cargo.toml", row.folder)) {
            findings.push(Finding::new(PAGE, 0, format!("there is no crate {}", row.name), "remove its row"));
        }
        for later in row.allowed.iter().filter(|name| rows[..at].iter().all(|above| above.name != **name)) {
            let problem = format!("{} may import {later}, which is in no row above it", row.name);
            findings.push(Finding::new(PAGE, 0, problem, "order the rows from the lowest crate up"));
        }
    }
    for package in repo.packages()?.values() {
        let manifest = repo.relative(&package.manifest_path).unwrap_or_default();
        let name = short(&package.name);
        let problems = match rows.iter().position(|row| row.name == name) {
            _ if !manifest.starts_with("crates/") => continue,
            Some(at) => forbidden(package, &rows[at], &rows[..at]),
            None => vec![format!("{name} has no row in the map")],
        };
        let remedy =
            "pass what it needs as an argument or a trait from below, or change docs/design/crates.md";
        findings.extend(problems.into_iter().map(|problem| Finding::new(&manifest, 0, problem, remedy)));
    }
    Ok(findings)
}

fn rows(page: &str) -> Vec<Row<'_>> {
    let mut rows: Vec<Row<'_>> = Vec::new();
    for line in page.lines() {
        let Some((folder, rest)) = line.strip_prefix("| `").and_then(|line| line.split_once("` | ")) else {
            continue;
        };
        let allowed = match rest.split(" |").next().unwrap_or_default() {
            "nothing" => Vec::new(),
            some => some.split(", ").flat_map(|entry| expand(entry, &rows)).collect(),
        };
        let name = folder.rsplit('/').next().unwrap_or(folder);
        rows.push(Row { folder, name, allowed });
    }
    rows
}

/// Expands an entry of a row into crate names. A folder, such as `storage/`, means all its crates in earlier rows.
fn expand<'a>(entry: &'a str, above: &[Row<'a>]) -> Vec<&'a str> {
    if entry.ends_with('/') {
        above.iter().filter(|row| row.folder.starts_with(entry)).map(|row| row.name).collect()
    } else {
        vec![entry]
    }
}

/// Describes each dependency of `package` that its row does not allow.
fn forbidden(package: &Package, row: &Row<'_>, above: &[Row<'_>]) -> Vec<String> {
    let ours = package.dependencies.iter().filter(|dependency| dependency.path.is_some());
    let forbidden = ours.filter(|dependency| {
        let name = short(&dependency.name);
        let is_for_tests =
            dependency.kind.is_some() && (name == "fakes" || above.iter().any(|row| row.name == name));
        !(row.allowed.contains(&name) || EVERYWHERE.contains(&name) || is_for_tests)
    });
    forbidden.map(|dependency| format!("{} must not import {}", package.name, dependency.name)).collect()
}

fn short(package: &str) -> &str {
    package.trim_start_matches("chronik-")
}
