//! `chronik cluster recovery`: follows and finishes what `recover-quorum` has begun.

use anyhow::{Context, Result, ensure};
use chronik_admin::records::CatalogReader;
use chronik_admin::retention::Loss;
use chronik_admin::text::{counted, joined, time};
use chronik_admin::{At, Client, by_topic, undelete};
use chronik_tier::SegmentState;
use chronik_types::{Millis, NodeId, SortedMap, SortedSet};
use serde_json::json;

use super::recover_quorum::RISKS;
use crate::Printer;
use crate::options::connect::Connect;
use crate::terminal::confirm::confirm;

#[derive(clap::Args)]
pub struct Arguments {
    /// Elect leaders without waiting for these brokers; records that only they have are not served again
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    without: Vec<i32>,
    /// Accept the recovered metadata, and resume retention, compaction, tiering and balancing
    #[arg(long, conflicts_with = "without")]
    confirm: bool,
    /// Do not ask about the records that retention and compaction then delete, nor about the remote segments of unknown partitions
    #[arg(long, requires = "confirm")]
    yes: bool,
    #[command(flatten)]
    connect: Connect,
}

/// Returns the partitions that have remote segments, and neither exist nor are kept. Also those that begin after some
/// of theirs, as when tiering was switched on after the copy.
fn unknown_in_bucket(client: &mut Client) -> Result<SortedSet<String>> {
    let mut catalog = CatalogReader::default();
    catalog.catch_up(client)?;
    let topics = client.retry(Client::all_topics)?;
    let kept = undelete::list(client)?;
    let finished = catalog.all().filter(|segment| segment.state == SegmentState::CopyFinished);
    let mut first_ends = SortedMap::new();
    for segment in
        finished.filter(|one| kept.iter().all(|deleted| deleted.topic_id != one.partition.topic_id))
    {
        let end = first_ends.entry(segment.partition).or_insert(segment.end);
        *end = segment.end.min(*end);
    }
    let (known, unknown): (Vec<_>, Vec<_>) = first_ends.iter().partition(|(one, _)| {
        topics.iter().any(|topic| topic.id == one.topic_id && topic.partitions.len() > one.index.0 as usize)
    });
    let starts = client
        .offsets_at(&by_topic(known.iter().map(|(one, _)| (&*one.topic, one.index.0))), At::Beginning)?;
    let cut = known.iter().filter_map(|(one, end)| {
        let start = starts.get(&(one.topic.to_string(), one.index.0)).filter(|start| end.0 <= **start)?;
        Some(format!("{one} below offset {start}"))
    });
    Ok(unknown.iter().map(|(one, _)| one.to_string()).chain(cut).collect())
}

fn ask_about_losses(client: &mut Client) -> Result<()> {
    let unknown = unknown_in_bucket(client).context("look for remote segments, which --yes skips")?;
    if !unknown.is_empty() {
        confirm(&format!(
            "The recovered metadata lacks {}, whose records in the bucket this gives up. `chronik tier cat` prints them.",
            joined(unknown, ", ")
        ))?;
    }
    match Loss::of_resuming(client).context("measure what retention deletes, which --yes skips")? {
        Some(loss) => confirm(&format!(
            "{loss} If retention or cleanup.policy was changed after the copy was made, change it again first."
        )),
        None => Ok(()),
    }
}

/// Runs `chronik cluster recovery`.
///
/// # Errors
/// The cluster does not answer, or refuses the step.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    if arguments.confirm {
        let open = client.recovery()?.filter(|recovery| !recovery.is_confirmed && !arguments.yes);
        if let Some(recovery) = open {
            // The controller would refuse this too, but only after questions about partitions that have no leader.
            let missing = joined(&recovery.missing_brokers, ",");
            ensure!(
                missing.is_empty(),
                "the elections wait for broker {missing}: start it, or first run `chronik cluster recovery --without {missing}`"
            );
            ask_about_losses(&mut client)?;
        }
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
    if !recovery.excluded_brokers.is_empty() && !recovery.is_confirmed {
        printer.line("With fewer replicas than min.insync.replicas, the newest records stay unreadable: lower that, or add brokers.")?;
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
            "The election of {waiting} waits for these brokers: {missing}. Start them, as Chronik, and with room on \
             their disks. If they are lost, add --without {missing}."
        ),
    })?;
    if recovery.is_confirmed {
        return printer.line("The recovery is confirmed.");
    }
    printer.line("Retention, compaction, tiering and balancing are paused until you add --confirm. Before that, check:")?;
    RISKS.iter().try_for_each(|risk| printer.line(format!("- {risk}")))
}
