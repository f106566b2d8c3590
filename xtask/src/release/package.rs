//! `cargo xtask package`: builds only the test libraries that bundle the binary (jar, npm package, wheel). It does not
//! need the other tools that a full release requires.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use flate2::Compression;

use super::{Folder, Parts, crates, jar, licences, npm, version, wheel};
use crate::image::build;
use crate::repo::Repo;

#[derive(clap::Args)]
pub struct Options {
    /// The packages to write
    #[arg(required = true)]
    kinds: Vec<Kind>,
    /// Output directory [default: packages in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    choice: build::Choice,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Kind {
    Jar,
    Npm,
    Wheel,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let parts = Parts {
        version: version(&repo)?,
        licences: licences::list(&repo, &crates::Crates::read(&repo)?)?.into_bytes(),
        binary: options.choice.binary(&repo)?,
        compression: Compression::none(),
        completions: BTreeMap::new(),
    };
    let path = options.out.clone().unwrap_or(repo.target_dir()?.join("packages"));
    fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
    write(&options.kinds, &repo, &parts, &mut Folder { path, checksums: String::new() })
}

/// Writes a release's packages. The jar is left out without Maven: nobody should need Java to get a broker.
pub(super) fn write_all(repo: &Repo, parts: &Parts, folder: &mut Folder) -> Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    if std::env::split_paths(&path).any(|programs| programs.join("mvn").is_file()) {
        write(&[Kind::Jar], repo, parts, folder)?;
    } else {
        eprintln!("warning: this release has no jar for JUnit, because Maven is not installed");
    }
    write(&[Kind::Npm, Kind::Wheel], repo, parts, folder)
}

fn write(kinds: &[Kind], repo: &Repo, parts: &Parts, folder: &mut Folder) -> Result<()> {
    for kind in kinds {
        let (name, content) = match kind {
            Kind::Jar => jar::build(repo, parts)?,
            Kind::Npm => npm::build(repo, parts)?,
            Kind::Wheel => wheel::build(repo, parts)?,
        };
        folder.write(&name, &content)?;
    }
    Ok(())
}
