//! The variables and files that only Bitnami's image has.
//!
//! That image derives SASL and TLS settings from variables of its own. By default it creates users with a well-known
//! password, and requires client certificates. Chronik must neither create such users nor silently skip that check. So
//! the node refuses to start, and prints the Kafka settings to add. The printed lines never contain a password.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use chronik_config::{Layers, SecurityConfig};
use chronik_types::SortedMap;

use super::{Container, data};
use crate::Loaded;

/// Bitnami's aliases for variables, each with the usual name.
const ALIASES: &[(&str, &str)] = &[
    ("KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"),
    ("KAFKA_LOGS_DIRS", "KAFKA_CFG_LOG_DIRS"),
    ("KAFKA_MAX_MESSAGE_BYTES", "KAFKA_CFG_MESSAGE_MAX_BYTES"),
    ("KAFKA_SEGMENT_BYTES", "KAFKA_CFG_LOG_SEGMENT_BYTES"),
];
/// The keys whose variables Bitnami's image also accepts without `CFG_`.
const WITH_EITHER_PREFIX: &str = "advertised.listeners broker.id controller.quorum.voters default.replication.factor \
    delete.topic.enable inter.broker.listener.name listener.security.protocol.map listeners log.dirs \
    log.flush.interval.messages log.flush.interval.ms log.retention.bytes log.retention.hours log.segment.bytes \
    message.max.bytes node.id num.io.threads num.network.threads num.partitions num.recovery.threads.per.data.dir \
    offsets.topic.replication.factor process.roles socket.receive.buffer.bytes socket.request.max.bytes \
    socket.send.buffer.bytes ssl.endpoint.identification.algorithm transaction.state.log.min.isr \
    transaction.state.log.replication.factor zookeeper.connect";
