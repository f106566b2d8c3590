//! Lists the third-party work in a release, with its licences and their texts.
//!
//! The list covers the binary's transitive dependencies on the shipped target, without dev and build dependencies. The
//! texts come from each crate's licence files, including those of bundled C libraries. Identical texts appear once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::crates::{Crates, Package};
use crate::repo::Repo;

/// The start of the list. It covers the shipped components that are not Cargo dependencies of the binary.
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

Only in chronik-compat, unchanged from the building machine's distribution, which has their sources and notices:
GNU Bash, coreutils, findutils, grep, sed, tar and Wget: GPL-3.0-or-later
mawk, hostname, net-tools, procps and which: GPL-2.0-only or GPL-2.0-or-later
OpenBSD's netcat: BSD-3-Clause
Apache ZooKeeper's C client: Apache-2.0
The shared libraries that these load, such as GnuTLS, PCRE2 and ncurses: LGPL, GPL, BSD and MIT licences

Crates:
";
/// The crate with the images' root certificates.
const ROOTS: &str = "webpki-root-certs";
/// The name prefixes of files that hold a licence or a notice.
const NOTICES: [&str; 4] = ["LICENSE", "LICENCE", "NOTICE", "COPYRIGHT"];

/// Returns the list as plain text.
pub fn list(repo: &Repo, crates: &Crates) -> Result<String> {
    let mut list = PREFACE.to_owned();
    let mut users_by_text = BTreeMap::<String, BTreeSet<String>>::new();
    for package in crates.reached_from(&["chronik", ROOTS]).into_iter().filter(|one| one.source.is_some()) {
        let Package { name, version, manifest_path, .. } = package;
        writeln!(list, "{name} {version}: {}", package.licence()?)?;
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
