//! What differs inside Chronik's container images, which take the place of Apache's, Confluent's and Bitnami's.
//!
//! Those images choose a configuration file, a data directory, a cluster id and a user, even if the compose file names
//! none. For each such choice, Chronik either makes the same one, with lower precedence than the user's settings, or
//! refuses to start and prints the lines to change. The *former image* is the one that a compose file was written for.
//! Nothing in this folder applies unless Chronik's image has set `CHRONIK_IMAGE`.

mod bitnami;
mod data;
mod derived;
mod user;
mod zookeeper;

use std::path::{Path, PathBuf};

use anyhow::{Error, Result, anyhow, bail, ensure};
use chronik_config::{NodeConfig, Scope};
use chronik_types::{SortedMap, properties};

use crate::settings::{Origin, Settings};
use crate::{Arguments, Loaded, builtin, environment};
use user::{User, exists};

/// The file that Apache's image reads if it is mounted.
const APACHE_FILE: &str = "/mnt/shared/config/server.properties";
/// The cluster id with which Apache's image formats if `CLUSTER_ID` is not set. That image also expects this id if the
/// user goes back to it.
const APACHE_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// Other paths at which users mount a configuration file. Whether Kafka read such a file depends on the image's version
/// and on its command.
const UNCLEAR_FILES: &[&str] = &[
    "/etc/kafka/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/kraft/server.properties",
    "/etc/kafka/docker/server.properties",
    "/opt/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/kraft/server.properties",
];

/// Substrings of `key=value` that mark a setting as affecting security or stored data.
const SENSITIVE_PARTS: &str = "ssl sasl authoriz super.users acl principal log.dir retention clean remote. \
    min.insync delete.topic.enable=false";

/// The container that this process runs in.
pub(crate) struct Container {
    /// Whether the image is `chronik-compat`, the only image with defaults that are less safe than Chronik's own.
    is_compat: bool,
    /// Whether the container was set up for Bitnami's image.
    is_bitnami: bool,
    /// The configuration file given on the command line.
    named_file: Option<PathBuf>,
    /// The mounted configuration file, if no file is given on the command line.
    pub(crate) file: Option<PathBuf>,
    /// The variables that are not empty.
    variables: SortedMap<String, String>,
}

impl Container {
    /// Returns `None` outside of Chronik's images.
    pub(crate) fn detect(
        arguments: &Arguments,
        environment: &[(String, String)],
    ) -> Result<Option<Container>> {
        let variables: SortedMap<String, String> =
            environment.iter().filter(|(_, value)| !value.is_empty()).cloned().collect();
        let Some(image) = variables.get("CHRONIK_IMAGE") else { return Ok(None) };
        let of_bitnami = bitnami::config_dir(&variables).join("server.properties");
        let (file, is_bitnami) = if arguments.config.is_none() && exists(&of_bitnami)? {
            (Some(of_bitnami), true)
        } else if arguments.config.is_none() && exists(Path::new(APACHE_FILE))? {
            (Some(APACHE_FILE.into()), false)
        } else {
            (None, bitnami::owns(&variables))
        };
        Ok(Some(Container {
            is_compat: image == "compat",
            is_bitnami,
            named_file: arguments.config.clone(),
            file,
            variables,
        }))
    }

    /// Returns the variables to take settings from.
    ///
    /// # Errors
    /// A variable is unsupported, malformed or names an unreadable file, two variables conflict, or it is unclear what
    /// one meant to the former image.
    pub(crate) fn select(
        &self,
        environment: &[(String, String)],
        warnings: &mut Vec<String>,
    ) -> Result<Vec<(String, String)>> {
        let mut selected = Vec::new();
        let mut seen = SortedMap::new();
        let mut doubtful = Vec::new();
        // If the former service started Kafka with this file, it bypassed the image's script that reads the variables.
        let names_former_file = self
            .named_file
            .as_ref()
            .is_some_and(|named| self.is_compat || UNCLEAR_FILES.iter().any(|file| named == Path::new(file)));
        for (given, value) in environment {
            let name = if self.is_bitnami { bitnami::usual_name(given)? } else { given };
            if self.is_compat && derived::VARIABLES.contains(&name) {
                continue;
            }
            let Some((key, meant)) = environment::setting(name, value)? else { continue };
            if value.is_empty()
                && ["log.dirs", "listeners", "advertised.listeners", "cluster.id"].contains(&&*key)
            {
                continue;
            }
            let is_kafkas = !key.starts_with("chronik.") && key != "cluster.id";
            if self.is_bitnami
                && is_kafkas
                && let Some(file) = &self.file
            {
                warnings.push(format!(
                    "{given} is ignored, as by Bitnami's image, because of {}",
                    file.display()
                ));
                continue;
            }
            let usual = self.variable(&key);
            let has_other_prefix = name.starts_with("KAFKA_CFG_") != self.is_bitnami
                && !(self.is_bitnami && bitnami::takes_either_prefix(&key));
            let is_known = is_kafkas && chronik_config::find(Scope::Broker, &key).is_some();
            if is_known && names_former_file {
                doubtful.push(format!("{given}: remove it, or move it into the file as {key}"));
                continue;
            }
            if is_known && has_other_prefix {
                // The former image is only inferred, and a wrong guess must not disable authentication or delete
                // records. So sensitive settings are rejected, and all others are ignored with a warning.
                let setting = format!("{key}={value}").to_lowercase();
                let is_sensitive = SENSITIVE_PARTS.split(' ').any(|part| setting.contains(part));
                match self.variables.get(&usual) {
                    Some(other) if other == value => {}
                    Some(_) if is_sensitive => {
                        doubtful.push(format!("{given}: remove it, since {usual} is set"));
                    }
                    None if is_sensitive => {
                        doubtful.push(format!("{given}: remove it, or rename it to {usual}"));
                    }
                    _ => warnings
                        .push(format!("{given} is ignored, as by the former image, which reads {usual}")),
                }
                continue;
            }
            if let Some((other, _)) =
                seen.insert(key.clone(), (given, meant.clone())).filter(|(_, was)| *was != meant)
            {
                bail!("{other} and {given} give {key} different values: remove one of them");
            }
            let is_escaped = is_kafkas && self.named_file.is_none() && value.contains('\\');
            selected
                .push((name.to_owned(), if is_escaped { unescape(given, value)? } else { value.clone() }));
        }
        ensure!(
            doubtful.is_empty(),
            "Kafka has probably ignored these variables, and they must not take effect only because the image has \
             changed:\n  {}",
            doubtful.join("\n  ")
        );
        Ok(selected)
    }

