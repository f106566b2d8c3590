//! `cargo xtask release`: writes all that is shipped for this machine's system and processor into one folder.
//!
//! The files depend only on the binary, the checkout and, for the images, this machine's C library. A file that differs
//! between CPU architectures has the architecture in its name, so the folders of several machines can be merged; only
//! their `SHA256SUMS` must be joined.

mod crates;
mod deb;
mod docs;
mod jar;
mod licences;
mod npm;
pub mod package;
mod sbom;
mod wheel;

use std::collections::BTreeMap;
use std::env::consts::{ARCH, OS};
use std::fmt::Write;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use tar::Builder;

use crate::image::archive::{add_file, add_folder, sha256};
use crate::image::config::{Kind, Label};
use crate::image::{self, build};
use crate::repo::Repo;
use crate::step::Step;

/// The name of the list of dependencies inside a package.
const LICENCES: &str = "THIRD-PARTY.txt";
/// What precedes the number of a release candidate in a version. dpkg and pip each have their own spelling.
const CANDIDATE: &str = "-rc.";
const COMPOSE: &str = "docker-compose.cluster.yml";
/// The modification time of all files in a package, in seconds since 1970. It is the earliest that zip supports.
const FILE_TIME: &str = "315532800";

#[derive(clap::Args)]
pub struct Options {
    /// Output directory [default: chronik-VERSION in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    choice: build::Choice,
    /// Save the time of compressing, for tests
    #[arg(long)]
    uncompressed: bool,
}

/// Maps each file's path to whether the file is executable, and to its content.
type Files = BTreeMap<String, (bool, Vec<u8>)>;

/// What goes into the packages.
struct Parts {
    version: String,
    binary: build::Binary,
    licences: Vec<u8>,
    compression: Compression,
    /// The completion scripts, by shell.
    completions: BTreeMap<&'static str, Vec<u8>>,
}

/// The release's folder, and the lines of `SHA256SUMS` for the files written so far.
struct Folder {
    path: PathBuf,
    checksums: String,
}

impl Folder {
    fn write(&mut self, name: &str, bytes: &[u8]) -> Result<()> {
        let path = self.path.join(name);
        fs::write(&path, bytes).with_context(|| format!("write {}", path.display()))?;
        eprintln!("{} ({:.1} MB)", path.display(), bytes.len() as f64 / 1_000_000.0);
        Ok(writeln!(self.checksums, "{}  {name}", sha256(bytes))?)
    }
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let version = version(&repo)?;
    // Check the prerequisites before the long build.
    if build::IS_LINUX {
        build::output(&mut image::contents::install(&repo))?;
        build::check_glibc()?;
        build::output(Command::new("dpkg-deb").arg("--version")).context("install the package dpkg")?;
    }
    let crates = crates::Crates::read(&repo)?;
    let licences = licences::list(&repo, &crates)?.into_bytes();
    let binary = options.choice.binary(&repo)?;
    let compression = if options.uncompressed { Compression::none() } else { Compression::best() };
    let mut completions = BTreeMap::new();
    for shell in ["bash", "zsh", "fish"] {
        let script = build::output(Command::new(&binary.path).args(["completions", shell]))?;
        completions.insert(shell, script.into_bytes());
    }
    let parts = Parts { version: version.clone(), binary, licences, compression, completions };
    let path = options.out.clone().unwrap_or(repo.target_dir()?.join(format!("chronik-{version}")));
    fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
    let mut folder = Folder { path, checksums: String::new() };

    let name = format!("chronik-{version}-{OS}-{ARCH}");
    folder.write(&format!("{name}.tar.gz"), &tar_gz(&archive(&repo, &parts, &name)?, compression)?)?;
    folder.write(&format!("{name}.cdx.json"), &sbom::build(&repo, &crates, &parts.binary.program)?)?;
    package::write_all(&repo, &parts, &mut folder)?;
    if build::IS_LINUX {
        write_linux_files(&repo, parts, &mut folder)?;
    }
    let checksums = folder.checksums.clone();
    folder.write("SHA256SUMS", checksums.as_bytes())
}

