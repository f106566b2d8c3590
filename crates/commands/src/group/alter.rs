//! `chronik group alter`: changes the configs of a group.

use anyhow::{Result, bail};
use chronik_admin::text::setting;
use chronik_admin::{Changes, Owner};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::groups;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The group
    #[arg(add = groups())]
    group: String,
    /// A setting and its value, such as share.auto.offset.reset=earliest (may be repeated)
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// A setting to remove, so that the default applies again (may be repeated)
    #[arg(long, short, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let Arguments { group, set, unset, connect } = arguments;
    let set = set.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let changes: Changes = set.chain(unset.iter().map(|key| (key.clone(), None))).collect();
    if changes.is_empty() {
        bail!("nothing to change: give --set or --unset; `chronik config explain share.` lists some keys");
    }
    connect.client().alter_settings(&[(Owner::Group(group.clone()), changes.clone())])?;
    if printer.is_json() {
        let keys: Vec<_> = changes.into_iter().map(|(key, _)| key).collect();
        return printer.document(&json!({ "group": group, "settings": keys }));
    }
    changes.iter().try_for_each(|(key, value)| match value {
        Some(value) => printer.line(format!("group {group}: {key}={value}")),
        None => printer.line(format!("group {group}: {key} was removed; the default applies")),
    })
}
