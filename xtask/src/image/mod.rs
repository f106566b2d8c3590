//! `cargo xtask image`: builds the container image without a container engine.
//!
//! It builds the static binary, lays out the root file system (only the binary and an empty data directory), and writes
//! an archive that `docker load`, `podman load` and any OCI tool can read. The output is reproducible. `--for-tests`
//! builds the variant that Testcontainers can start, and `--for-strimzi` the one for Strimzi's operator.

pub mod archive;
pub mod build;
mod config;
mod contents;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::repo::Repo;

use config::{Kind, Label};

#[derive(clap::Args)]
pub struct Options {
    /// Output directory for the image and its root file system [default: image in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    choice: build::Choice,
    /// Name of the image [default: chronik, chronik-test or chronik-strimzi]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Include a shell and the start scripts that Testcontainers' Kafka modules expect
    #[arg(long)]
    for_tests: bool,
    /// Include the three programs that Strimzi's operator runs in a Kafka pod
    #[arg(long, conflicts_with = "for_tests")]
    for_strimzi: bool,
    /// A static busybox to use as the test image's shell
    #[arg(long, value_name = "FILE", default_value = "/bin/busybox")]
    busybox: PathBuf,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let target_dir = build::target_dir(&repo)?;
    let out = options.out.clone().unwrap_or_else(|| target_dir.join("image"));
    let build::Binary { program, libraries, .. } = options.choice.binary(&repo, &target_dir)?;
    let (kind, file, mut contents) = if options.for_tests {
        (Kind::ForTests, "chronik-test", contents::for_tests(program, &options.busybox)?)
    } else if options.for_strimzi {
        (Kind::ForStrimzi, "chronik-strimzi", contents::for_strimzi(program))
    } else {
        (Kind::Plain, "chronik", contents::plain(program))
    };
    contents::add_libraries(&mut contents, &libraries)?;
    fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    let root = out.join(file.replace("chronik", "rootfs"));
    archive::write_root(&root, &contents)?;
    let version = repo.packages()?.remove("chronik").context("there is a package chronik")?.version;
    let label = Label { kind, name: options.name.clone().unwrap_or_else(|| file.to_owned()), version };
    let image = out.join(file).with_extension("tar");
    let id = archive::write_image(&image, &contents, &label)?;
    eprintln!("root file system  {}", root.display());
    eprintln!(
        "image             {} ({:.1} MB), {}",
        image.display(),
        fs::metadata(&image)?.len() as f64 / 1_000_000.0,
        label.tags().join(", "),
    );
    eprintln!("id                {id}");
    eprintln!("\nload it with: docker load --input {}", image.display());
    Ok(())
}
