//! The image's metadata. Its command, user, environment and so on are read from its stage in `deploy/Dockerfile`.
//!
//! The parser knows only the forms that the stages use, and refuses other instructions.

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

const DOCKERFILE: &str = include_str!("../../../deploy/Dockerfile");
/// The path of the binary in the image.
pub const PROGRAM: &str = "chronik";
/// The path of the data directory in the image.
const DATA: &str = "var/lib/chronik";
/// The user id that the node runs as. It has no name, since the image has no `/etc/passwd`.
const USER: u32 = 65_532;
/// The CPU architecture, by its OCI name.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// The directories that a node may write to, with user, group and mode. A new volume inherits these from the directory
/// that it is mounted on. So the data directories of Kafka's images belong to the users of those images.
pub const WRITABLE: &[(&str, (u32, u32, u32))] = &[
    (DATA, (USER, USER, 0o755)),
    ("bitnami", (1001, 0, 0o775)),
    ("bitnami/kafka", (1001, 0, 0o775)),
    ("bitnami/kafka/data", (1001, 0, 0o775)),
    ("tmp", (0, 0, 0o1777)),
    ("var/lib/kafka", (1000, 0, 0o775)),
    ("var/lib/kafka/data", (1000, 0, 0o775)),
];

/// The variant of the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    /// A drop-in replacement for Apache's, Confluent's or Bitnami's image, in a compose file or for Testcontainers.
    Compat,
    /// A drop-in replacement for the Kafka image that Strimzi's operator runs.
    ForStrimzi,
}

impl Kind {
    /// Returns the name of this variant's image.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Plain => "chronik",
            Kind::Compat => "chronik-compat",
            Kind::ForStrimzi => "chronik-strimzi",
        }
    }
}

/// The image's variant, name and version.
pub struct Label {
    pub kind: Kind,
    pub name: String,
    pub version: String,
}

/// The version of Confluent's image whose Kafka release Chronik matches. Testcontainers' modules for that image check
/// the tag.
const CONFLUENT: &str = "8.3.0";

impl Label {
    /// Returns the image's tags, without its name.
    pub fn tags(&self) -> Vec<&str> {
        let confluent = (self.kind == Kind::Compat).then_some(CONFLUENT);
        ["latest", &self.version].into_iter().chain(confluent).collect()
    }
}

/// The image's configuration (OCI image specification), for a layer whose uncompressed digest is `layer`.
pub fn config(layer: &str, kind: Kind, version: &str) -> Result<Value> {
    let mut config = json!({
        "Healthcheck": null,
        "Labels": {
            "org.opencontainers.image.title": "chronik",
            "org.opencontainers.image.version": version,
            "org.opencontainers.image.licenses": "Apache-2.0",
        },
    });
    apply_stage(&mut config, kind.name().trim_start_matches("chronik-")).context("read deploy/Dockerfile")?;
    Ok(json!({
        "architecture": ARCHITECTURE,
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": config,
        "rootfs": { "type": "layers", "diff_ids": [layer] },
        "history": [{ "created": "1970-01-01T00:00:00Z", "created_by": "cargo xtask image" }],
    }))
}

/// Adds the settings of a stage, and of the stages that it derives from.
fn apply_stage(config: &mut Value, stage: &str) -> Result<()> {
    let (parent, body) = DOCKERFILE
        .split("\nFROM ")
        .find_map(|text| text.split_once(&format!(" AS {stage}\n")))
        .with_context(|| format!("there is no stage {stage}"))?;
    if parent != "scratch" {
        apply_stage(config, parent)?;
    }
    let is_setting =
        |line: &&str| !(line.is_empty() || line.starts_with('#') || line.starts_with("COPY --from=build "));
    for line in body.lines().filter(is_setting) {
        let (key, value) = setting(line).with_context(|| format!("parse `{line}`"))?;
        ensure!(config[key].is_null(), "the stage {stage} sets {key} a second time: set it on one line");
        config[key] = value;
    }
    Ok(())
}

/// Returns the key and the value that an instruction sets.
fn setting(line: &str) -> Result<(&'static str, Value)> {
    let (instruction, rest) = line.split_once(' ').context("an argument is missing")?;
    let words = rest.split_whitespace();
    Ok(match instruction {
        "USER" => ("User", rest.into()),
        "WORKDIR" => ("WorkingDir", rest.into()),
        "STOPSIGNAL" => ("StopSignal", rest.into()),
        "ENV" => ("Env", words.collect()),
        "VOLUME" => ("Volumes", words.map(|path| (path, json!({}))).collect()),
        "EXPOSE" => ("ExposedPorts", words.map(|port| (format!("{port}/tcp"), json!({}))).collect()),
        "ENTRYPOINT" => ("Entrypoint", serde_json::from_str(rest)?),
        "CMD" => ("Cmd", serde_json::from_str(rest)?),
        "HEALTHCHECK" if rest == "NONE" => ("Healthcheck", json!({ "Test": ["NONE"] })),
        "HEALTHCHECK" => {
            let parts = rest.strip_prefix("--interval=").and_then(|rest| rest.split_once("s CMD "));
            let (seconds, command) = parts.context("write it as --interval=10s CMD [...]")?;
            let test = [vec!["CMD"], serde_json::from_str(command)?].concat();
            ("Healthcheck", json!({ "Test": test, "Interval": seconds.parse::<u64>()? * 1_000_000_000 }))
        }
        _ => bail!("add files in contents.rs, and other instructions to this parser"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variant_has_a_stage_and_the_plain_images_user_owns_its_volume() {
        let [plain, ..] = [Kind::Plain, Kind::Compat, Kind::ForStrimzi]
            .map(|kind| config("layer", kind, "1.0").unwrap()["config"].take());
        assert_eq!(plain["User"], format!("{USER}:{USER}"));
        assert_eq!(plain["Volumes"], json!({ format!("/{DATA}"): {} }));
    }
}
