//! `chronik cluster recovery`: follows and finishes what `recover-quorum` has begun.

use anyhow::Result;
use chronik_admin::text::{counted, joined, time};
use chronik_types::{Millis, NodeId};
use serde_json::json;

use super::recover_quorum::RISKS;
use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Elect leaders without waiting for these brokers; records that only they have are not served again
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    without: Vec<i32>,
    /// Accept the recovered metadata, and resume retention, compaction, tiering and balancing
    #[arg(long, conflicts_with = "without")]
    confirm: bool,
    #[command(flatten)]
    connect: Connect,
}

/// Runs `chronik cluster recovery`.
///
/// # Errors
/// The cluster does not answer, or refuses the step.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    if arguments.confirm {
        client.confirm_recovery()?;
    } else if !arguments.without.is_empty() {
        client.exclude_from_recovery(arguments.without.iter().copied().map(NodeId).collect())?;
    }
    let Some(recovery) = client.recovery()? else {
        printer.document(&json!({ "recovered": false }))?;
        return printer.line("the quorum of this cluster was never recovered");
    };
    let ids = |brokers: &[NodeId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
    printer.document(&json!({
        "recovered": true,
        "copyWritten": recovery.copy_written_ms,
        "confirmed": recovery.is_confirmed,
        "waitingPartitions": recovery.waiting_partitions,
        "missingBrokers": ids(&recovery.missing_brokers),
        "excludedBrokers": ids(&recovery.excluded_brokers),
    }))?;
    let written = time::format(Millis(recovery.copy_written_ms));
    printer.line(format!("The quorum was recovered from metadata of {written}."))?;
    if !recovery.excluded_brokers.is_empty() {
        printer
            .line(format!("Brokers that are not waited for: {}.", joined(&recovery.excluded_brokers, ",")))?;
    }
    let waiting = counted(recovery.waiting_partitions, "partition");
    let missing = joined(&recovery.missing_brokers, ",");
    printer.line(match recovery.waiting_partitions {
        0 => "Every partition has elected its most complete log.".to_owned(),
        _ if missing.is_empty() => format!(
            "The logs of {waiting} are yet to be compared. If that lasts, a log cannot be opened or no running broker \
             has one: `chronik doctor` names them."
        ),
        _ => format!(
            "The election of {waiting} waits for these brokers: {missing}. Start them, as Chronik. If they are lost, add \
             --without {missing}."
        ),
    })?;
    if recovery.is_confirmed {
        return printer.line("The recovery is confirmed.");
    }
    printer.line("Retention, compaction, tiering and balancing are paused until you add --confirm. Before that, check:")?;
    RISKS.iter().try_for_each(|risk| printer.line(format!("- {risk}")))
}
