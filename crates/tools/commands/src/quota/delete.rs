//! `chronik quota delete`.

use anyhow::{Result, bail};
use chronik_admin::text::quota::{is_same, key, whom};
use serde_json::json;

use super::EntityArguments;
use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The quotas to delete [default: all quotas of this user, client or address]
    #[arg(value_name = "LIMIT", value_parser = key)]
    limits: Vec<String>,
    #[command(flatten)]
    whom: EntityArguments,
}

/// Runs `chronik quota delete`.
///
/// # Errors
/// There is no such quota, or the cluster rejects the request.
pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let entity = arguments.whom.entity();
    let mut client = connect.client();
    let quotas = client.quotas()?.into_iter().filter(|quota| is_same(&quota.entity, &entity));
    let there: Vec<String> = quotas.map(|quota| quota.key).collect();
    if let Some(missing) = arguments.limits.iter().find(|key| !there.contains(key)) {
        bail!("{} has no {missing}; see `chronik quota list`", whom(&entity));
    }
    let lifted = if arguments.limits.is_empty() { &there } else { &arguments.limits };
    if lifted.is_empty() {
        bail!("{} has no quotas; see `chronik quota list`", whom(&entity));
    }
    let limits: Vec<_> = lifted.iter().map(|key| (&**key, None)).collect();
    client.alter_quotas(&entity, &limits)?;
    printer.document(&json!({ "whom": whom(&entity), "lifted": lifted }))?;
    printer.line(format!("{}: deleted {}", whom(&entity), lifted.join(", ")))
}
