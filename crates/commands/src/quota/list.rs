//! `chronik quota list`.

use anyhow::Result;
use chronik_admin::Quota;
use chronik_admin::text::quota::{KEYS, whom};
use serde_json::{Map, Value, json};

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let quotas = arguments.connect.client().quotas()?;
    if printer.is_json() {
        return printer.document(&quotas.iter().map(row).collect::<Vec<_>>());
    }
    if quotas.is_empty() {
        return printer.line("no quotas; set one with `chronik quota set`");
    }
    let words = |key: &str| KEYS.iter().find(|(known, _)| *known == key).map_or("", |(_, words)| words);
    let rows = quotas.iter().map(|Quota { entity, key, value }| {
        vec![whom(entity), key.clone(), value.to_string(), words(key).to_owned()]
    });
    printer.table(&["ENTITY", "QUOTA", "LIMIT", ""], rows.collect())
}

/// Converts a quota to JSON. A null name is the default entity.
fn row(quota: &Quota) -> Value {
    let entity: Map<String, Value> =
        quota.entity.iter().map(|(kind, name)| (kind.clone(), json!(name))).collect();
    json!({ "entity": entity, "key": quota.key, "value": quota.value })
}
