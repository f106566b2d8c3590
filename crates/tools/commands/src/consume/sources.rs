//! The topics that `chronik consume` reads, and with `--follow` the topics and partitions that appear meanwhile.

use anyhow::Result;
use chronik_admin::group::Offsets;
use chronik_admin::records::{From, KeySearch, Reader, Span};
use chronik_admin::schedule::StateRecords;
use chronik_admin::{Client, Error, Topic};
use chronik_config::matches_pattern;

use super::Arguments;

/// A topic being read.
pub struct Source {
    pub reader: Reader,
    /// The search for `--key`, if that was given.
    pub search: Option<KeySearch>,
    pub hidden: StateRecords,
}

impl Source {
    /// Creates a source without partitions.
    pub fn new(arguments: &Arguments, topic: Topic) -> Source {
        let search =
            |key: &str| KeySearch::new(vec![key.into()], if arguments.raw { None } else { Some(key) });
        Source {
            reader: Reader::new(topic, arguments.isolation()),
            search: arguments.key.as_deref().map(search),
            hidden: StateRecords::default(),
        }
    }
}

/// Adds the topics and partitions that are new. They are read from their beginning, because all their records are
/// younger than the command. Whatever is not available yet is left to the next call.
pub fn discover(arguments: &Arguments, client: &mut Client, sources: &mut Vec<Source>) -> Result<()> {
    let names: Vec<&str> = arguments.topics.iter().map(String::as_str).collect();
    let Ok(metadata) = client.metadata((!arguments.has_pattern()).then_some(&names[..]), false) else {
        return Ok(());
    };
    let span = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
    for topic in metadata.topics {
        let is_wanted =
            |name: &&str| *name == topic.name || (!topic.is_internal && matches_pattern(name, &topic.name));
        let is_ready = topic.error.is_none() && topic.partitions.iter().all(|one| one.leader.is_some());
        if !is_ready || !names.iter().any(is_wanted) {
            continue;
        }
        let at =
            sources.iter().position(|source| source.reader.topic.name == topic.name).unwrap_or(sources.len());
        if at == sources.len() {
            sources.push(Source::new(arguments, topic.clone()));
        }
        let reader = &mut sources[at].reader;
        let mut partitions: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
        partitions.retain(|index| arguments.partition.is_empty() || arguments.partition.contains(index));
        if partitions.iter().all(|index| reader.reads(&topic, *index)) {
            continue;
        }
        match reader.assign(client, topic, &partitions, &span) {
            Err(error) if !error.is_retriable() && !matches!(error, Error::MissingTopic { .. }) => {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}
