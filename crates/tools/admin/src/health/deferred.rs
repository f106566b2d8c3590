//! Checks the share groups that pause retries or deliver in key order. It reports keys that keep failing, and
//! partitions that have no room for more waiting records.

use chronik_types::NodeId;

use super::Finding;
use crate::Client;
use crate::queue::Deferred;
use crate::text::{counted, named, quoted};

const ABOUT: &str = "queue";
const LIMIT_KEY: &str = "chronik.share.partition.max.lookahead.records";

/// Checks the share partitions that `brokers` lead.
pub(super) fn check(client: &mut Client, brokers: &[NodeId]) -> Vec<Finding> {
    Deferred::by_group(client, brokers).iter().flat_map(|(group, found)| deferred(group, found)).collect()
}

/// Returns the warnings about the paused and blocked records of `group`.
pub fn deferred(group: &str, deferred: &Deferred) -> Vec<Finding> {
    let mut findings = Vec::new();
    let failing = deferred.sum(|one| one.failing_keys);
    if failing > 0 {
        let text = format!(
            "group {group}: {} failing, so later records with the same key wait",
            counted(failing as usize, "key")
        );
        let remedy = format!(
            "`chronik group waiting {}` names them; `group deliver` retries a record now, `group cancel` gives it up",
            quoted(group)
        );
        findings.push(Finding::warning(ABOUT, text, remedy));
    }
    let full = deferred.partitions.iter().filter(|one| one.is_full);
    let full: Vec<String> = full.map(|one| format!("{}-{}", one.topic, one.partition)).collect();
    if !full.is_empty() {
        let text =
            format!("group {group}: so many records are paused or blocked that later records are held up");
        let remedy = format!(
            "fix what makes them fail or wait, or raise the group's {LIMIT_KEY}; if that limit has not been reached, \
             raise the brokers' chronik.services.memory.bytes"
        );
        findings.push(Finding::warning(ABOUT, text, remedy).because(named(&full)));
    }
    findings
}
