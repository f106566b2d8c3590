//! Checks that the dead letters of share groups can be written (KIP-1191).
//!
//! While dead letters cannot be written, a Chronik broker keeps their records unfinished, which eventually stalls the
//! share partition. A Kafka broker drops the records.

use chronik_config::DeadLetterConfig;
use chronik_types::{ErrorCode, SortedSet};

use super::Finding;
use crate::group::{self, Kind, share};
use crate::queue::{self, COPY_KEY, TOPIC_KEY};
use crate::text::counted;
use crate::{Client, Error, Owner, Setting};

const ABOUT: &str = "dead letters";
const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
const LIMIT_KEY: &str = "max.message.bytes";
/// The lowest `share.version` that supports dead-letter queues.
const LEVEL: i16 = 2;

/// What is known about the dead-letter queue of one group.
#[derive(Default)]
struct Queue {
    group: String,
    name: String,
    copies: bool,
    /// `None` if the topic does not exist.
    target: Option<Target>,
    /// The group's topics, each with its `max.message.bytes`.
    sources: Vec<(String, i64)>,
    /// The leaders' reasons why dead letters cannot be written.
    blocked: Vec<String>,
}

/// A dead-letter topic.
struct Target {
    is_enabled: bool,
    is_compacted: bool,
    bytes_max: i64,
    /// Partitions without a leader, or with fewer replicas in sync than `min.insync.replicas`.
    unwritable: usize,
}

/// Checks every group that has a dead-letter topic.
///
/// With `is_in_trouble`, it stops at the first group that cannot be checked, because in an unhealthy cluster each
/// further group may cost a timeout.
pub(super) fn check(client: &mut Client, is_in_trouble: bool) -> Vec<Finding> {
    let groups = candidates(client);
    if groups.is_empty() {
        return Vec::new();
    }
    let existing = share_groups(client);
    let mut findings = Vec::new();
    for group in &groups {
        match check_group(client, group, existing.contains(group)) {
            Ok(found) => findings.extend(found),
            Err(error) => {
                let remedy = if error.is_denied() {
                    "use an account that may describe the configs of groups, topics and brokers"
                } else {
                    "try again when all brokers answer"
                };
                findings.push(Finding::warning(
                    ABOUT,
                    format!("group {group} was not checked: {error}"),
                    remedy,
                ));
                if is_in_trouble && !error.is_denied() {
                    break;
                }
            }
        }
    }
    findings
}

/// Returns the groups that have a dead-letter topic, or may have one.
fn candidates(client: &mut Client) -> SortedSet<String> {
    // Listing the groups that have configs fails for an unauthorized user and on an older broker. In that case, check
    // all share groups.
    let groups = match client.configured_groups() {
        Ok(groups) => groups.into_iter().collect(),
        Err(_) => share_groups(client),
    };
    let owners: Vec<Owner> = groups.iter().cloned().map(Owner::Group).collect();
    let Ok(settings) = client.settings_of(&owners, Some(&[TOPIC_KEY])) else { return groups };
    let both = groups.into_iter().zip(settings);
    both.filter(|(_, settings)| !value(settings, TOPIC_KEY).is_empty()).map(|(group, _)| group).collect()
}

fn share_groups(client: &mut Client) -> SortedSet<String> {
    let listed = group::list(client).unwrap_or_default().into_iter();
    listed.filter(|group| group.kind == Kind::Share.name()).map(|group| group.group).collect()
}

