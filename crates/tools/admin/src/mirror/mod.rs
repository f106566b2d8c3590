//! Mirrors, as an operator creates, watches and ends them (docs/operate/mirroring.md).
//!
//! A mirror's definition is read from the cluster's settings, its topics from their stored state, and its progress from
//! the brokers. Only the brokers connect to the source; this module never does.

mod cutover;
mod definition;
mod login;
mod records;
mod recover;
mod start;
mod status;
mod stop;
mod verify;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use chronik_calls::SetMirrorState;
use chronik_config::matches_pattern;
use chronik_config::stored::Stored;
pub use chronik_config::{MirrorConfig, MirrorState, MirroredTopic};
pub use chronik_metadata::mirror::{GroupStatus, PartitionStatus, Remedy, UnmovedProducer};
use chronik_metadata::mirror::{Refusal, can_be_mirrored};
use chronik_types::ErrorCode;
use chronik_types::{SortedMap, SortedSet};

use crate::text::named;
use crate::{Client, Error, Owner, Topic, platform};

pub use cutover::{Cutover, QUIET};
pub use definition::Definition;
pub use recover::{Recovery, remedy};
pub use start::{Start, Started};
pub use status::{Progress, TopicProgress};
pub use stop::{Aborted, Stopped};
pub use verify::{Judged, Significance, Verified, Verify};

/// The most partitions that one request to the controller changes.
const PARTITIONS_MAX: usize = 10_000;
/// Each topic counts as this many extra partitions towards [`PARTITIONS_MAX`], because of the size of its settings.
const TOPIC_WEIGHT: usize = 10;
/// How long a broker may take to learn of a new mirror, and the pause between two attempts to ask it.
const NOTICED_WITHIN: Duration = Duration::from_secs(2);
const NOTICE_PAUSE: Duration = Duration::from_millis(50);

/// A mirror, with the topics that it copies or has copied.
#[derive(Clone)]
pub struct Mirror {
    /// The mirror's settings, without the login, which brokers do not reveal.
    pub config: MirrorConfig,
    /// Sorted by name.
    pub topics: Vec<Mirrored>,
    /// The topics whose settings the user may not read. Any of them may belong to the mirror.
    hidden: Vec<String>,
}

/// A topic that has or had a mirror.
#[derive(Clone)]
pub struct Mirrored {
    pub topic: Topic,
    pub of: MirroredTopic,
}

/// A state change for a mirror's topics that the controller can apply without contacting the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Pause,
    Resume,
    Forward,
}

impl Verb {
    /// Returns the state that this verb puts topics in.
    pub fn state(self) -> MirrorState {
        match self {
            Verb::Pause => MirrorState::Paused,
            Verb::Resume => MirrorState::Mirroring,
            Verb::Forward => MirrorState::Forwarding,
        }
    }

    /// Whether the verb changes a topic in `state`. Ending forwarding makes a topic's producers fail, so `Resume` does
    /// that only for topics that the user has listed explicitly (`is_named`).
    pub fn applies(self, state: MirrorState, is_named: bool) -> bool {
        use MirrorState::{Forwarding, Mirroring, Paused, Stopping};
        match self {
            // A recovering topic is not paused. Its recovery must finish, because the last step rewinds the groups'
            // offsets.
            Verb::Pause => matches!(state, Mirroring | Forwarding | Stopping),
            Verb::Resume => state == Paused || state == Forwarding && is_named,
            Verb::Forward => matches!(state, Mirroring | Paused | Stopping),
        }
    }
}

/// Whether `text` is a pattern, and not a topic's name.
pub fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?'])
}

/// Returns the settings of all mirrors, sorted by name.
///
/// # Errors
/// The cluster's settings cannot be read.
pub fn configs(client: &mut Client) -> Result<Vec<MirrorConfig>, Error> {
    let settings = client.settings(&Owner::AllBrokers)?.into_iter();
    let mut values: SortedMap<String, String> =
        settings.filter_map(|one| Some((one.name, one.value?))).collect();
    if values.keys().any(|key| MirrorConfig::owns(key)) {
        values.extend(client.cluster_state()?);
    }
    Ok(MirrorConfig::all(&values))
}

/// Filters `topics` to the ones that have or had a mirror. Also returns the names of the topics whose settings the user
/// may not read.
///
/// # Errors
/// The cluster does not respond.
pub fn mirrored(client: &mut Client, topics: &[Topic]) -> Result<(Vec<Mirrored>, Vec<String>), Error> {
    let topics: Vec<&Topic> = topics.iter().filter(|topic| can_be_mirrored(&topic.name)).collect();
    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    let mut found = Vec::new();
    let mut hidden = Vec::new();
    for (topic, values) in topics.iter().zip(client.topic_states(&names)?) {
        match values {
            Ok(values) => {
                found.extend(MirroredTopic::of(&values).map(|of| Mirrored { topic: (*topic).clone(), of }));
            }
            Err(ErrorCode::UnknownTopicOrPartition) => {}
            Err(_) => hidden.push(topic.name.clone()),
        }
    }
    Ok((found, hidden))
}

