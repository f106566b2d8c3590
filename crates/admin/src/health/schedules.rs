//! Schedules: whether they deliver on time, and what they have set aside.

use chronik_types::NodeId;

use super::Finding;
use crate::Client;
use crate::facts::Facts;
use crate::schedule::Schedule;
use crate::text::counted;
use crate::text::time::lag;

const ABOUT: &str = "schedule";
/// Records that are later than this count as not served.
const LATE_MS_MAX: i64 = 60_000;

/// Judges all schedules that the user may describe, by what `brokers` report.
pub(super) fn check(client: &mut Client, facts: &Facts, brokers: &[NodeId]) -> Vec<Finding> {
    let all = Schedule::among(client, &facts.topics, brokers);
    let mut findings = Vec::new();
    for one in &all {
        let Schedule { topic, target, .. } = one;
        let mut found = schedule(one);
        let lacks_target = facts.is_all_allowed && facts.topics.iter().all(|topic| topic.name != *target);
        if lacks_target && one.problems().is_empty() {
            let text =
                format!("{}: its target {target} does not exist, so due records will wait", topic.name);
            found.push(Finding::warning(ABOUT, text, format!("`chronik topic create {target}`")));
        }
        if found.is_empty() {
            found.push(Finding::fine(ABOUT, format!("{}: {} for {target}", topic.name, one.undelivered())));
        }
        findings.extend(found);
    }
    findings
}

/// Returns what is wrong with a schedule, or worth a warning.
pub fn schedule(schedule: &Schedule) -> Vec<Finding> {
    let name = schedule.name();
    let mut findings = Vec::new();
    for problem in schedule.problems() {
        let text = format!("{name}: due records wait");
        findings.push(Finding::wrong(ABOUT, text, "they are delivered once this is mended").because(problem));
    }
    if findings.is_empty() && schedule.late_ms() > Some(LATE_MS_MAX) {
        let text = format!("{name}: records are {} late", lag(schedule.late_ms()));
        let remedy = format!(
            "if that does not fall, see `chronik transaction why` and the quotas, or give {name} more partitions"
        );
        findings.push(Finding::wrong(ABOUT, text, remedy));
    }
    if schedule.aside() > 0 {
        let records = counted(schedule.aside() as usize, "record");
        let text = format!("{name}: {records} set aside, which {} refuses", schedule.target);
        let remedy = format!(
            "`chronik schedule describe {name} --aside` says why; then `schedule deliver` or `cancel` with --aside"
        );
        findings.push(Finding::warning(ABOUT, text, remedy));
    }
    if schedule.unreported() > 0 {
        let text = format!("{name}: no leader reports {}", counted(schedule.unreported(), "partition"));
        let remedy = "a new leader reads its state first; if this lasts, see `chronik cluster status`";
        findings.push(Finding::warning(ABOUT, text, remedy));
    }
    findings
}