    /// Adds the image's defaults for what the user has not set. The built-in values, if they apply, come after this.
    pub(crate) fn add_defaults(&self, settings: &mut Settings, has_builtin: bool) -> Result<()> {
        let get =
            |key: &str| settings.get(key).map(|(value, _)| value.trim()).filter(|value| !value.is_empty());
        let derives = self.is_compat && has_builtin;
        // Refuse a broker that uses ZooKeeper, since the built-in roles would turn it into a new cluster. The image
        // `chronik-compat` accepts such a broker, because there the node checks ZooKeeper for an existing cluster at
        // startup.
        ensure!(
            derives || get("zookeeper.connect").is_none() || get("process.roles").is_some(),
            crate::WITH_ZOOKEEPER
        );
        let mut defaults: Vec<(&str, String)> = Vec::new();
        if get("log.dirs").or(get("log.dir")).is_none() {
            defaults.push(("log.dirs", data::default_dir(self)?));
        }
        if !self.is_bitnami
            && get("process.roles") == Some("broker")
            && let Some((advertised, Origin::Variable(_))) = settings.get("advertised.listeners")
        {
            defaults.push(("listeners", on_all_interfaces(advertised)));
        }
        if self.is_compat && self.is_bitnami && self.file.is_none() {
            let of_replicas = |key: &str| key.contains("replication.factor") || key.contains("min.isr");
            let single = builtin::BUILTIN.iter().filter(|(key, _)| of_replicas(key));
            defaults.extend(single.map(|(key, value)| (*key, (*value).to_owned())));
        }
        for (key, value) in defaults {
            settings.entry(key.to_owned()).or_insert((value, Origin::BuiltIn));
        }
        if derives { derived::add(self, settings) } else { Ok(()) }
    }

    /// Checks that no security setting of the former image is dropped, and reconciles the cluster id with the data.
    pub(crate) fn finish(&self, loaded: &mut Loaded) -> Result<()> {
        if self.is_bitnami {
            bitnami::check_security(self, loaded)?;
        }
        data::reconcile_cluster_id(self, loaded)
    }

    /// Continues as the user who may write to the node's directories. This may re-execute the program.
    pub(crate) fn become_owner(&self, node: &NodeConfig) -> Result<()> {
        let usual = if self.is_bitnami { User::BITNAMI } else { User::APACHE };
        user::become_owner(&node.metadata_log_dir, self.is_compat.then_some(usual))
    }

    /// Checks that no mounted file or data would be ignored, and chooses the id of a new cluster.
    pub(crate) fn prepare_start(&self, loaded: &mut Loaded) -> Result<()> {
        if self.named_file.is_none()
            && self.file.is_none()
            && let Some(file) = UNCLEAR_FILES.iter().find(|file| Path::new(file).exists())
        {
            let program = if self.is_compat { "chronik, " } else { "" };
            bail!(
                "{file} is mounted, and the node would not read it. Remove it if Kafka did not use it, or else add to \
                 the service:\n  command: [{program}start, --config, {file}]"
            );
        }
        let is_new = self.prepare_format(loaded, true)?;
        if self.is_bitnami {
            bitnami::check_first_start(self, loaded, is_new)?;
        }
        if is_new && loaded.node.cluster_id.is_none() && !loaded.node.is_only_controller() {
            let why = "this node is new, and does not know its cluster. `chronik cluster status` shows the id of a \
                       running one, and `chronik random-uuid` makes one up";
            return Err(self.refusal(why, &[("cluster.id", "<the same id on every node>")]));
        }
        Ok(())
    }