fn check_group(client: &mut Client, group: &str, exists: bool) -> Result<Vec<Finding>, Error> {
    let Some(name) = queue::dead_letter_topic(client, group)? else { return Ok(Vec::new()) };
    let features = client.features()?;
    let level = features.iter().find(|feature| feature.name == "share.version").map_or(0, |it| it.level);
    let broker = client.brokers()?.first().copied().ok_or(Error::NoAddress)?;
    let settings = client.settings(&Owner::Broker(broker))?;
    let brokers = DeadLetterConfig {
        topic_prefix: value(&settings, "errors.deadletterqueue.topic.name.prefix").to_owned(),
        auto_create: is_true(&settings, "errors.deadletterqueue.auto.create.topics.enable"),
    };
    let mut queue = Queue {
        group: group.to_owned(),
        copies: is_true(&client.settings(&Owner::Group(group.to_owned()))?, COPY_KEY),
        target: target(client, &name)?,
        name,
        ..Queue::default()
    };
    if exists {
        let partitions = share::partitions_of(&share::starts(client, group, None)?);
        queue.blocked = share::blocked(&share::starts_at_leaders(client, group, &partitions)?);
        let owners: Vec<Owner> = partitions.keys().cloned().map(Owner::Topic).collect();
        let limits = client.settings_of(&owners, Some(&[LIMIT_KEY]))?;
        queue.sources =
            partitions.into_keys().zip(limits.iter().map(|found| number(found, LIMIT_KEY))).collect();
    }
    Ok(judge(&queue, &brokers, level))
}

fn target(client: &mut Client, name: &str) -> Result<Option<Target>, Error> {
    let is_missing =
        |code| matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException);
    let found = client.metadata(Some(&[name]), false)?.topics.into_iter().next();
    let Some(topic) = found.filter(|topic| !is_missing(topic.error)) else { return Ok(None) };
    let settings = client.settings(&Owner::Topic(name.to_owned()))?;
    let in_sync_min = number(&settings, "min.insync.replicas") as usize;
    Ok(Some(Target {
        is_enabled: is_true(&settings, ENABLE_KEY),
        is_compacted: value(&settings, "cleanup.policy").contains("compact"),
        bytes_max: number(&settings, LIMIT_KEY),
        unwritable: topic.partitions.iter().filter(|partition| !partition.is_writable(in_sync_min)).count(),
    }))
}

fn judge(queue: &Queue, brokers: &DeadLetterConfig, level: i16) -> Vec<Finding> {
    let Queue { group, name, .. } = queue;
    let wrong = |text: &str, remedy: String| Finding::wrong(ABOUT, format!("group {group}: {text}"), remedy);
    let rename = || format!("`chronik group alter {group} --set {TOPIC_KEY}=NAME`");
    let mut findings = Vec::new();
    if level < LEVEL {
        let text = format!("share.version is {level}, so records are discarded instead of written to {name}");
        findings.push(wrong(&text, "`chronik cluster features --upgrade`".to_owned()));
    } else if let Err(reason) = brokers.check_name(name) {
        findings.push(wrong(&reason, rename()));
    } else if queue.sources.iter().any(|(topic, _)| topic == name) {
        findings.push(wrong(&format!("it reads its own dead-letter topic {name}"), rename()));
    } else if let Some(target) = &queue.target {
        findings.extend(judge_target(queue, target));
    } else if !brokers.auto_create {
        let remedy = format!("`chronik topic create {name} --config {ENABLE_KEY}=true`");
        findings.push(wrong(&format!("its dead-letter topic {name} does not exist"), remedy));
    }
    for blocked in &queue.blocked {
        let remedy =
            "fix that cause; the records wait meanwhile, and are then written to the dead-letter topic";
        findings.push(wrong(blocked, remedy.to_owned()));
    }
    if findings.is_empty() {
        findings.push(Finding::fine(ABOUT, format!("group {group} can write to {name}")));
    }
    findings
}

