//! Locates the programs that the benchmark starts. `clients/run --prepare` installs the missing ones.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::step::Step;

#[derive(Clone)]
pub struct Tools {
    pub chronik: PathBuf,
    pub kafka: PathBuf,
    /// librdkafka's `rdkafka_performance`, which generates the load.
    pub performance: PathBuf,
    /// `clients/programs/librdkafka/paced.c`, which generates the fixed-rate load of the produce latency rows.
    pub paced: PathBuf,
    /// A release build of this program, for its `floor` subcommand. Empty if no floor broker takes part.
    pub floor: PathBuf,
}

/// Builds Chronik (and the floor, if it takes part) in release mode, and fetches Kafka and librdkafka into the clients'
/// cache.
pub fn tools(root: &Path, with_floor: bool) -> Result<Tools> {
    let names = ["chronik", "kafka", "rdkafka_performance", "paced"];
    let prepare = Step::new("prepare", "clients/run --prepare");
    let out = prepare.command(root).args(names).stderr(Stdio::inherit()).output();
    let out = out.context("run clients/run (needs python3)")?;
    let text = String::from_utf8_lossy(&out.stdout);
    ensure!(out.status.success(), "clients/run --prepare failed:\n{text}");
    let found: BTreeMap<&str, PathBuf> =
        text.lines().filter_map(|l| l.split_once('=')).map(|(k, v)| (k, v.into())).collect();
    let path = |name: &str| {
        found.get(name).cloned().with_context(|| format!("clients/run --prepare named no {name}"))
    };
    Ok(Tools {
        chronik: path("chronik")?,
        kafka: path("kafka")?,
        performance: path("rdkafka_performance")?,
        paced: path("paced")?,
        floor: if with_floor { floor(root)? } else { PathBuf::new() },
    })
}

fn floor(root: &Path) -> Result<PathBuf> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let built = Command::new(&cargo)
        .args(["build", "--quiet", "--release", "-p", "xtask"])
        .current_dir(root)
        .status()?;
    ensure!(built.success(), "cargo build --release -p xtask failed");
    let meta = Command::new(&cargo)
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(root)
        .output()?;
    let meta: serde_json::Value = serde_json::from_slice(&meta.stdout)?;
    let target = meta["target_directory"].as_str().context("cargo metadata named no target directory")?;
    Ok(Path::new(target).join("release/xtask"))
}
