//! `chronik quota set`.

use anyhow::Result;
use chronik_admin::text::quota::{limit, whom};
use serde_json::json;

use super::EntityArguments;
use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Limits: producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate,
    /// connection_creation_rate
    #[arg(required = true, value_name = "LIMIT=NUMBER", value_parser = limit)]
    limits: Vec<(String, f64)>,
    #[command(flatten)]
    whom: EntityArguments,
}

/// Runs `chronik quota set`.
///
/// # Errors
/// The cluster rejects the request.
pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let entity = arguments.whom.entity();
    let limits: Vec<_> = arguments.limits.iter().map(|(key, value)| (&**key, Some(*value))).collect();
    connect.client().alter_quotas(&entity, &limits)?;
    printer.document(&json!({ "whom": whom(&entity), "set": arguments.limits }))?;
    let said: Vec<String> = arguments.limits.iter().map(|(key, value)| format!("{key}={value}")).collect();
    printer.line(format!("{}: {}", whom(&entity), said.join(", ")))
}
