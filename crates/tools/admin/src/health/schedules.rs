//! Checks whether schedules deliver on time, and whether their targets reject records.

use chronik_types::NodeId;

use super::Finding;
use crate::Client;
use crate::facts::Facts;
use crate::schedule::Schedule;
use crate::text::counted;
use crate::text::time::lag;

const ABOUT: &str = "schedule";
/// A schedule whose records are later than this is reported as wrong.
const LATE_MS_MAX: i64 = 60_000;

/// Checks all schedules that the user may describe, using the state that `brokers` report.
pub(super) fn check(client: &mut Client, facts: &Facts, brokers: &[NodeId]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for one in Schedule::among(client, &facts.topics, brokers) {
        let found = schedule(&one);
        if found.is_empty() {
            findings.push(Finding::fine(
                ABOUT,
                format!("{}: {} for {}", one.name(), one.undelivered(), one.target),
            ));
        }
        findings.extend(found);
    }
    findings
}

/// Runs [`schedule_ids`] for all schedules. This reads records, which is too expensive for [`super::judge`], since the
/// console calls that repeatedly.
pub fn all_schedule_ids(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    let all = Schedule::among(client, &facts.topics, &super::answering(facts));
    all.iter().filter_map(|one| schedule_ids(client, one)).collect()
}

/// Warns if producers have sent one `deliver-id` with different keys. Returns `None` if the user may not read the
/// schedule.
pub fn schedule_ids(client: &mut Client, schedule: &Schedule) -> Option<Finding> {
    let id = schedule.split_id(client).ok()??;
    let name = schedule.name();
    let text = format!(
        "{name}: the deliver-id {id:.100?} was sent with different keys, so a replaced or cancelled record is \
         still delivered"
    );
    let remedy = format!(
        "give all records with one id the same key; `chronik schedule describe {name} --id ID` shows those \
         that are pending"
    );
    Some(Finding::warning(ABOUT, text, remedy))
}

/// Returns what is wrong with a schedule, or worth a warning.
pub fn schedule(schedule: &Schedule) -> Vec<Finding> {
    let name = schedule.name();
    let mut findings = Vec::new();
    for problem in schedule.problems() {
        let remedy = "fix that cause; no record is lost, and all that are due are then delivered";
        let finding = if schedule.late_ms() > Some(0) {
            Finding::wrong(ABOUT, format!("{name}: due records wait"), remedy)
        } else {
            Finding::warning(ABOUT, format!("{name}: records will wait when they are due"), remedy)
        };
        findings.push(finding.because(problem));
    }
    if findings.is_empty() && schedule.late_ms() > Some(LATE_MS_MAX) {
        let text = format!("{name}: records are {} late", lag(schedule.late_ms()));
        let remedy = format!(
            "if the delay lasts, look for an open transaction with `chronik transaction why`, check the quotas, or \
             give {name} more partitions"
        );
        findings.push(Finding::wrong(ABOUT, text, remedy));
    }
    if schedule.rejected() > 0 {
        let records = counted(schedule.rejected() as usize, "record");
        let text = format!("{name}: {records} rejected by {}", schedule.target);
        let remedy = format!(
            "`chronik schedule describe {name} --rejected` says why; with the same option, `chronik schedule deliver` \
             tries them again, and `chronik schedule cancel` drops them"
        );
        findings.push(Finding::warning(ABOUT, text, remedy));
    }
    if schedule.unreported() > 0 {
        let text = format!("{name}: no leader reports {}", counted(schedule.unreported(), "partition"));
        let remedy = "wait if a leader has just changed, or while a mirror or a restore fills the topic; \
                      otherwise see `chronik cluster status`";
        findings.push(Finding::warning(ABOUT, text, remedy));
    }
    findings
}

#[cfg(test)]
mod tests {
    use chronik_types::{ErrorCode, TopicId};

    use super::*;
    use crate::Topic;
    use crate::schedule::Status;

    #[test]
    fn a_leader_that_cannot_load_is_told() {
        let is_wrong = |problem: Option<&str>| {
            let name = "later".to_owned();
            let error = ErrorCode::None;
            let topic = Topic { name, id: TopicId::ZERO, is_internal: false, error, partitions: Vec::new() };
            let problem = problem.map(str::to_owned);
            let status = Status { is_loading: true, late_ms: 500, problem, ..Status::default() };
            let findings = schedule(&Schedule::new(topic, "mails".to_owned(), vec![status]));
            findings.iter().any(Finding::is_wrong)
        };
        assert!(is_wrong(Some("the schedule cannot be read")));
        assert!(!is_wrong(None));
    }
}
