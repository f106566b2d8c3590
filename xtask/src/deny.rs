//! Checks the binary's dependencies against `deny.toml`: licences, sources and, if the advisory database is reachable,
//! known vulnerabilities.
//!
//! `cargo-deny` is taken from the `PATH`, or installed by micromamba into a separate cache. If neither works, nothing
//! is checked, and the output says so.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Result;

use crate::repo::Repo;
use crate::step::Step;

/// The conda-forge package that micromamba installs.
const PACKAGE: &str = "cargo-deny=0.19";

pub fn run() -> Result<()> {
    let repo = Repo::open()?;
    let program = match program() {
        Ok(program) => program,
        Err(why) => {
            eprintln!("== SKIPPED: licences, sources and known vulnerabilities are not checked, as {why}");
            return Ok(());
        }
    };
    let check = |what: &[&str]| {
        let step = Step::new("deny", "").program(&program).argument("check");
        what.iter().fold(step, |step, word| step.argument(word)).run(repo.root())
    };
    check(&["licenses", "bans", "sources"])?;
    let fetched = Command::new(&program).args(["fetch", "db"]).current_dir(repo.root()).output()?;
    if !fetched.status.success() {
        let why = String::from_utf8_lossy(&fetched.stderr);
        eprintln!(
            "== SKIPPED: known vulnerabilities are not checked, as the advisory database cannot be fetched: {}",
            why.trim()
        );
        return Ok(());
    }
    check(&["advisories"])?;
    Ok(())
}

/// Returns the path of `cargo-deny`, installing it if necessary.
fn program() -> Result<PathBuf, String> {
    let on_path = PathBuf::from("cargo-deny");
    if runs(&on_path) {
        return Ok(on_path);
    }
    let folder = crate::tools::cache().map_err(|error| error.to_string())?.join(PACKAGE);
    let cached = folder.join("bin/cargo-deny");
    if runs(&cached) {
        return Ok(cached);
    }
    eprintln!("installing {PACKAGE} into {}", folder.display());
    let mut install = Command::new("micromamba");
    install.args(["create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge", PACKAGE]);
    let came = install.arg("--prefix").arg(&folder).stdout(Stdio::null()).status();
    match came {
        Ok(status) if status.success() && runs(&cached) => Ok(cached),
        Ok(_) => Err(format!("micromamba could not install {PACKAGE}")),
        Err(_) => Err("there is neither cargo-deny (`cargo install cargo-deny`) nor micromamba".to_owned()),
    }
}

fn runs(program: &Path) -> bool {
    let version = Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}
