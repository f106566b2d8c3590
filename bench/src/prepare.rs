//! Locates the programs that the benchmark starts. `clients/run --prepare` installs the missing ones.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

pub struct Tools {
    pub chronik: PathBuf,
    /// The build of Chronik that `--against` names.
    pub other: Option<PathBuf>,
    pub kafka: PathBuf,
    /// librdkafka's `rdkafka_performance`, which generates the load.
    pub performance: PathBuf,
    /// `clients/programs/librdkafka/paced.c`, which generates the fixed-rate load of the produce latency rows.
    pub paced: PathBuf,
    /// `clients/programs/franz-go/everyday`, which generates the load of the everyday rows.
    pub everyday: PathBuf,
    /// The class path of `clients/programs/java/Everyday.java`, which does the same with Kafka's client.
    pub everyday_classes: PathBuf,
    /// This program, for its `floor` subcommand.
    pub floor: PathBuf,
}

/// Builds Chronik in release mode unless `CHRONIK_BIN` is set, and installs Kafka and the load generators into the
/// clients' cache.
pub fn tools(root: &Path, other: Option<&Path>) -> Result<Tools> {
    let other = other.map(|path| path.canonicalize().with_context(|| format!("find {}", path.display())));
    let other = other.transpose()?;
    let names = ["chronik", "kafka", "rdkafka_performance", "paced", "everyday", "everyday-java"];
    let mut prepare = Command::new(root.join("clients/run"));
    let out = prepare.current_dir(root).arg("--prepare").args(names).stderr(Stdio::inherit()).output();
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
        other,
        kafka: path("kafka")?,
        performance: path("rdkafka_performance")?,
        paced: path("paced")?,
        everyday: path("everyday")?,
        everyday_classes: path("everyday-java")?,
        floor: std::env::current_exe()?,
    })
}