/// Filters `topics` to the read-only copies of any mirror, as far as the user may see. If the cluster has no mirror, no
/// topic is queried.
pub fn filled(client: &mut Client, topics: &[Topic]) -> SortedMap<String, MirroredTopic> {
    if configs(client).unwrap_or_default().is_empty() {
        return SortedMap::new();
    }
    let found = mirrored(client, topics).unwrap_or_default().0.into_iter();
    found.filter(|one| one.of.state.is_read_only()).map(|one| (one.topic.name, one.of)).collect()
}

impl Mirror {
    /// Returns all mirrors, sorted by name. If there are none, no topic is queried.
    ///
    /// # Errors
    /// The cluster's settings cannot be read.
    pub fn all(client: &mut Client) -> Result<Vec<Mirror>, Error> {
        let configs = configs(client)?;
        if configs.is_empty() {
            return Ok(Vec::new());
        }
        let topics = client.retry(|client| client.metadata(None, false))?.topics;
        let (mut topics, hidden) = mirrored(client, &topics)?;
        let with_topics = |config: MirrorConfig| Mirror {
            topics: topics.extract_if(.., |one| one.of.mirror == config.name).collect(),
            hidden: hidden.clone(),
            config,
        };
        Ok(configs.into_iter().map(with_topics).collect())
    }

    /// Returns the mirror `name`. If `wanted` is not empty, only the topics that match it are included.
    ///
    /// # Errors
    /// There is no such mirror, or a name or pattern matches none of its topics.
    pub fn named(client: &mut Client, name: &str, wanted: &[String]) -> Result<Mirror> {
        let deadline = platform::elapsed() + NOTICED_WITHIN;
        let mut mirror = loop {
            match Mirror::all(client)?.into_iter().find(|one| *one.config.name == *name) {
                Some(mirror) => break mirror,
                None if platform::elapsed() < deadline => client.sleep(NOTICE_PAUSE),
                None => bail!(missing(name)),
            }
        };
        let matches = |pattern: &String, one: &Mirrored| matches_pattern(pattern, &one.topic.name);
        if let Some(pattern) =
            wanted.iter().find(|one| !mirror.topics.iter().any(|topic| matches(one, topic)))
        {
            bail!("the mirror {name} has no topic {pattern}; see `chronik mirror describe {name}`");
        }
        if !wanted.is_empty() {
            mirror.topics.retain(|topic| wanted.iter().any(|pattern| matches(pattern, topic)));
            mirror.hidden.retain(|topic| wanted.iter().any(|pattern| matches_pattern(pattern, topic)));
        }
        Ok(mirror)
    }

    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// Returns the topics whose state is `wanted`.
    pub fn topics_in(&self, wanted: &dyn Fn(MirrorState) -> bool) -> Vec<&Mirrored> {
        self.topics.iter().filter(|one| wanted(one.of.state)).collect()
    }

    /// Applies a verb to the topics that it changes, and returns their names.
    ///
    /// # Errors
    /// The controller refuses, or the verb applies to no topic and no topic is in the verb's state already.
    pub fn apply(&self, client: &mut Client, verb: Verb, is_named: bool) -> Result<Vec<String>> {
        self.ensure_visible()?;
        let applies = |state| verb.applies(state, is_named);
        let mut topics = self.topics_in(&applies);
        if topics.is_empty() && self.topics_in(&|state| state == verb.state()).is_empty() {
            bail!("no topic can change to the state {}: {}", verb.state(), self.states());
        }
        self.set(client, &topics, verb.state())?;
        let forwards = verb == Verb::Forward;
        if forwards == self.config.forwards {
            return Ok(names(&topics));
        }
        // Update `forward.enable`, which makes new topics forward. It is set once all topics forward, and removed once
        // none does.
        let before = Mirror::named(client, self.name(), &[])?;
        let changed: SortedSet<String> = names(&topics).into_iter().collect();
        let is_other = |one: &&Mirrored| !changed.contains(&one.topic.name);
        let unlike = before
            .topics_in(&|state| state.is_read_only() && (state.forwards() || state.holds()) != forwards);
        let is_whole = forwards && !is_named;
        if is_whole || !unlike.iter().any(is_other) {
            self.forward_new_topics(client, forwards)?;
        }
        // The brokers may have started mirroring another topic that matches a pattern, so update that one too.
        let after = is_whole.then(|| Mirror::named(client, self.name(), &[])).transpose()?;
        let new: Vec<_> = after.iter().flat_map(|after| after.topics_in(&applies)).filter(is_other).collect();
        self.set(client, &new, verb.state())?;
        topics.extend(new);
        Ok(names(&topics))
    }

