//! Checks tiered storage: the object store, the catalog, the uploads, and compatibility with Kafka brokers.

use chronik_types::SortedSet;

use super::Finding;
use crate::facts::Facts;
use crate::text::{counted, named};
use crate::tier::{Status, TieredPartition, TieredTopic, tiered};
use crate::{Client, Error};

const ABOUT: &str = "tiering";
/// A segment that has waited this long for its upload is late.
const LAG_MS: i64 = 30 * 60_000;

/// Checks the tiered topics. Returns nothing if there are none, or if the user may not see the brokers' state.
pub(super) fn check(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    let mut ask = || -> Result<_, Error> {
        let topics = tiered(client, &facts.topics)?;
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let status = Status::ask(client, &topics.iter().map(|one| one.topic.clone()).collect::<Vec<_>>())?;
        Ok(judge(&topics, &status))
    };
    let is_set_up = facts.topics.iter().any(|topic| topic.name == chronik_tier::METADATA_TOPIC);
    if !is_set_up || facts.known_dirs().next().is_none() {
        return Vec::new();
    }
    ask().unwrap_or_else(|error| {
        vec![Finding::warning(ABOUT, format!("not checked: {error}"), "see `chronik tier status`")]
    })
}

/// Asks each broker to test its object store. This reveals wrong credentials before a topic depends on them.
pub fn try_stores(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    // Skip the brokers that do not answer: another check reports them.
    let answering: SortedSet<_> = facts.known_dirs().map(|(id, _)| id).collect();
    let brokers = client.brokers().into_iter().flatten().filter(|id| answering.contains(id));
    let check = |id| Some((id, client.ask(Some(id), ABOUT, &chronik_calls::CheckObjectStore {}).ok()?));
    let tried: Vec<_> = brokers.filter_map(check).collect();
    let mut findings = Vec::new();
    for (id, failure) in tried.iter().filter_map(|(id, outcome)| Some((id, outcome.as_ref()?))) {
        findings.push(Finding::wrong(
            ABOUT,
            format!("broker {id}: the object store fails: {failure}"),
            "check the store's address or mount, and the credentials: a broker must write, read, list and delete",
        ));
    }
    if findings.is_empty() && !tried.is_empty() {
        let text = format!("{} can write, read, list and delete objects", counted(tried.len(), "broker"));
        findings.push(Finding::fine(ABOUT, text));
    }
    findings
}

fn partitions_with(status: &Status, is_so: fn(&TieredPartition) -> bool) -> Vec<String> {
    let all = status.partitions.values().flat_map(|partitions| partitions.values());
    all.filter(|one| is_so(one)).map(|one| format!("{}-{}", one.topic, one.partition_index)).collect()
}

