//! `cargo xtask image`: builds one container image without a container engine.
//!
//! It builds the binary, lays out the root file system, and writes an archive that `docker load`, `podman load`
//! and any OCI tool can read. The output is reproducible. `--compat` builds the drop-in replacement for Kafka's images,
//! and `--for-strimzi` builds the variant for Strimzi's operator.

pub mod archive;
pub mod build;
pub mod config;
pub mod contents;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::repo::Repo;

use build::{Binary, Choice};
use config::{Kind, Label};
use contents::Contents;

#[derive(clap::Args)]
pub struct Options {
    /// Output directory for the image and its root file system [default: image in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    choice: Choice,
    /// Name of the image [default: chronik, chronik-compat or chronik-strimzi]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Include the three programs that Strimzi's operator runs in a Kafka pod
    #[arg(long)]
    for_strimzi: bool,
    /// Include Bash and stand-ins for Kafka's scripts, for compose files and for Testcontainers
    #[arg(long, conflicts_with = "for_strimzi")]
    compat: bool,
}

pub fn run(options: &Options) -> Result<()> {
    build::check_glibc()?;
    let repo = Repo::open()?;
    let out = options.out.clone().unwrap_or(repo.target_dir()?.join("image"));
    let kind = match (options.compat, options.for_strimzi) {
        (true, _) => Kind::Compat,
        (_, true) => Kind::ForStrimzi,
        _ => Kind::Plain,
    };
    let contents = contents(&repo, kind, &options.choice.binary(&repo)?)?;
    fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    let root = out.join(kind.name().replace("chronik", "rootfs"));
    archive::write_root(&root, &contents)?;
    let name = options.name.as_deref().unwrap_or(kind.name()).to_owned();
    let label = Label { kind, name, version: repo.version()? };
    let image = out.join(kind.name()).with_extension("tar");
    fs::write(&image, archive::image(&contents, &label)?)
        .with_context(|| format!("write {}", image.display()))?;
    eprintln!("root file system  {}", root.display());
    eprintln!("image             {}, with the tags {}", label.name, label.tags().join(", "));
    eprintln!("\nload it with: docker load --input {}", image.display());
    Ok(())
}

/// Returns the files of an image of this kind.
pub fn contents(repo: &Repo, kind: Kind, binary: &Binary) -> Result<Contents> {
    let program = binary.program.clone();
    let mut contents = match kind {
        Kind::Plain => contents::plain(program),
        Kind::Compat => contents::compat(repo, program)?,
        Kind::ForStrimzi => contents::for_strimzi(program),
    };
    contents::add_libraries(&mut contents, &binary.libraries()?)?;
    Ok(contents)
}
