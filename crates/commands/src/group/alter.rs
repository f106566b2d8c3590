//! `chronik group alter`: changes the configs of a group.

use anyhow::{Result, bail};
use chronik_admin::Owner;
use chronik_admin::text::setting;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::groups;
use crate::options::connect::Connect;
use crate::options::settings;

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
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let Arguments { group, set, unset } = arguments;
    let changes = settings::changes(set, unset);
    if changes.is_empty() {
        bail!("nothing to change: give --set or --unset; `chronik config explain share.` lists some keys");
    }
    let owner = Owner::Group(group.clone());
    connect.client().alter_settings(&[(owner.clone(), changes.clone())])?;
    printer.document(&json!({ "group": group, "settings": settings::keys(&changes) }))?;
    settings::print(printer, &owner, &changes, "was removed; the default applies")
}
