//! The image's metadata: the command, the user, and the data's location. `deploy/Dockerfile` says the same.

use serde_json::{Value, json};

/// The path of the binary in the image.
pub const PROGRAM: &str = "chronik";
/// The path of the data directory in the image.
const DATA: &str = "var/lib/chronik";
/// The user id that the node runs as. It has no name, since the image has no `/etc/passwd`.
const USER: u32 = 65_532;
/// The CPU architecture, by its OCI name.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// The directories that a node may write to, with user, group and mode. A new volume gets those of the directory that
/// it is mounted on, so the ones of Kafka's images belong to those images' users.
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
    /// The image that takes the place of Apache's, Confluent's or Bitnami's in a compose file.
    Compat,
    /// The image for Testcontainers' Kafka modules. A container of it also starts without any settings.
    ForTests,
    /// The image that takes the place of Kafka's under Strimzi's operator.
    ForStrimzi,
}

impl Kind {
    /// Returns the name of this variant's image.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Plain => "chronik",
            Kind::Compat => "chronik-compat",
            Kind::ForTests => "chronik-test",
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
        let confluent = (self.kind == Kind::ForTests).then_some(CONFLUENT);
        ["latest", &self.version].into_iter().chain(confluent).collect()
    }
}

/// The image's configuration (OCI image specification), for a layer whose uncompressed digest is `layer`.
pub fn config(layer: &str, kind: Kind, version: &str) -> Value {
    let mut config = json!({
        "Env": ["CHRONIK_IMAGE=plain", "PATH=/bin:/usr/bin:/usr/sbin"],
        "WorkingDir": format!("/{DATA}"),
        "Healthcheck": { "Test": ["CMD", format!("/{PROGRAM}"), "health"], "Interval": 10_000_000_000_u64 },
        "StopSignal": "SIGTERM",
        "Labels": {
            "org.opencontainers.image.title": "chronik",
            "org.opencontainers.image.version": version,
            "org.opencontainers.image.licenses": "Apache-2.0",
        },
    });
    match kind {
        Kind::Plain => {
            config["User"] = format!("{USER}:{USER}").into();
            config["Entrypoint"] = json!([format!("/{PROGRAM}")]);
            config["Cmd"] = json!(["start"]);
            config["ExposedPorts"] = json!({ "9092/tcp": {}, "9093/tcp": {}, "9404/tcp": {} });
            config["Volumes"] = json!({ format!("/{DATA}"): {} });
        }
        // It starts as root, and the node becomes the owner of its data. Kafka's images have no health check, and run
        // any command. Compose hands their anonymous volume on only to an image that declares it too.
        Kind::Compat => {
            config["Env"] = json!([
                "CHRONIK_IMAGE=compat",
                "KAFKA_HOME=/opt/kafka",
                "PATH=/bin:/usr/local/bin:/opt/kafka/bin"
            ]);
            config["WorkingDir"] = "/".into();
            config["Cmd"] = json!(["/etc/kafka/docker/run"]);
            config["Healthcheck"] = Value::Null;
            config["ExposedPorts"] = json!({ "9092/tcp": {} });
            config["Volumes"] = json!({ "/var/lib/kafka/data": {} });
        }
        // Run as root, because Testcontainers' modules write scripts to root-owned directories, and without a volume,
        // because tests do not keep their data. Expose no ports: the modules name their own, and under Podman the Node
        // module waits forever for any other port that the image exposes.
        Kind::ForTests => {
            config["Cmd"] = json!(["/etc/kafka/docker/run"]);
            // The Python module writes ZooKeeper files to the working directory, which therefore must not be the data
            // directory.
            config["WorkingDir"] = "/tmp".into();
        }
        // The operator passes the script as the container's arguments, so there is no entry point. Its file says
        // everything, so the defaults of `CHRONIK_IMAGE` are not wanted.
        Kind::ForStrimzi => {
            config["User"] = "1001".into();
            config["Env"] = json!(["KAFKA_HOME=/opt/kafka", "PATH=/"]);
            config["WorkingDir"] = "/opt/kafka".into();
            config["Cmd"] = json!(["/opt/kafka/kafka_run.sh"]);
            config["Healthcheck"] = json!({ "Test": ["NONE"] });
        }
    }
    json!({
        "architecture": ARCHITECTURE,
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": config,
        "rootfs": { "type": "layers", "diff_ids": [layer] },
        "history": [{ "created": "1970-01-01T00:00:00Z", "created_by": "cargo xtask image" }],
    })
}
