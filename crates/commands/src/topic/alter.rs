//! `chronik topic alter`: adds partitions to a topic and changes its configs.

use anyhow::{Result, bail};
use chronik_admin::text::setting;
use chronik_admin::{Error, Owner};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::options::settings;

#[derive(clap::Args)]
pub struct Arguments {
    /// Name of the topic
    #[arg(add = topics())]
    name: String,
    /// New number of partitions; it can only grow, and keys will map to other partitions
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// A setting and its value, such as retention.ms=86400000 (may be repeated)
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// A setting to remove, so that the broker's default applies again (may be repeated)
    #[arg(long, short, value_name = "KEY")]
    unset: Vec<String>,
}

/// Runs `chronik topic alter`.
///
/// # Errors
/// There is no such topic, or the cluster refuses a change.
pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let Arguments { name, partitions, set, unset } = arguments;
    if partitions.is_none() && set.is_empty() && unset.is_empty() {
        bail!("nothing to change: give --partitions, --set or --unset");
    }
    let mut client = connect.client();
    // The controller's answer for a missing topic counts as transient, and would be retried until the timeout.
    if let Err(missing @ Error::MissingTopic { .. }) = client.existing_topics(&[name]) {
        bail!(missing);
    }
    // Change the configs first: they can be reverted, while added partitions cannot.
    let changes = settings::changes(set, unset);
    let owner = Owner::Topic(name.clone());
    if !changes.is_empty() {
        client.alter_settings(&[(owner.clone(), changes.clone())])?;
    }
    if let Some(count) = partitions {
        client.add_partitions(name, *count)?;
    }
    printer
        .document(&json!({ "name": name, "partitions": partitions, "settings": settings::keys(&changes) }))?;
    settings::print(printer, &owner, &changes, "was removed; the broker's value applies")?;
    partitions.map_or(Ok(()), |count| printer.line(format!("topic {name}: {count} partitions")))
}
