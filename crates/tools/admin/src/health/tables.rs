//! Checks whether Iceberg tables keep up with their topics, and whether they have missed records.

use chronik_metadata::cluster::TABLES_TOPIC;

use super::{Finding, answering};
use crate::Client;
use crate::facts::Facts;
use crate::table::{Status, Table, TableState};
use crate::text::counted;
use crate::text::time::lag;

const ABOUT: &str = "table";
/// A table gets a warning once its lag exceeds its commit interval by this much.
const BEHIND_MS_MAX: u64 = 15 * 60_000;
const WAITING: &str = "meanwhile retention and compaction wait for the table, so the disks fill";

/// Whether the cluster has ever had a table, judging by the topics that the user may see.
pub fn has_tables(facts: &Facts) -> bool {
    facts.topics.iter().any(|topic| topic.name == TABLES_TOPIC)
}

/// Checks all tables that the user may describe. If [`has_tables`] is false, this reads a setting of every topic.
pub fn tables(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for one in Table::among(client, &facts.topics, &answering(facts)) {
        let found = table(&one);
        if found.is_empty() {
            findings.push(Finding::fine(ABOUT, format!("{}: {}", one.status.name, one.summary())));
        }
        findings.extend(found);
    }
    findings
}

/// Returns what is wrong with a table, or worth a warning.
pub fn table(table: &Table) -> Vec<Finding> {
    let Status { name, totals, .. } = &table.status;
    if table.committer.is_none() {
        let remedy = format!(
            "run `chronik topic describe {TABLES_TOPIC}`, or read in the brokers' logs why it cannot be created; {WAITING}"
        );
        let why = format!("{TABLES_TOPIC} does not exist yet, or the leader of its partition is missing");
        return vec![
            Finding::wrong(ABOUT, format!("{name}: no broker writes the table"), remedy).because(why),
        ];
    }
    let counts = [
        (
            totals.missed_offsets,
            "offset",
            "deleted from the topic before they were written to the table",
            "if you need those rows, produce the records again; the table's property chronik.gaps names the offsets \
             that DeleteRecords, retention or a full disk has removed",
        ),
        (
            totals.diverged_offsets,
            "offset",
            "lost by the topic after they were written to the table",
            "check the rows for the offsets in the table's property chronik.gaps: an offset may have two rows, or none \
             in an upsert table",
        ),
        (
            totals.bad_records,
            "record",
            "could not be decoded",
            "query the column _kafka_error for the reasons; with chronik.table.bad.records=skip they have no rows",
        ),
    ];
    let counts = counts.into_iter().filter(|(count, ..)| *count > 0).map(|(count, what, text, remedy)| {
        Finding::warning(ABOUT, format!("{name}: {} {text}", counted(count as usize, what)), remedy)
    });
    let warnings = table.status.warnings.iter().map(|text| {
        let (why, remedy) =
            text.split_once("; ").unwrap_or((text, "compare them with `chronik table verify`"));
        Finding::warning(ABOUT, format!("{name}: queries may differ from the source"), remedy).because(why)
    });
    let pending = table.status.erasure.filter(|erasure| erasure.gone_ms.is_none());
    let overdue = pending.filter(|erasure| erasure.deadline_ms < Some(crate::platform::now().0)).map(|_| {
        let remedy =
            "let the earlier snapshots expire: check chronik.table.maintenance, and remove tags and branches";
        Finding::warning(ABOUT, format!("{name}: erased rows are still in its files"), remedy)
    });
    progress(&table.status).into_iter().chain(warnings).chain(overdue).chain(counts).collect()
}

fn progress(status: &Status) -> Option<Finding> {
    let Status { name, topic, lag: offsets, behind_ms, interval_ms, .. } = status;
    let behind = format!(
        "{name} is {} behind, by {}",
        lag(Some(*behind_ms as i64)),
        counted(*offsets as usize, "offset")
    );
    let Some(problem) = &status.problem else {
        let remedy = format!(
            "if the lag does not fall, spread the records of {topic} over several topics, because one thread writes \
             each table; {WAITING}"
        );
        return (*behind_ms > interval_ms.saturating_add(BEHIND_MS_MAX))
            .then(|| Finding::warning(ABOUT, behind, remedy));
    };
    // A problem is an error only once the table is two commit intervals behind. A single commit may fail, and commits
    // continue when only the table's maintenance fails.
    let finding = if status.state == TableState::Active && *behind_ms > interval_ms.saturating_mul(2) {
        Finding::wrong(ABOUT, behind, format!("fix that cause, and the table catches up; {WAITING}"))
    } else {
        Finding::warning(ABOUT, name.clone(), "if this lasts, fix that cause; the broker keeps trying")
    };
    Some(finding.because(problem))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Severity::{self, Warning, Wrong};

    #[test]
    fn a_problem_is_wrong_once_rounds_are_missing() {
        let judge = |behind_ms, problem: Option<&str>| -> Option<Severity> {
            let problem = problem.map(str::to_owned);
            Some(progress(&Status { interval_ms: 60_000, behind_ms, problem, ..Status::default() })?.severity)
        };
        assert_eq!([judge(900_000, None), judge(1_000_000, None)], [None, Some(Warning)]);
        assert_eq!([judge(61_000, Some("why")), judge(121_000, Some("why"))], [Some(Warning), Some(Wrong)]);
    }
}