    /// Returns whether the node has no data yet. With `needs_id`, such a node in `chronik-compat` gets
    /// [`APACHE_CLUSTER_ID`] unless an id is configured, or the service was written for Bitnami's image with KRaft.
    ///
    /// # Errors
    /// The node would be formatted although other data is mounted, or although ZooKeeper knows an existing cluster.
    pub(crate) fn prepare_format(&self, loaded: &mut Loaded, needs_id: bool) -> Result<bool> {
        let is_new = data::check(self, loaded)?;
        let zookeeper = loaded.file.get("zookeeper.connect").map(|address| address.trim().to_owned());
        let zookeeper = zookeeper.filter(|address| !address.is_empty() && !self.sets("process.roles"));
        let has_fixed_id = self.is_compat && (!self.is_bitnami || zookeeper.is_some());
        if is_new && needs_id && loaded.node.cluster_id.is_none() && has_fixed_id {
            set_cluster_id(loaded, APACHE_CLUSTER_ID);
        }
        if self.is_compat
            && self.file.is_none()
            && self.named_file.is_none()
            && let Some(address) = zookeeper
        {
            zookeeper::check(self, loaded, &address, is_new)?;
        }
        Ok(is_new)
    }

    fn sets(&self, key: &str) -> bool {
        self.variables.contains_key(&self.variable(key))
    }

    /// Returns the name of the variable that sets `key`, with the same prefix as the user's other variables.
    fn variable(&self, key: &str) -> String {
        if key == "cluster.id" {
            let names: &[&str] = if self.is_bitnami {
                &["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "CLUSTER_ID"]
            } else {
                &["KAFKA_CLUSTER_ID", "CLUSTER_ID"]
            };
            let usual = if self.is_bitnami { "KAFKA_KRAFT_CLUSTER_ID" } else { "CLUSTER_ID" };
            let given = names.iter().copied().find(|name| self.variables.contains_key(*name));
            return given.unwrap_or(usual).to_owned();
        }
        let name = key.replace('_', "__").replace('-', "___").replace('.', "_").to_uppercase();
        let has_short_name =
            bitnami::takes_either_prefix(key) && self.variables.contains_key(&format!("KAFKA_{name}"));
        if self.is_bitnami && !has_short_name {
            format!(
                "KAFKA_CFG_{}",
                name.replace("_SASL__SSL_", "_SASL_SSL_").replace("_SASL__PLAINTEXT_", "_SASL_PLAINTEXT_")
            )
        } else {
            format!("KAFKA_{name}")
        }
    }

    /// Returns an error that states `why`, followed by the lines that the user must add to apply `settings`.
    fn refusal(&self, why: &str, settings: &[(impl AsRef<str>, impl AsRef<str>)]) -> Error {
        let settings = settings.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
        let is_for_file = self.is_bitnami && settings.clone().all(|(key, _)| key != "cluster.id");
        if is_for_file && let Some(file) = &self.file {
            let lines: Vec<_> = settings.map(|(key, value)| format!("{key}={value}")).collect();
            return anyhow!("{why}. Set in {}:\n  {}", file.display(), lines.join("\n  "));
        }
        let lines: Vec<_> =
            settings.map(|(key, value)| format!("{}: '{value}'", self.variable(key))).collect();
        anyhow!("{why}. Set in the service's environment:\n  {}", lines.join("\n  "))
    }
}

/// Resolves the backslash escapes in a variable's value, as Kafka does after its image has copied the value into a
/// properties file.
fn unescape(variable: &str, value: &str) -> Result<String> {
    let mut text = String::from("key=");
    for line in value.trim_end_matches('\n').split_inclusive('\n') {
        // A line break without a backslash stays a part of the value.
        text += &if line.ends_with("\\\n") { line.to_owned() } else { line.replace('\n', "\\n") };
    }
    let entries = properties::parse(text.as_bytes()).map_err(|error| anyhow!("{variable}: {error}"))?;
    Ok(entries.into_iter().next().expect("the text begins with a key").value)
}

fn set_cluster_id(loaded: &mut Loaded, id: &str) {
    loaded.node.cluster_id = Some(id.into());
    loaded.file.insert("cluster.id".to_owned(), id.to_owned());
}

/// Removes the hosts from a list of listeners.
fn on_all_interfaces(listeners: &str) -> String {
    let without_host =
        |one: &str| Some(format!("{}://:{}", one.split_once("://")?.0, one.rsplit_once(':')?.1));
    listeners.split(',').filter_map(without_host).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_backslash_means_what_it_does_in_a_properties_file() {
        for (given, meant) in [
            ("Module required \\\n  user=\\\"a\\\";\n", "Module required user=\"a\";"),
            (r"Module required \ user=a;", "Module required  user=a;"),
            ("#CN=a\\\\,b\nc", "#CN=a\\,b\nc"),
        ] {
            assert_eq!(super::unescape("NAME", given).unwrap(), meant);
        }
    }
}
