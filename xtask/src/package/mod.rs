//! `cargo xtask package`: packages the static binary with its systemd unit, sample configurations and shell
//! completions, as `.tar.gz` and `.deb`.
//!
//! The output is reproducible.

mod deb;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use tar::Builder;

use crate::image::archive::{add_file, add_folder};
use crate::image::build;
use crate::repo::Repo;

#[derive(clap::Args)]
pub struct Options {
    /// Output directory for the packages [default: package in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    choice: build::Choice,
}

/// Files by path: whether they can be executed, and their content.
type Files = BTreeMap<String, (bool, Vec<u8>)>;

/// The version, binary and completion scripts that go into every package.
struct Parts {
    version: String,
    program: Vec<u8>,
    compression: Compression,
    /// The completion scripts, by shell.
    completions: BTreeMap<&'static str, Vec<u8>>,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let target_dir = build::target_dir(&repo)?;
    let out = options.out.clone().unwrap_or_else(|| target_dir.join("package"));
    let build::Binary { path: binary, program, libraries, symbols } =
        options.choice.binary(&repo, &target_dir)?;
    // A dynamically linked binary is large, and its packages are only installed by tests.
    let compression = if libraries.is_empty() { Compression::best() } else { Compression::none() };
    let version = repo.packages()?.remove("chronik").context("there is a package chronik")?.version;
    let completions =
        ["bash", "zsh", "fish"].into_iter().map(|shell| Ok((shell, completions(&binary, shell)?)));
    let parts = Parts { completions: completions.collect::<Result<_>>()?, version, program, compression };
    fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    if let Some(symbols) = symbols {
        write(&out.join(build::SYMBOLS), &fs::read(symbols)?)?;
    }
    let name = format!("chronik-{}-linux-{}", parts.version, std::env::consts::ARCH);
    write(&out.join(format!("{name}.tar.gz")), &tar_gz(&archive(&repo, &parts, &name)?, compression)?)?;
    write(&out.join(deb::file_name(&parts.version)), &deb::build(&repo, &parts)?)
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::write(path, bytes).with_context(|| format!("write {}", path.display()))?;
    eprintln!("{} ({:.1} MB)", path.display(), bytes.len() as f64 / 1_000_000.0);
    Ok(())
}

/// Runs the binary to generate the completion script for `shell`.
fn completions(binary: &Path, shell: &str) -> Result<Vec<u8>> {
    let printed = Command::new(binary).args(["completions", shell]).output();
    let printed = printed.with_context(|| format!("run {}", binary.display()))?;
    ensure!(printed.status.success(), "completions {shell}: {}", String::from_utf8_lossy(&printed.stderr));
    Ok(printed.stdout)
}

/// Returns the files of the `.tar.gz`, which can be unpacked anywhere on any Linux.
fn archive(repo: &Repo, parts: &Parts, name: &str) -> Result<Files> {
    let mut files = Files::from([(format!("{name}/chronik"), (true, parts.program.clone()))]);
    for file in ["LICENSE", "CHANGELOG.md"] {
        files.insert(format!("{name}/{file}"), (false, repo.read(file)?.into_bytes()));
    }
    let samples =
        ["server", "cluster", "secure", "controller", "broker"].map(|sample| format!("{sample}.properties"));
    for sample in samples.iter().map(String::as_str).chain(["chronik.service"]) {
        files.insert(
            format!("{name}/samples/{sample}"),
            (false, repo.read(&format!("deploy/{sample}"))?.into_bytes()),
        );
    }
    for (shell, script) in &parts.completions {
        files.insert(format!("{name}/completions/chronik.{shell}"), (false, script.clone()));
    }
    Ok(files)
}

/// Builds a gzipped tar of `files` and their parent directories.
fn tar_gz(files: &Files, compression: Compression) -> Result<Vec<u8>> {
    let mut archive = Builder::new(GzEncoder::new(Vec::new(), compression));
    let mut last = "";
    for (path, (is_program, content)) in files {
        for (at, _) in path.match_indices('/') {
            let folder = &path[..=at];
            if !last.starts_with(folder) {
                add_folder(&mut archive, folder, 0)?;
            }
        }
        add_file(&mut archive, path, content, if *is_program { 0o755 } else { 0o644 })?;
        last = path;
    }
    Ok(archive.into_inner()?.finish()?)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn every_folder_comes_once_and_before_its_files() {
        let file = |path: &str| (path.to_owned(), (false, path.as_bytes().to_vec()));
        let files = Files::from([file("a/b/c"), file("a/b/d"), file("a/e"), file("f")]);
        let mut archive = Vec::new();
        GzDecoder::new(&tar_gz(&files, Compression::best()).unwrap()[..]).read_to_end(&mut archive).unwrap();
        let mut archive = tar::Archive::new(&archive[..]);
        let names =
            archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string());
        assert_eq!(names.collect::<Vec<_>>(), ["a/", "a/b/", "a/b/c", "a/b/d", "a/e", "f"]);
    }
}
