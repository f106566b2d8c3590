//! `chronik config describe` and `set`: the configs of running brokers.

use anyhow::{Result, bail};
use chronik_admin::text::setting;
use chronik_admin::{Changes, Owner, Source};
use chronik_config::{Scope, find};
use chronik_types::NodeId;
use serde_json::{Map, json};

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Describe {
    /// Id of the broker [default: the settings for all brokers]
    #[arg(value_name = "ID")]
    broker: Option<i32>,
    /// Also show keys that have their default value
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    connect: Connect,
}

#[derive(clap::Args)]
pub struct Set {
    /// Settings and their values, such as log.cleaner.threads=2
    #[arg(value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// A setting to remove, so that the config file or the default applies again (may be repeated)
    #[arg(long, short, value_name = "KEY")]
    unset: Vec<String>,
    /// Only for this broker; without it, for every broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    connect: Connect,
}

fn owner(broker: Option<i32>) -> Owner {
    broker.map_or(Owner::AllBrokers, |id| Owner::Broker(NodeId(id)))
}

/// Runs `chronik config describe`.
///
/// # Errors
/// There is no such broker.
pub fn describe(arguments: &Describe, printer: &mut Printer) -> Result<()> {
    let owner = owner(arguments.broker);
    let mut settings = arguments.connect.client().settings(&owner)?;
    settings.retain(|setting| arguments.all || setting.source != Source::Default);
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    if printer.is_json() {
        let settings = settings.into_iter().map(|setting| {
            let shown = json!({
                "value": setting.value, "source": setting.source.word(), "readOnly": setting.read_only,
            });
            (setting.name, shown)
        });
        return printer.document(&settings.collect::<Map<_, _>>());
    }
    if settings.is_empty() {
        return printer.line(format!("nothing is set for {}", owner.shown()));
    }
    let rows = settings.into_iter().map(|setting| {
        // Like Kafka, the broker reports every listener-prefixed key as read-only, so check the unprefixed key instead.
        let prefixed = find(Scope::Broker, &setting.name).filter(|key| key.name != setting.name);
        let changes = if prefixed.map_or(setting.read_only, |key| !key.is_dynamic()) {
            "at start"
        } else {
            "at any time"
        };
        let value = setting.value.unwrap_or_else(|| "-".to_owned());
        vec![setting.name, value, setting.source.word().to_owned(), changes.to_owned()]
    });
    printer.table(&["KEY", "VALUE", "SET BY", "CHANGES"], rows.collect())
}

/// Runs `chronik config set`.
///
/// # Errors
/// A key or value is rejected, in which case nothing is changed.
pub fn set(arguments: &Set, printer: &mut Printer) -> Result<()> {
    let set = arguments.set.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let changes: Changes = set.chain(arguments.unset.iter().map(|key| (key.clone(), None))).collect();
    if changes.is_empty() {
        bail!("nothing to change: give KEY=VALUE or --unset KEY");
    }
    let owner = owner(arguments.broker);
    arguments.connect.client().alter_settings(&[(owner.clone(), changes.clone())])?;
    if printer.is_json() {
        let changes = changes.into_iter().map(|(key, value)| (key, json!(value)));
        return printer.document(&changes.collect::<Map<_, _>>());
    }
    for (key, value) in changes {
        printer.line(match value {
            Some(value) => format!("{}: {key}={value}", owner.shown()),
            None => format!("{}: {key} is no longer set", owner.shown()),
        })?;
    }
    Ok(())
}
