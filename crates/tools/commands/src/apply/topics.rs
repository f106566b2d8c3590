//! Plans the topics.

use anyhow::{Result, bail};
use chronik_admin::group::share;
use chronik_admin::queue::{TOPIC_KEY, dead_letter_topic, missing};
use chronik_admin::schedule::TARGET_KEY;
use chronik_admin::{NewTopic, Owner, Topic, authorizer, mirror, note};
use chronik_types::SortedSet;

use super::change::Change;
use super::file;
use super::planner::{Kind, Planner};

/// Adds the steps for the declared topics. `existing` are the topics that the cluster has.
pub fn plan(planner: &mut Planner<'_>, existing: &[Topic]) -> Result<()> {
    for wanted in &planner.declared.topics {
        match existing.iter().find(|topic| topic.name == wanted.name) {
            Some(topic) => alter(planner, wanted, topic)?,
            None => create(planner, wanted)?,
        }
    }
    if planner.pruning.has(Kind::Topics) {
        prune(planner, existing)?;
    }
    Ok(())
}

fn create(planner: &mut Planner<'_>, wanted: &file::Topic) -> Result<()> {
    let new = NewTopic {
        name: wanted.name.clone(),
        partitions: wanted.partitions,
        replication_factor: wanted.replication_factor,
        settings: wanted.config.pairs(&format!("topic {}", wanted.name))?,
    };
    let checked = planner.client.create_topic(&new, true)?;
    let mut phrases = vec![
        format!("partitions {}", checked.partitions),
        format!("replication factor {}", checked.replication_factor),
    ];
    phrases.extend(new.settings.iter().map(|(key, value)| format!("{key}={value}")));
    let may_exist = planner.declared.mirrors_topic(&new.name);
    phrases.extend(may_exist.then(|| "unless a mirror has created it".to_owned()));
    let line = format!("+ topic {}: {}", new.name, phrases.join(", "));
    planner.add(line, Change::CreateTopic { topic: new, may_exist });
    Ok(())
}

fn alter(planner: &mut Planner<'_>, wanted: &file::Topic, topic: &Topic) -> Result<()> {
    let name = &topic.name;
    let count = i32::try_from(topic.partitions.len())?;
    match wanted.partitions {
        Some(other) if other != count && is_filled(planner, topic)? => {
            note!("warning: topic {name} is mirrored, so it keeps the {count} partitions of its source");
        }
        Some(fewer) if fewer < count => {
            bail!("topic {name} has {count} partitions, and cannot shrink to {fewer}")
        }
        Some(more) if more > count => {
            planner.client.check_partitions(name, more)?;
            let change = Change::AddPartitions { topic: name.clone(), count: more };
            planner.add(format!("~ topic {name}: partitions {count} -> {more}"), change);
        }
        _ => {}
    }
    let factor = topic.replication_factor();
    if let Some(other) = wanted.replication_factor.filter(|wanted| usize::try_from(*wanted) != Ok(factor)) {
        note!(
            "warning: topic {name} keeps its replication factor {factor}; `chronik topic alter {name} \
             --replication-factor {other}` changes it"
        );
    }
    let owner = Owner::Topic(name.clone());
    let (changes, phrases) = planner.settings(&owner, name, wanted.config.pairs(&owner.shown())?)?;
    if !changes.is_empty() {
        planner.add(format!("~ topic {name}: {}", phrases.join(", ")), Change::Configure(owner, changes));
    }
    Ok(())
}

fn is_filled(planner: &mut Planner<'_>, topic: &Topic) -> Result<bool> {
    let (found, _) = mirror::mirrored(&mut planner.client, std::slice::from_ref(topic))?;
    Ok(found.iter().any(|one| one.of.state.is_read_only()))
}

/// Plans the deletion of undeclared topics. It spares the registry's topic, the topics of declared queues, schedules
/// and mirrors, the read-only copies of any mirror, and topics that look internal because their name begins with `_`.
fn prune(planner: &mut Planner<'_>, existing: &[Topic]) -> Result<()> {
    let mut kept: SortedSet<String> =
        planner.declared.topics.iter().map(|topic| topic.name.clone()).collect();
    kept.extend(authorizer::rules(&mut planner.client).schemas_topic.map(|name| name.to_string()));
    for one in mirror::mirrored(&mut planner.client, existing)?.0 {
        let is_declared = planner.declared.mirrors.iter().any(|mirror| *mirror.name == *one.of.mirror);
        kept.extend((is_declared || one.of.state.is_read_only()).then_some(one.topic.name));
    }
    for topic in &planner.declared.topics {
        let settings = topic.config.pairs(&format!("topic {}", topic.name))?;
        kept.extend(settings.into_iter().filter(|(key, _)| key == TARGET_KEY).map(|(_, target)| target));
    }
    for queue in &planner.declared.queues {
        kept.extend(queue.topics.iter().cloned());
        let settings = queue.config.pairs(&format!("queue {}", queue.name))?;
        kept.extend(settings.into_iter().filter(|(key, _)| key == TOPIC_KEY).map(|(_, topic)| topic));
        kept.extend(dead_letter_topic(&mut planner.client, &queue.name)?);
        if !missing(&mut planner.client, &queue.name, &[])?.is_new {
            kept.extend(
                share::starts(&mut planner.client, &queue.name, None)?.into_keys().map(|(topic, _)| topic),
            );
        }
    }
    for Topic { name, .. } in existing {
        // Also keep a topic that a declared mirror matches. The mirror adopts it if it is empty, and the deletion,
        // which runs last, would then remove the copy.
        let is_kept = name.starts_with('_') || kept.contains(name) || planner.declared.mirrors_topic(name);
        if planner.pruning.covers(Kind::Topics, name) && !is_kept {
            planner.add(format!("- topic {name}"), Change::DeleteTopic(name.clone()));
        }
    }
    Ok(())
}
