//! `chronik tier kafka-config`: the lines that Kafka needs in place of `chronik.tier.url`.
//!
//! Kafka ignores that key. Without its own tiering settings, Kafka treats the first local segment as the start of each
//! log, and the remote segments are then deleted. The output can be appended to the node's config file, which then
//! works for both Kafka and Chronik.

use anyhow::Result;
use chronik_admin::note;
use chronik_config::{ListenerConfig, PLUGIN_PREFIXES, StoreConfig, TierConfig, kafka_lines};
use chronik_net::jvm;
use chronik_object_store::{Variables, aws_region};
use chronik_types::SortedMap;
use chronik_types::properties::escape_value;

use super::source::Source;
use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    source: Source,
    /// The folder with the jars of Aiven's plugin, in its subfolders core and s3, gcs, azure or filesystem
    #[arg(long, value_name = "FOLDER", default_value = "/opt/tiered-storage")]
    plugin_dir: String,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let file = arguments.source.settings()?;
    let config = arguments.source.config()?;
    let lines = lines(&file, &config, &arguments.plugin_dir, &Variables(jvm::environment()))?;
    printer.document(&lines)?;
    if lines.is_empty() {
        return printer.line("# The file already has the lines that Kafka needs for tiered storage.");
    }
    // Begin with a line break, in case the file to which this is appended does not end with one.
    printer.line(
        "\n# Tiered storage for Kafka. A separate controller needs only remote.log.storage.system.enable.",
    )?;
    lines.iter().try_for_each(|(key, value)| printer.line(format!("{key}={}", escape_value(value))))
}

fn lines(
    file: &SortedMap<String, String>,
    config: &TierConfig,
    plugin_dir: &str,
    variables: &Variables,
) -> Result<SortedMap<String, String>> {
    let mut lines = kafka_lines(file)?;
    if !file.contains_key("chronik.tier.url") {
        return Ok(SortedMap::new());
    }
    let mut add = |key, value: Option<&str>| {
        if let Some(value) = value
            && !file.contains_key(key)
        {
            lines.entry(key).or_insert_with(|| value.to_owned());
        }
    };
    // Aiven's plugin reads credentials from the environment, but not the store's region, endpoint or account, so write
    // those out.
    let backend = match &config.store {
        StoreConfig::S3(s3) => {
            add("rsm.config.storage.s3.region", Some(&aws_region(s3, variables)));
            let endpoint = variables.get("AWS_ENDPOINT_URL_S3").or(variables.get("AWS_ENDPOINT_URL"));
            let endpoint = if s3.endpoint.is_none() { endpoint } else { None };
            add("rsm.config.storage.s3.endpoint.url", endpoint);
            add("rsm.config.storage.s3.path.style.access.enabled", endpoint.map(|_| "true"));
            "s3"
        }
        StoreConfig::Azure(azure) => {
            let account =
                variables.get("AZURE_STORAGE_ACCOUNT").or(variables.get("AZURE_STORAGE_ACCOUNT_NAME"));
            if azure.connection_string.is_none() {
                add("rsm.config.storage.azure.account.name", account);
            }
            "azure"
        }
        StoreConfig::Gcs(_) => "gcs",
        StoreConfig::Folder(_) => "filesystem",
    };
    add(
        "remote.log.storage.manager.class.path",
        Some(&format!("{plugin_dir}/core/*:{plugin_dir}/{backend}/*")),
    );
    let listeners =
        ListenerConfig::in_force(&chronik_config::Layers { file, ..chronik_config::Layers::none() });
    let listener = listeners.as_ref().map_or("PLAINTEXT", |listeners| &*listeners.inter_broker);
    add("remote.log.metadata.manager.listener.name", Some(listener));
    let endpoint = listeners.iter().flat_map(|all| &all.broker).find(|one| *one.listener == *listener);
    if endpoint.is_some_and(|one| one.protocol.has_tls() || one.protocol.has_sasl()) {
        note!(
            "warning: Kafka reads __remote_log_metadata as a client of the listener {listener}: also give it \
             rlmm.config.remote.log.metadata.common.client.security.protocol, and ssl.* and sasl.* under that prefix"
        );
    }
    let (prefix_key, standard) = PLUGIN_PREFIXES[0];
    let prefix = file.get(prefix_key).map_or(standard, |prefix| prefix.trim());
    Ok(lines.into_iter().map(|(key, value)| (key.replacen(standard, prefix, 1), value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_the_lines_the_file_means_the_same_without_the_url_and_the_environment() {
        let mut file = SortedMap::from([("chronik.tier.url".to_owned(), "s3://logs/prod".to_owned())]);
        let variables = [("AWS_ENDPOINT_URL", "http://minio:9000"), ("AWS_REGION", "eu")];
        let variables = Variables(variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let config = TierConfig::resolve(&file).unwrap().unwrap();
        let added = lines(&file, &config, "/opt", &variables).unwrap();
        let same = TierConfig::from_url("s3://logs/prod?endpoint=http://minio:9000&region=eu").unwrap();
        assert_eq!(TierConfig::resolve(&added).unwrap().as_ref(), Some(&same));
        file.extend(added);
        assert_eq!(lines(&file, &same, "/opt", &variables).unwrap(), SortedMap::new());
    }
}