fn judge_target(Queue { group, name, copies, sources, .. }: &Queue, target: &Target) -> Vec<Finding> {
    let about = |text: &str| format!("group {group}: {name} {text}");
    let set = |setting: &str| format!("`chronik topic alter {name} --set {setting}`");
    let mut findings = Vec::new();
    if !target.is_enabled {
        let remedy = set(&format!("{ENABLE_KEY}=true"));
        findings.push(Finding::wrong(ABOUT, about("is not enabled as a dead-letter topic"), remedy));
    }
    if target.is_compacted {
        let remedy = set("cleanup.policy=delete");
        findings.push(if *copies {
            let text =
                "is compacted: it refuses dead letters without a key, and keeps only the last of each key";
            Finding::warning(ABOUT, about(text), remedy)
        } else {
            Finding::wrong(
                ABOUT,
                about("is compacted, but dead letters have no key unless they copy their record"),
                remedy,
            )
        });
    }
    let largest = sources.iter().max_by_key(|(_, limit)| *limit);
    if let Some((topic, limit)) = largest.filter(|(_, limit)| *copies && *limit > target.bytes_max) {
        let text = format!(
            "accepts at most {} bytes, but records of {topic} may have up to {limit}",
            target.bytes_max
        );
        // Suggest twice the limit, because the copy in a dead letter is uncompressed and has extra headers.
        let remedy = set(&format!("{LIMIT_KEY}={}", (limit * 2).min(i32::MAX.into())));
        findings.push(Finding::warning(ABOUT, about(&text), remedy));
    }
    if target.unwritable > 0 {
        let text = format!("has {} with too few replicas in sync", counted(target.unwritable, "partition"));
        findings.push(Finding::wrong(
            ABOUT,
            about(&text),
            "start the brokers that `chronik cluster status` names",
        ));
    }
    findings
}

fn value<'a>(settings: &'a [Setting], key: &str) -> &'a str {
    let found = settings.iter().find(|setting| setting.name == key);
    found.and_then(|setting| setting.value.as_deref()).unwrap_or_default()
}

fn is_true(settings: &[Setting], key: &str) -> bool {
    value(settings, key).eq_ignore_ascii_case("true")
}

fn number(settings: &[Setting], key: &str) -> i64 {
    value(settings, key).parse::<i32>().map_or(0, i64::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Severity::{self, Fine, Warning, Wrong};

    /// Judges a working queue after `change`, and asserts that there is one finding, which contains `words`.
    fn finds(severity: Severity, words: &str, change: impl Fn(&mut Queue, &mut DeadLetterConfig, &mut i16)) {
        let mut queue = Queue {
            group: "workers".into(),
            name: "dlq.jobs".into(),
            copies: true,
            target: Some(Target { is_enabled: true, is_compacted: false, bytes_max: 1000, unwritable: 0 }),
            sources: vec![("jobs".into(), 1000)],
            blocked: Vec::new(),
        };
        let mut brokers = DeadLetterConfig { topic_prefix: "dlq.".into(), auto_create: false };
        let mut level = 2;
        change(&mut queue, &mut brokers, &mut level);
        let findings = judge(&queue, &brokers, level);
        assert!(
            matches!(&findings[..], [one] if one.severity == severity && one.text.contains(words)),
            "{findings:?}"
        );
    }

    #[test]
    fn each_obstacle_is_named() {
        fn target(queue: &mut Queue) -> &mut Target {
            queue.target.as_mut().unwrap()
        }
        finds(Fine, "can write to dlq.jobs", |_, _, _| {});
        finds(Wrong, "share.version is 1", |_, _, level| *level = 1);
        finds(Wrong, "dead.", |_, brokers, _| brokers.topic_prefix = "dead.".into());
        finds(Wrong, "its own", |queue, _, _| queue.sources.push(("dlq.jobs".into(), 1)));
        finds(Wrong, "does not exist", |queue, _, _| queue.target = None);
        finds(Fine, "can write", |queue, brokers, _| (queue.target, brokers.auto_create) = (None, true));
        finds(Wrong, "not enabled", |queue, _, _| target(queue).is_enabled = false);
        finds(Warning, "compacted", |queue, _, _| target(queue).is_compacted = true);
        finds(Wrong, "compacted", |queue, _, _| (queue.copies, target(queue).is_compacted) = (false, true));
        finds(Warning, "accepts at most 999 bytes", |queue, _, _| target(queue).bytes_max = 999);
        finds(Fine, "can write", |queue, _, _| (queue.copies, target(queue).bytes_max) = (false, 999));
        finds(Wrong, "too few replicas", |queue, _, _| target(queue).unwritable = 1);
        finds(Wrong, "too_large", |queue, _, _| queue.blocked.push("too_large".into()));
    }
}
