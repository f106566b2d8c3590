//! Lists what others wrote of all that is shipped, with its licences and their texts.
//!
//! The crates are those that the binary's package reaches through ordinary dependencies, on the shipped target. The
//! texts are the files that come with each crate, also for the C libraries inside it. Equal texts appear once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::image::build;
use crate::repo::Repo;

/// What is shipped without being a dependency of the binary's package.
const PREFACE: &str = "\
Chronik is licensed under the Apache License 2.0. It contains the work of others, under the licences below.
The source of each crate is on crates.io.

In the binary:
Rust's standard library: MIT OR Apache-2.0
LLVM's libunwind, on Linux: Apache-2.0 WITH LLVM-exception
Zig's compiler runtime, on Linux: MIT
htmx, in the console: 0BSD
uPlot, in the console: MIT

In the images:
The GNU C Library, unchanged from the building machine's distribution: LGPL-2.1-or-later
Mozilla's root certificates, from the crate webpki-root-certs: CDLA-Permissive-2.0
BusyBox, only in chronik-test, unchanged from the package busybox-static: GPL-2.0-only

Crates:
";
/// The crate with the images' root certificates.
const ROOTS: &str = "webpki-root-certs";
/// How the names of files with a licence or a notice begin.
const NOTICES: [&str; 4] = ["LICENSE", "LICENCE", "NOTICE", "COPYRIGHT"];

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    resolve: Resolve,
}

#[derive(Deserialize)]
struct Package {
    id: String,
    name: String,
    version: String,
    license: Option<String>,
    /// `None` for the workspace's own packages.
    source: Option<String>,
    manifest_path: PathBuf,
}

#[derive(Deserialize)]
struct Resolve {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    id: String,
    deps: Vec<Edge>,
}

#[derive(Deserialize)]
struct Edge {
    pkg: String,
    dep_kinds: Vec<EdgeKind>,
}

#[derive(Deserialize)]
struct EdgeKind {
    /// `None` for an ordinary dependency, else `dev` or `build`.
    kind: Option<String>,
}

/// Returns the list as plain text.
pub fn list(repo: &Repo) -> Result<String> {
    let metadata: Metadata =
        repo.metadata(&["--locked", "--features=chronik/ring", "--filter-platform", &build::target()])?;
    let mut list = PREFACE.to_owned();
    let mut users_by_text = BTreeMap::<String, BTreeSet<String>>::new();
    for Package { name, version, license, manifest_path, .. } in shipped(&metadata) {
        let license = license.as_ref().with_context(|| format!("{name} names no licence: replace it"))?;
        writeln!(list, "{name} {version}: {license}")?;
        for text in notices(manifest_path.parent().context("a manifest lies in a folder")?)? {
            users_by_text.entry(text).or_default().insert(name.clone());
        }
    }
    for file in repo.files_ending(".LICENSE") {
        let name = file.trim_end_matches(".LICENSE").rsplit('/').next().unwrap_or(file);
        users_by_text.entry(repo.read(file)?).or_default().insert(name.to_owned());
    }
    for (text, users) in users_by_text {
        write!(list, "\n======== {}\n\n{}\n", Vec::from_iter(users).join(", "), text.trim_end())?;
    }
    Ok(list)
}

/// Returns the third-party crates that are shipped, in cargo's order, which is by name.
fn shipped(metadata: &Metadata) -> impl Iterator<Item = &Package> {
    let edges: BTreeMap<_, _> = metadata.resolve.nodes.iter().map(|node| (&node.id, &node.deps)).collect();
    let roots = metadata.packages.iter().filter(|package| ["chronik", ROOTS].contains(&&*package.name));
    let mut open: Vec<_> = roots.map(|package| &package.id).collect();
    let mut reached = BTreeSet::new();
    while let Some(id) = open.pop() {
        if reached.insert(id) {
            let ordinary =
                edges[id].iter().filter(|edge| edge.dep_kinds.iter().any(|one| one.kind.is_none()));
            open.extend(ordinary.map(|edge| &edge.pkg));
        }
    }
    metadata.packages.iter().filter(move |package| package.source.is_some() && reached.contains(&package.id))
}

/// Returns the texts of the licences and notices in `folder` and below.
fn notices(folder: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if entry.file_type()?.is_dir() {
            texts.extend(notices(&entry.path())?);
        } else if NOTICES.iter().any(|start| name.starts_with(start)) {
            texts.push(String::from_utf8_lossy(&fs::read(entry.path())?).into_owned());
        }
    }
    Ok(texts)
}
