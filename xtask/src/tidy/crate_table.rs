//! Checks the dependencies between crates against a table. A crate is only added where there is a boundary to enforce.
//!
//! A crate may depend only on the crates that its row lists, all of which come earlier in the table, and on
//! `workspace-hack` and `chronik-codegen`. Dev-dependencies may also include the library crates below the broker.

use anyhow::Result;

use super::Finding;
use crate::repo::{Package, Repo};

/// Each package, its directory, and the workspace packages that it may depend on.
const TABLE: &[(&str, &str, &[&str])] = &[
    ("chronik-codegen", "crates/codegen", &[]),
    ("chronik-types", "crates/types", &[]),
    ("chronik-schema", "crates/schema", &[]),
    ("chronik-registry", "crates/registry", &["chronik-schema"]),
    ("chronik-log", "crates/log", &["chronik-types"]),
    ("chronik-raft", "crates/raft", &["chronik-types"]),
    ("chronik-wire", "crates/wire", &["chronik-types"]),
    ("chronik-config", "crates/config", &["chronik-types"]),
    ("chronik-state", "crates/state", &["chronik-types", "chronik-config"]),
    ("chronik-security", "crates/security", &["chronik-types", "chronik-config", "chronik-state"]),
    ("chronik-telemetry", "crates/telemetry", &["chronik-types", "chronik-config"]),
    ("chronik-runtime", "crates/runtime", &["chronik-types", "chronik-log", "chronik-wire"]),
    (
        "chronik-replica",
        "crates/replica",
        &["chronik-types", "chronik-log", "chronik-config", "chronik-state", "chronik-runtime"],
    ),
    ("chronik-tier", "crates/tier", &["chronik-types", "chronik-log", "chronik-config", "chronik-runtime"]),
    (
        "chronik-coordinator",
        "crates/coordinator",
        &[
            "chronik-types",
            "chronik-log",
            "chronik-wire",
            "chronik-config",
            "chronik-state",
            "chronik-runtime",
            "chronik-replica",
        ],
    ),
    (
        "chronik-quorum",
        "crates/quorum",
        &[
            "chronik-types",
            "chronik-log",
            "chronik-raft",
            "chronik-wire",
            "chronik-config",
            "chronik-state",
            "chronik-runtime",
        ],
    ),
    ("chronik-broker", "crates/broker", ALL_BELOW_BROKER),
    ("chronik-sim", "crates/sim", ALL_BELOW_SHELL),
    (
        "chronik-client",
        "crates/client",
        &[
            "chronik-types",
            "chronik-schema",
            "chronik-registry",
            "chronik-log",
            "chronik-raft",
            "chronik-wire",
            "chronik-config",
            "chronik-state",
            "chronik-security",
            "chronik-tier",
            "chronik-coordinator",
        ],
    ),
    (
        "chronik-rest",
        "crates/rest",
        &[
            "chronik-types",
            "chronik-schema",
            "chronik-registry",
            "chronik-log",
            "chronik-config",
            "chronik-state",
            "chronik-security",
            "chronik-broker",
            "chronik-client",
        ],
    ),
    (
        "chronik-server",
        "crates/server",
        &[
            "chronik-types",
            "chronik-log",
            "chronik-wire",
            "chronik-config",
            "chronik-security",
            "chronik-runtime",
            "chronik-tier",
            "chronik-broker",
            "chronik-client",
            "chronik-rest",
        ],
    ),
    (
        "chronik-console",
        "crates/console",
        &[
            "chronik-types",
            "chronik-schema",
            "chronik-registry",
            "chronik-log",
            "chronik-config",
            "chronik-state",
            "chronik-security",
            "chronik-runtime",
            "chronik-broker",
            "chronik-client",
            "chronik-server",
        ],
    ),
    (
        "chronik",
        "crates/chronik",
        &[
            "chronik-types",
            "chronik-schema",
            "chronik-registry",
            "chronik-log",
            "chronik-raft",
            "chronik-wire",
            "chronik-config",
            "chronik-state",
            "chronik-security",
            "chronik-runtime",
            "chronik-tier",
            "chronik-broker",
            "chronik-client",
            "chronik-server",
            "chronik-console",
        ],
    ),
    ("workspace-hack", "crates/workspace-hack", &[]),
    ("chronik-fuzz", "fuzz", ALL_BELOW_BROKER),
    ("xtask", "xtask", &[]),
];
const ALL_BELOW_BROKER: &[&str] = &[
    "chronik-types",
    "chronik-schema",
    "chronik-registry",
    "chronik-log",
    "chronik-raft",
    "chronik-wire",
    "chronik-config",
    "chronik-state",
    "chronik-security",
    "chronik-telemetry",
    "chronik-runtime",
    "chronik-replica",
    "chronik-tier",
    "chronik-coordinator",
    "chronik-quorum",
];
const ALL_BELOW_SHELL: &[&str] = &[
    "chronik-types",
    "chronik-schema",
    "chronik-registry",
    "chronik-log",
    "chronik-raft",
    "chronik-wire",
    "chronik-config",
    "chronik-state",
    "chronik-security",
    "chronik-telemetry",
    "chronik-runtime",
    "chronik-replica",
    "chronik-tier",
    "chronik-coordinator",
    "chronik-quorum",
    "chronik-broker",
];

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let packages = repo.packages()?;
    let mut findings = Vec::new();
    for (name, folder, allowed) in TABLE {
        match packages.get(*name) {
            Some(package) => check_package(repo, package, folder, allowed, &mut findings),
            None => {
                findings.push(Finding::new(folder, 0, format!("package {name} is missing"), "restore it"));
            }
        }
    }
    findings.extend(check_map(repo)?);
    for (name, package) in &packages {
        if !TABLE.iter().any(|(known, ..)| known == name) {
            let place = repo.relative(&package.manifest_path).unwrap_or_default();
            let remedy = "add a crate only where a boundary must be enforced, and then to the table in xtask's tidy and ARCHITECTURE.md";
            findings.push(Finding::new(
                &place,
                0,
                format!("package {name} is not in the table of crates"),
                remedy,
            ));
        }
    }
    Ok(findings)
}