    fn forward_new_topics(&self, client: &mut Client, forwards: bool) -> Result<(), Error> {
        if forwards == self.config.forwards {
            return Ok(());
        }
        let setting = (MirrorConfig::key(self.name(), "forward.enable"), forwards.then(|| "true".to_owned()));
        client.alter_settings(&[(Owner::AllBrokers, vec![setting])])
    }

    /// Deletes the mirror. Its topics stay, as ordinary ones.
    ///
    /// # Errors
    /// The mirror still has a read-only topic.
    pub fn delete(&self, client: &mut Client) -> Result<()> {
        let name = self.name();
        let filled = names(&self.topics_in(&MirrorState::is_read_only));
        ensure!(
            filled.is_empty(),
            "the mirror {name} still fills {}; first run `chronik mirror cutover {name}` or `chronik mirror stop \
             {name}`, or delete the topics",
            named(&filled)
        );
        self.set(client, &self.topics_in(&|state| state == MirrorState::Moved), MirrorState::Stopped)?;
        let keys = client.settings(&Owner::AllBrokers)?.into_iter().map(|setting| setting.name);
        let own = keys.filter(|key| MirrorConfig::split(key).is_some_and(|(of, _)| of == name));
        Ok(client.alter_settings(&[(Owner::AllBrokers, own.map(|key| (key, None)).collect())])?)
    }

    /// Counts the topics by state, as in `2 mirroring, 1 paused`.
    pub fn states(&self) -> String {
        let count = |(state, word): (MirrorState, &str)| {
            let count = self.topics_in(&|its| its == state).len();
            (count > 0).then(|| format!("{count} {word}"))
        };
        let counts: Vec<String> = MirrorState::ALL.into_iter().filter_map(count).collect();
        if counts.is_empty() { "no topics".to_owned() } else { counts.join(", ") }
    }

    /// Fails if the user may not read the settings of some topic. That topic may belong to the mirror, and a command
    /// would silently skip it.
    fn ensure_visible(&self) -> Result<()> {
        ensure!(
            self.hidden.is_empty(),
            "you may not read the settings of {}, which may be mirrored; name the topics with --topic",
            named(&self.hidden)
        );
        Ok(())
    }

    /// Changes the state of any number of topics, in several requests if necessary. After a failure, only some may have
    /// changed.
    fn set(&self, client: &mut Client, mut topics: &[&Mirrored], state: MirrorState) -> Result<()> {
        while !topics.is_empty() {
            let (part, rest) =
                topics.split_at(fitting(&mut topics.iter().map(|one| one.topic.partitions.len())));
            self.set_at_once(client, names(part), state)?;
            topics = rest;
        }
        Ok(())
    }

    fn set_at_once(&self, client: &mut Client, topics: Vec<String>, state: MirrorState) -> Result<()> {
        let call = SetMirrorState { mirror: self.name().to_owned(), topics, state: state.to_string() };
        ensure_accepted(&client.change_mirror(&call)?)
    }

    /// Reads the present states of `topics`. A deleted one is left out.
    fn states_of(client: &mut Client, topics: &[String]) -> Result<Vec<MirrorState>, Error> {
        let names: Vec<&str> = topics.iter().map(String::as_str).collect();
        let values = client.topic_states(&names)?;
        Ok(values.iter().flatten().filter_map(|values| Some(MirroredTopic::of(values)?.state)).collect())
    }
}

/// Returns the names of topics.
pub fn names(topics: &[&Mirrored]) -> Vec<String> {
    topics.iter().map(|one| one.topic.name.clone()).collect()
}

fn missing(name: &str) -> String {
    format!("there is no mirror {name}; see `chronik mirror list`, or create it with `chronik mirror create`")
}

/// Returns how many topics fit into one request, given their partition counts in order. The result is at least one.
fn fitting(partitions: &mut dyn Iterator<Item = usize>) -> usize {
    let mut weight = 0;
    let fits = |count: &usize| {
        weight += count + TOPIC_WEIGHT;
        weight <= PARTITIONS_MAX
    };
    partitions.take_while(fits).count().max(1)
}

fn ensure_accepted(refusals: &[Refusal]) -> Result<()> {
    match refusals {
        [] => Ok(()),
        [only] => bail!("{}: {}", only.topic, only.message),
        [first, others @ ..] => bail!("{}, and {} more topics: {}", first.topic, others.len(), first.message),
    }
}

#[cfg(test)]
mod tests {
    use super::fitting;

    #[test]
    fn a_change_takes_what_fits_and_at_least_one_topic() {
        assert_eq!(fitting(&mut [4000, 4000, 4000].into_iter()), 2);
        assert_eq!(fitting(&mut [10_000, 1].into_iter()), 1);
        assert_eq!(fitting(&mut std::iter::repeat_n(1, 10_000)), 909);
    }
}