fn judge(topics: &[TieredTopic], status: &Status) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut kafka = Vec::new();
    for (id, answer) in &status.brokers {
        match answer {
            Ok(Some(state)) if !state.has_store => findings.push(Finding::wrong(
                ABOUT,
                format!("broker {id} has no object store, so it can neither upload nor serve remote records"),
                "give it the other brokers' chronik.tier.url or rsm.config.* lines",
            )),
            Ok(Some(state)) if !state.failure.is_empty() => findings.push(Finding::wrong(
                ABOUT,
                format!("broker {id}: the object store fails: {}", &*state.failure),
                "check the store, its address or mount, and the credentials; the disks keep what is not uploaded",
            )),
            Ok(None) => kafka.push(id.to_string()),
            // Another check reports a broker that does not answer.
            Ok(Some(_)) | Err(_) => {}
        }
    }
    if findings.is_empty()
        && let Some(first) = status.failures.first()
    {
        let names: Vec<_> =
            status.failures.iter().map(|one| format!("{}-{}", one.topic, one.partition_index)).collect();
        findings.push(Finding::wrong(
            ABOUT,
            format!("tiering fails in {}: {}", named(&names), &*first.failure),
            "read the logs of their leaders; the disks keep what is not uploaded, and other topics are not affected",
        ));
    }
    let unlisted = partitions_with(status, |one| one.unlisted_offsets > 0);
    if !unlisted.is_empty() {
        findings.push(Finding::wrong(
            ABOUT,
            format!(
                "the catalog has lost segments of {}, so their remote records cannot be read",
                named(&unlisted)
            ),
            "delete nothing in the bucket, and run `chronik tier rebuild --config FILE`",
        ));
    }
    let late = partitions_with(status, |one| one.lag_ms > LAG_MS);
    if !late.is_empty() {
        findings.push(Finding::warning(
            ABOUT,
            format!("uploads are more than 30 minutes behind in {}", named(&late)),
            "see `chronik tier status`; look for an open transaction, a copy quota or remote.copy.lag.ms",
        ));
    }
    if !kafka.is_empty() {
        findings.push(Finding::warning(
            ABOUT,
            format!(
                "Kafka runs on broker {}: it loses records if a topic's tiering is switched off and on again, and saves \
                 neither start offsets nor group offsets for a restore",
                named(&kafka)
            ),
            "leave remote.storage.enable as it is until all brokers are Chronik",
        ));
    }
    let is_restored = |name: &str| {
        status.partitions.get(name).is_some_and(|all| all.values().any(|one| one.restored_segments > 0))
    };
    let closed = topics.iter().filter(|one| one.is_compacted || is_restored(&one.topic.name));
    let closed: Vec<String> = closed.map(|one| one.topic.name.clone()).collect();
    if !closed.is_empty() {
        findings.push(Finding::warning(
            ABOUT,
            format!(
                "Kafka cannot take over the remote part of compacted or restored topics: {}",
                named(&closed)
            ),
            "before a broker goes back to Kafka, run `chronik tier recall` for each",
        ));
    }
    if findings.is_empty() {
        findings.push(Finding::fine(ABOUT, format!("uploads of {} keep up", counted(topics.len(), "topic"))));
    }
    findings
}

#[cfg(test)]
mod tests {
    use chronik_calls::storage::TierState;
    use chronik_types::{ErrorCode, NodeId, TopicId};

    use super::*;
    use crate::Topic;

    #[test]
    fn each_fault_is_told() {
        let name = "orders".to_owned();
        let error = ErrorCode::None;
        let topic = Topic { name, id: TopicId::ZERO, is_internal: false, error, partitions: Vec::new() };
        let topics = [TieredTopic { topic, is_read_only: false, is_compacted: false }];
        let told = |state: Option<TierState>, partition: TieredPartition| {
            let partitions = [("orders".to_owned(), [(0, partition)].into())].into();
            let findings = judge(
                &topics,
                &Status { brokers: [(NodeId(1), Ok(state))].into(), partitions, failures: Vec::new() },
            );
            assert_eq!(findings.len(), 1);
            format!("{} {}", findings[0].severity.word(), findings[0].text)
        };
        let state = TierState { has_store: true, ..TierState::default() };
        let idle = TieredPartition::default;
        for (state, partition, expected) in [
            (Some(state.clone()), idle(), "ok uploads"),
            (None, idle(), "warning Kafka runs"),
            (Some(TierState::default()), idle(), "wrong broker 1 has no"),
            (
                Some(TierState { failure: "403".into(), ..state.clone() }),
                idle(),
                "wrong broker 1: the object store",
            ),
            (Some(state.clone()), TieredPartition { lag_ms: LAG_MS + 1, ..idle() }, "warning uploads"),
            (
                Some(state.clone()),
                TieredPartition { unlisted_offsets: 1, ..idle() },
                "wrong the catalog has lost",
            ),
            (Some(state), TieredPartition { restored_segments: 1, ..idle() }, "warning Kafka cannot"),
        ] {
            assert!(told(state, partition).starts_with(expected), "{expected}");
        }
    }
}