/// Checks that ARCHITECTURE.md lists each crate with the dependencies that it is allowed.
fn check_map(repo: &Repo) -> Result<Vec<Finding>> {
    const PAGE: &str = "ARCHITECTURE.md";
    if !repo.contains(PAGE) {
        return Ok(Vec::new());
    }
    let page = repo.read(PAGE)?;
    let lines = TABLE.iter().filter_map(|(_, folder, allowed)| {
        let name = folder.strip_prefix("crates/")?;
        let allowed: Vec<&str> =
            allowed.iter().map(|package| package.trim_start_matches("chronik-")).collect();
        let allowed = match allowed.as_slice() {
            [] => "nothing".to_owned(),
            all if ALL_BELOW_BROKER
                .iter()
                .all(|package| all.contains(&package.trim_start_matches("chronik-"))) =>
            {
                "all above".to_owned()
            }
            some => some.join(", "),
        };
        Some(format!("| `{name}` | {allowed} |"))
    });
    let absent = lines.filter(|line| !page.contains(line.as_str()));
    let finding = |line: String| {
        Finding::new(
            PAGE,
            0,
            "a crate's line on the map is missing or out of date",
            format!("begin it with: {line}"),
        )
    };
    Ok(absent.map(finding).collect())
}

fn check_package(
    repo: &Repo,
    package: &Package,
    folder: &str,
    allowed: &[&str],
    findings: &mut Vec<Finding>,
) {
    let manifest = repo.relative(&package.manifest_path).unwrap_or_default();
    if manifest != format!("{folder}/Cargo.toml") {
        findings.push(Finding::new(
            &manifest,
            0,
            "package is not in its folder",
            format!("move it to {folder}"),
        ));
    }
    for dependency in package.dependencies.iter().filter(|dependency| dependency.path.is_some()) {
        let normal = dependency.kind.is_none();
        let known = allowed.contains(&dependency.name.as_str())
            || ["workspace-hack", "chronik-codegen"].contains(&dependency.name.as_str());
        // Tests may also use any library crate below the broker, except the tests of `chronik-types`.
        let neighbour = !normal
            && ALL_BELOW_BROKER.contains(&dependency.name.as_str())
            && package.name != "chronik-types";
        if !known && !neighbour {
            let problem = format!("{} must not know {}", package.name, dependency.name);
            findings.push(Finding::new(
                &manifest,
                0,
                problem,
                "pass what you need as an argument or a trait from below",
            ));
        }
    }
}
