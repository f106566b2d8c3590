//! The partitions of a share group, as `group describe` and `group lag` print them.

use anyhow::Result;
use chronik_admin::queue::{Counts, Dead, Status};
use chronik_admin::text::time;
use chronik_net::clock;
use serde_json::{Value, json};

use crate::Printer;
use crate::output::print::printable;

/// Formats a number, or `-` if it is unknown.
pub fn shown(number: Option<i64>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

pub fn print(group: &str, status: &Status, printer: &mut Printer) -> Result<()> {
    if status.rows.is_empty() {
        return printer.line(printable(&format!("share group {group} has no partitions yet")));
    }
    let now = clock::now();
    let cells = |place: [String; 4], counts: Counts| {
        let Counts { lag, waiting, in_flight, redelivered, archiving, dead, oldest } = counts;
        let numbers = [lag, waiting, in_flight, redelivered, archiving, dead].map(shown);
        let age = oldest.map_or_else(|| "-".to_owned(), |oldest| time::age(oldest, now));
        place.into_iter().chain(numbers).chain([age]).collect::<Vec<_>>()
    };
    let rows = status.rows.iter().map(|row| {
        cells([group.to_owned(), row.topic.clone(), row.partition.to_string(), shown(row.start)], row.counts)
    });
    let total = [group, "(all)", "", ""].map(str::to_owned);
    let total = (status.rows.len() > 1).then(|| cells(total, status.total()));
    let headings = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "START",
        "LAG",
        "WAITING",
        "IN FLIGHT",
        "REDELIVERED",
        "ARCHIVING",
        "DEAD",
        "OLDEST",
    ];
    printer.table(&headings, rows.chain(total).collect())?;
    status.blocked.iter().chain(&status.notes()).try_for_each(|note| printer.line(printable(note)))
}

/// Returns an object for each partition. What is unknown is null.
pub fn json(group: &str, status: &Status) -> Vec<Value> {
    let now = clock::now();
    let (topic, is_complete) = match &status.dead {
        Dead::Letters { topic, is_complete } => (Some(topic), *is_complete),
        Dead::Discarded | Dead::Unknown(_) => (None, true),
    };
    let rows = status.rows.iter().map(|row| {
        json!({
            "group": group,
            "topic": row.topic,
            "partition": row.partition,
            "start": row.start,
            "end": row.end,
            "lag": row.counts.lag,
            "waiting": row.counts.waiting,
            "inFlight": row.counts.in_flight,
            "redelivered": row.counts.redelivered,
            "archiving": row.counts.archiving,
            "dead": row.counts.dead,
            "deadIsLowerBound": !is_complete,
            "deadLetterTopic": topic,
            "deadLettersBlocked": row.blocked,
            "oldestAgeMs": row.counts.oldest.map(|oldest| now.0.saturating_sub(oldest.0).max(0)),
        })
    });
    rows.collect()
}