/// Writes the files for production deployments, which are supported on Linux only.
fn write_linux_files(repo: &Repo, parts: Parts, folder: &mut Folder) -> Result<()> {
    let (name, deb) = deb::build(repo, &parts)?;
    folder.write(&name, &deb)?;
    let Parts { version, binary, licences, compression, .. } = parts;
    for kind in [Kind::Plain, Kind::Compat, Kind::ForStrimzi] {
        let label = Label { kind, name: kind.name().to_owned(), version: version.clone() };
        let image = image::archive::image(&image::contents(repo, kind, &binary)?, &label)?;
        // Not compressed, because Podman 4.3 fails to load a gzipped archive with several tags.
        folder.write(&format!("{}-image-{version}-{ARCH}.tar", kind.name()), &image)?;
    }
    // Remove the `build:` lines, because a release has no sources to build the image from.
    let compose = repo.read(COMPOSE)?;
    let compose: String =
        compose.split_inclusive('\n').filter(|line| !line.starts_with("    build:")).collect();
    folder.write(COMPOSE, compose.as_bytes())?;
    folder.write(&format!("chronik-{version}.tgz"), &tar_gz(&chart(repo)?, Compression::best())?)?;
    let symbols = Files::from([(build::SYMBOLS.to_owned(), (false, binary.symbols))]);
    folder.write(&format!("chronik-symbols-{version}-{ARCH}.tar.gz"), &tar_gz(&symbols, compression)?)?;
    folder.write(&format!("chronik-third-party-{version}-{ARCH}.txt"), &licences)
}

/// Returns the version, after checking that every package format accepts it and that the Helm chart has it too.
fn version(repo: &Repo) -> Result<String> {
    let version = repo.version()?;
    ensure!(
        version.replacen(CANDIDATE, ".", 1).bytes().all(|byte| byte.is_ascii_digit() || byte == b'.'),
        "the version {version} has a suffix that dpkg or pip would misread: use 1.2.3 or 1.2.3{CANDIDATE}4"
    );
    let chart = repo.read("deploy/helm/chronik/Chart.yaml")?;
    for line in [format!("version: {version}"), format!("appVersion: {version}")] {
        ensure!(
            chart.lines().any(|found| found == line),
            "the chart has another version: put `{line}` into Chart.yaml"
        );
    }
    Ok(version)
}

/// Writes `files` into a folder `in`, and runs a tool that packs that folder into one file in the folder `out`. Returns
/// that file's name and content.
fn pack(files: &Files, tool: Step) -> Result<(String, Vec<u8>)> {
    let work = tempfile::tempdir()?;
    let [input, out] = ["in", "out"].map(|name| work.path().join(name));
    for (path, (is_program, content)) in files {
        let path = input.join(path);
        fs::create_dir_all(path.parent().context("a file lies in a folder")?)?;
        fs::write(&path, content)?;
        // The modes must not depend on the umask.
        for part in path.ancestors().take_while(|part| part.starts_with(&input)) {
            let mode = if *is_program || part != path { 0o755 } else { 0o644 };
            fs::set_permissions(part, fs::Permissions::from_mode(mode))?;
        }
    }
    fs::create_dir(&out)?;
    tool.env("SOURCE_DATE_EPOCH", FILE_TIME).run(work.path())?;
    let packed = fs::read_dir(out)?.next().context("the tool has written no file")??;
    Ok((packed.file_name().to_string_lossy().into_owned(), fs::read(packed.path())?))
}

/// Returns the files of the `.tar.gz`, which can be unpacked anywhere.
fn archive(repo: &Repo, parts: &Parts, name: &str) -> Result<Files> {
    let mut files = Files::from([(format!("{name}/chronik"), (true, parts.binary.program.clone()))]);
    files.extend(docs::files(repo, docs::ALL, name)?);
    files.insert(format!("{name}/{LICENCES}"), (false, parts.licences.clone()));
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

/// Returns the files of the Helm chart, as `helm package` lays them out.
fn chart(repo: &Repo) -> Result<Files> {
    let paths = repo.files().filter_map(|file| Some((file, file.strip_prefix("deploy/helm/")?)));
    let mut files = docs::files(repo, docs::OF_CHART, "chronik")?;
    for (file, path) in paths {
        files.insert(path.to_owned(), (false, repo.read(file)?.into_bytes()));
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
                add_folder(&mut archive, folder, None)?;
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