/// Bitnami's variables that give a value through a command or a file, each with the variable that gives the value
/// directly.
const INDIRECT: &[(&str, &str)] = &[
    ("KAFKA_NODE_ID_COMMAND", "KAFKA_CFG_NODE_ID"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS"),
    ("KAFKA_CLUSTER_ID_FILE", "KAFKA_CLUSTER_ID"),
    ("KAFKA_KRAFT_CLUSTER_ID_FILE", "KAFKA_KRAFT_CLUSTER_ID"),
    ("KAFKA_MOUNTED_CONF_DIR_FILE", "KAFKA_MOUNTED_CONF_DIR"),
    ("KAFKA_OPTS_FILE", "KAFKA_OPTS"),
];
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
const SCRIPTS: &str = "/docker-entrypoint-initdb.d";
/// The file with which Bitnami's image records that it has run [`SCRIPTS`].
const SCRIPTS_DONE: &str = "/bitnami/kafka/.user_scripts_initialized";

/// Returns whether the variables were written for Bitnami's image. One Bitnami variable is no proof, since compose
/// files for other images often have a stray one.
pub(super) fn owns(variables: &SortedMap<String, String>) -> bool {
    let is_typical = |name: &String| name.starts_with("KAFKA_CFG_") || name == "ALLOW_PLAINTEXT_LISTENER";
    let has = |name: &str| variables.contains_key(name);
    // Older Bitnami images require `ALLOW_PLAINTEXT_LISTENER` for an unencrypted listener, and newer ones require
    // `KAFKA_CFG_PROCESS_ROLES`. So a file that advertises listeners without either is probably for another image.
    let is_for_others = has("KAFKA_PROCESS_ROLES")
        || (has("KAFKA_ADVERTISED_LISTENERS") || has("KAFKA_ADVERTISED_HOST_NAME"))
            && !has("ALLOW_PLAINTEXT_LISTENER");
    // Every image needs `process.roles` or `zookeeper.connect`. A compose file that sets them only with the prefix
    // `KAFKA_CFG_` is therefore for Bitnami's.
    has("KAFKA_CFG_PROCESS_ROLES")
        || has("KAFKA_CFG_ZOOKEEPER_CONNECT")
            && !has("KAFKA_ZOOKEEPER_CONNECT")
            && !has("KAFKA_PROCESS_ROLES")
        || variables.keys().any(is_typical) && (!is_for_others || data::has_bitnami_volume())
}

/// Returns the directory for mounted configuration files.
pub(super) fn config_dir(variables: &SortedMap<String, String>) -> &Path {
    Path::new(variables.get("KAFKA_MOUNTED_CONF_DIR").map_or("/bitnami/kafka/config", String::as_str))
}

pub(super) fn takes_either_prefix(key: &str) -> bool {
    WITH_EITHER_PREFIX.split_whitespace().any(|known| known == key)
}

/// Returns the usual name of a variable, resolving an alias. Fails for a variable in [`INDIRECT`].
pub(super) fn usual_name(variable: &str) -> Result<&str> {
    if let Some((_, direct)) = INDIRECT.iter().find(|(name, _)| *name == variable) {
        bail!("{variable} is not supported: remove it, and give its result as {direct}");
    }
    Ok(ALIASES.iter().find(|(alias, _)| *alias == variable).map_or(variable, |(_, usual)| usual))
}

/// Checks that the user has set all that the image would have derived for TLS and SASL.
pub(super) fn check_security(container: &Container, loaded: &Loaded) -> Result<()> {
    let names_jaas_file =
        container.variables.values().any(|value| value.contains("java.security.auth.login.config"));
    let security = SecurityConfig::resolve(&Layers { file: &loaded.file, ..Layers::none() });
    let mut missing = SortedMap::new();
    for (name, listener) in security.listeners() {
        if listener.protocol.has_tls() {
            missing.extend(missing_for_tls(container, loaded, name));
        }
        if !listener.protocol.has_sasl() {
            continue;
        }
        if !names_jaas_file && let Some(file) = mounted(container, "kafka_jaas.conf") {
            bail!(
                "{0} is mounted, and the node would not read it. Set in the service's environment:\n  \
                 KAFKA_OPTS: '-Djava.security.auth.login.config={0}'",
                file.display()
            );
        }
        let mut mechanisms = listener.sasl.mechanisms.join(",");
        let own_key = format!("listener.name.{name}.sasl.enabled.mechanisms").to_lowercase();
        if loaded.node.listeners.controller_names.contains(name)
            && !loaded.file.contains_key(&own_key)
            && let Some(only) = loaded.file.get("sasl.mechanism.controller.protocol")
        {
            // Allow only the controllers' own mechanism here, or clients' SCRAM users could log in at a controller.
            mechanisms.clone_from(only);
            missing.insert(own_key, only.clone());
        } else if !is_set(loaded, name, "sasl.enabled.mechanisms") {
            MECHANISMS.clone_into(&mut mechanisms);
            missing.insert("sasl.enabled.mechanisms".to_owned(), mechanisms.clone());
        }
        if names_jaas_file {
            continue;
        }
        for mechanism in mechanisms.split(',') {
            let key = format!("listener.name.{name}.{mechanism}.sasl.jaas.config").to_lowercase();
            if !loaded.file.contains_key(&key) {
                missing.extend(jaas_entry(container, loaded, name, mechanism).map(|entry| (key, entry)));
            }
        }
    }
    // If a server.properties is mounted, Bitnami's image derives nothing, so nothing is missing.
    if missing.is_empty() || container.file.is_some() {
        return Ok(());
    }
    let why = "Bitnami's image derives settings for TLS and logins, which Chronik needs spelled out";
    Err(container.refusal(why, &Vec::from_iter(missing)))
}

fn missing_for_tls(container: &Container, loaded: &Loaded, listener: &str) -> Vec<(String, String)> {
    let variable = |name: &str| container.variables.get(name).cloned();
    let lacks = |key: &str| !is_set(loaded, listener, key);
    let path =
        |name: &str| mounted(container, &format!("certs/{name}")).map(|path| path.display().to_string());
    let mut derived =
        vec![("ssl.client.auth", variable("KAFKA_TLS_CLIENT_AUTH").unwrap_or("required".to_owned()))];
    let password =
        ["KAFKA_CERTIFICATE_PASSWORD", "KAFKA_CERTIFICATE_PASSWORD_FILE"].into_iter().find_map(variable);
    let password = |key| password.as_ref().map(|_| (key, "<KAFKA_CERTIFICATE_PASSWORD>".to_owned()));
    let is_pem = variable("KAFKA_TLS_TYPE").is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
    if lacks("ssl.keystore.key") {
        let store = if is_pem { None } else { path("kafka.keystore.jks") };
        derived.push((
            "ssl.keystore.location",
            store.unwrap_or("<one file with the key and its certificate>".to_owned()),
        ));
    }
    derived.extend(password(if is_pem { "ssl.key.password" } else { "ssl.keystore.password" }));
    // Require the trust store too: without it, the node would accept the certificates of all public CAs.
    let trusted = variable("KAFKA_TLS_TRUSTSTORE_FILE")
        .or_else(|| path(if is_pem { "kafka.truststore.pem" } else { "kafka.truststore.jks" }));
    if let Some(trusted) = trusted
        && lacks("ssl.truststore.certificates")
    {
        derived.push(("ssl.truststore.location", trusted));
        if !is_pem {
            derived.extend(password("ssl.truststore.password"));
        }
    }
    let own_key = format!("listener.name.{}.ssl.client.auth", listener.to_lowercase());
    let own = if loaded.file.contains_key(&own_key) {
        None
    } else {
        variable(&format!("KAFKA_TLS_{listener}_CLIENT_AUTH"))
    };
    let missing =
        derived.into_iter().filter(|(key, _)| lacks(key)).map(|(key, value)| (key.to_owned(), value));
    missing.chain(own.map(|value| (own_key, value))).collect()
}

/// Returns the JAAS entry that a listener needs for a mechanism, if any. A controller listener gets no client users.
fn jaas_entry(container: &Container, loaded: &Loaded, listener: &str, mechanism: &str) -> Option<String> {
    let variable = |name: &str, default| container.variables.get(name).map_or(default, String::as_str);
    let listeners = &loaded.node.listeners;
    let is_controller = listeners.controller_names.iter().any(|name| **name == *listener);
    let node = if is_controller {
        Some((variable("KAFKA_CONTROLLER_USER", "controller_user"), "sasl.mechanism.controller.protocol"))
    } else {
        (*listeners.inter_broker == *listener)
            .then(|| (variable("KAFKA_INTER_BROKER_USER", "user"), "sasl.mechanism.inter.broker.protocol"))
    };
    let node = node
        .filter(|(_, key)| loaded.file.get(*key).is_some_and(|used| used == mechanism))
        .map(|(user, _)| user);
    let mut options =
        Vec::from_iter(node.map(|user| format!("username=\"{user}\" password=\"<password of {user}>\"")));
    let module = if mechanism == "PLAIN" {
        let clients = variable("KAFKA_CLIENT_USERS", "user").split([',', ';']).map(str::trim);
        let users = clients.filter(|user| !is_controller && Some(*user) != node).chain(node);
        options.extend(users.map(|user| format!("user_{user}=\"<password of {user}>\"")));
        "plain.PlainLoginModule"
    } else {
        mechanism.starts_with("SCRAM").then_some("scram.ScramLoginModule")?
    };
    (!options.is_empty())
        .then(|| format!("org.apache.kafka.common.security.{module} required {};", options.join(" ")))
}

/// Checks that the user does not rely on what Bitnami's image does at a volume's first start: running init scripts, and
/// creating SCRAM users.
pub(super) fn check_first_start(container: &Container, loaded: &Loaded, is_new: bool) -> Result<()> {
    let has_scripts = Path::new(SCRIPTS).read_dir().is_ok_and(|mut entries| entries.next().is_some());
    ensure!(
        !has_scripts || Path::new(SCRIPTS_DONE).exists(),
        "the scripts in {SCRIPTS} would not be run: remove that mount, and run them in a service of their own"
    );
    let with_scram = loaded
        .file
        .iter()
        .filter(|(key, all)| key.ends_with("sasl.enabled.mechanisms") && all.contains("SCRAM"));
    let without_scram: Vec<_> = with_scram.map(|(key, _)| (key, "PLAIN")).collect();
    let security = SecurityConfig::resolve(&Layers { file: &loaded.file, ..Layers::none() });
    let has_logins = security.listeners().any(|(_, listener)| listener.protocol.has_sasl());
    // Bitnami's image has a default user, so it creates a SCRAM user even if no variable names one.
    if is_new && has_logins && !without_scram.is_empty() {
        let why = "this node is new, and would not create KAFKA_CLIENT_USERS for SCRAM. Run `chronik format --add-scram \
                   'SCRAM-SHA-512=[name=NAME,password=PASSWORD]'` in this service first, or `chronik format` alone if it \
                   joins a cluster that has these users. A new cluster can also do without SCRAM";
        return Err(container.refusal(why, &without_scram));
    }
    Ok(())
}

fn is_set(loaded: &Loaded, listener: &str, key: &str) -> bool {
    loaded.file.contains_key(key)
        || loaded.file.contains_key(&format!("listener.name.{}.{key}", listener.to_lowercase()))
}

/// Finds a file in one of the two directories in which Bitnami's image looks for it.
fn mounted(container: &Container, name: &str) -> Option<PathBuf> {
    let dirs = [config_dir(&container.variables), Path::new("/opt/bitnami/kafka/config")];
    dirs.into_iter().map(|dir| dir.join(name)).find(|path| path.exists())
}
