//! Compares which topics there are, their settings, and the schemas' topic.

use chronik_calls::mirror::{Impact, UNLISTED, Verdict};
use chronik_config::{
    MirrorConfig, RegistryConfig, Schedule, Scope, Source as ConfigSource, describe_topic, find,
};
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_metadata::mirror::{MARKER_BYTES, can_be_mirrored};
use chronik_types::{ErrorCode, Name, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::MetadataRequest;
use chronik_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use chronik_wire::messages::metadata_request::MetadataRequestTopic;

use super::{PROBE, Verifier};
use crate::coordinator::needs_open_source;
use crate::error::Error;
use crate::follow::remote;
use crate::source::TIMEOUT;
use crate::survey::{COMPRESSION_TYPE, MAX_MESSAGE_BYTES, describe, is_named, survey};

/// Settings with these prefixes say how a cluster stores records. Clients cannot observe them.
const STORAGE: [&str; 11] = [
    "file.",
    "flush.",
    "follower.replication.",
    "index.",
    "internal.",
    "leader.replication.",
    "local.retention.",
    "message.format.",
    "preallocate",
    "remote.",
    "segment.",
];

/// Whether two strings parse to the same value of the setting `key`.
pub(super) fn is_same(scope: Scope, key: &str, there: &str, here: &str) -> bool {
    let parse = |text: &str| find(scope, key)?.parse(text).ok();
    there == here || parse(there).is_some_and(|there| Some(there) == parse(here))
}

impl Verifier<'_> {
    pub(super) async fn topics(&mut self) -> Result<(), Error> {
        let source = &self.mirror.source;
        let wanted = self.topics.clone().unwrap_or_else(|| vec!["*".to_owned()]);
        let (patterns, names): (Vec<_>, Vec<_>) =
            wanted.into_iter().partition(|one| one.contains(['*', '?']));
        let names = SortedSet::from_iter(names);
        let is_wanted = |name: &str| names.contains(name) || is_named(&patterns, name);
        // This list also has the topics that the login may not describe.
        let configured = remote::configured(source, ResourceKind::Topic).await.ok();
        if configured.is_none() && self.is_any_denied(&patterns).await? {
            let text = "the mirror's login may not describe all topics, so the source may have more";
            self.found.add(Verdict::NotChecked, UNLISTED, "", text);
        }
        let mut unread = configured.unwrap_or_default();
        for topic in source.metadata(None).await?.topics {
            let name = topic.name.unwrap_or_default();
            if topic.is_internal {
                unread.remove(&name)
            } else {
                unread.insert(name)
            };
        }
        unread.retain(|name| can_be_mirrored(name) && is_wanted(name));
        for topic in survey(source, None, is_wanted).await?.topics {
            let name = &*topic.name;
            unread.remove(name);
            self.found.compared += 1;
            let state = &self.view.image.state;
            let start = format!("`chronik mirror start {} --topic {name}`", self.mirror.name);
            if topic.is_fenced() && self.view.topics.get(name).is_some_and(|of| needs_open_source(of.state)) {
                let text = "the source refuses its producers, as after a cut-over to another cluster, which has its \
                            newer records";
                self.found.add(Verdict::Differs, name, "(fenced)", text);
            }
            let (verdict, text) = match (state.topic_named(name), self.view.topics.get(name)) {
                (None, _) => (Verdict::Missing, format!("{start} copies it")),
                (Some(_), None) if topic.is_copy_from_here() => continue,
                (Some(_), None) => {
                    (Verdict::Differs, format!("the topic here is no copy by this mirror; see {start}"))
                }
                (_, Some(of)) if of.source_id != topic.id && of.source_id != TopicId::ZERO => {
                    (Verdict::Differs, "the source has another topic of that name now".to_owned())
                }
                (Some(own), _) if own.partitions.len() < topic.partitions as usize => {
                    let here = own.partitions.len();
                    (Verdict::Differs, format!("{} partitions at the source, {here} here", topic.partitions))
                }
                _ => continue,
            };
            self.found.add(verdict, name, "", text);
        }
        for name in unread {
            self.found.add(
                Verdict::NotChecked,
                &name,
                "",
                "the source does not describe it to the mirror's login",
            );
        }
        Ok(())
    }

    /// Probes one made-up topic name per pattern, and returns whether the source denies Describe on any of them.
    async fn is_any_denied(&self, patterns: &[String]) -> Result<bool, Error> {
        let probe = |pattern: &String| MetadataRequestTopic {
            name: Some(pattern.replace('*', PROBE).replace('?', "x").into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(patterns.iter().map(probe).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.mirror.source.brokers().any().await?.request(i16::MAX, TIMEOUT, request).await?;
        Ok(response.topics.iter().any(|one| one.error_code == ErrorCode::TopicAuthorizationFailed))
    }

    pub(super) async fn topic_settings(&mut self) -> Result<(), Error> {
        let mut names = self.own_topics();
        names.retain(|name| self.mirror.cluster().internal_topic(name).is_none());
        let mut described = describe(&self.mirror.source, &names, None).await?;
        for name in names {
            let text = match described.remove(&name) {
                Some(Err(ErrorCode::UnknownTopicOrPartition)) => continue,
                Some(Err(code)) => format!("the source answers {code}"),
                Some(Ok(entries)) if !entries.is_empty() => {
                    self.compare_settings(&name, &entries);
                    self.compare_target(&name).await?;
                    continue;
                }
                _ => "the source shows no settings".to_owned(),
            };
            self.found.add(Verdict::NotChecked, &name, "", text);
        }
        Ok(())
    }

    /// Reports a schedule whose target topic only the source has. Its pending records are copied with its log, but
    /// could not be delivered here.
    async fn compare_target(&mut self, topic: &Name) -> Result<(), Error> {
        let state = &self.view.image.state;
        let target =
            state.config(&ConfigResource::topic(topic.clone())).and_then(|own| Schedule::target_in(own));
        let Some(target) = target.filter(|target| state.topic_named(target).is_none()) else { return Ok(()) };
        let found = self.mirror.source.metadata(Some(&[target.into()])).await?.topics;
        if found.iter().any(|one| one.error_code != ErrorCode::UnknownTopicOrPartition) {
            let text = format!(
                "its pending records go to {target}, which `chronik mirror start {} --topic {target}` copies",
                self.mirror.name
            );
            self.found.add(Verdict::Missing, topic, Schedule::TARGET, text);
        }
        Ok(())
    }

    /// Compares the effective values of the settings that a mirror copies, and of all overrides on the source's topic.
    fn compare_settings(&mut self, topic: &Name, entries: &[DescribeConfigsResourceResult]) {
        let image = &self.view.image;
        let own = image.state.config(&ConfigResource::topic(topic.clone())).into_iter().flatten();
        let mut own: SortedMap<_, _> = own.map(|(key, value)| (key.to_string(), value.to_string())).collect();
        self.view.topics[topic].restore_limit(&mut own);
        let keys: Vec<&str> = entries.iter().map(|entry| &*entry.name).collect();
        let own =
            self.mirror.cluster().with_layers(image, |layers| describe_topic(&own, layers, Some(&keys)));
        let limit = entries.iter().find(|entry| &*entry.name == MAX_MESSAGE_BYTES);
        let limit: Option<u32> = limit.and_then(|entry| entry.value.as_deref()?.parse().ok());
        let is_fence = |key: &str| {
            key == MAX_MESSAGE_BYTES && limit.is_some_and(|limit| limit <= MARKER_BYTES)
                || key == COMPRESSION_TYPE && limit == Some(MARKER_BYTES)
        };
        for entry in entries {
            let key = &*entry.name;
            let matters =
                MirrorConfig::FOLLOWED.contains(&key) || entry.config_source == ConfigSource::Topic as i8;
            if !matters || is_fence(key) {
                continue;
            }
            let Some(there) = entry.value.as_deref() else { continue };
            self.found.compared += 1;
            let here = own.iter().find(|one| one.name == key).and_then(|one| one.value.as_deref());
            if here.is_some_and(|here| is_same(Scope::Topic, key, there, here)) {
                continue;
            }
            let is_harmless = self.view.config.topic_settings.contains_key(key)
                || STORAGE.iter().any(|prefix| key.starts_with(prefix))
                || key == "unclean.leader.election.enable" && here == Some("false")
                || here.is_some_and(|here| MirrorConfig::is_lower_limit(key, there, here));
            let difference = self.found.add_values(topic, key, there, here);
            if is_harmless {
                difference.impact = Impact::Nothing;
            }
        }
    }

    /// Checks that the source's schema topic is mirrored and served here. The schemas themselves are compared as
    /// records of that topic.
    pub(super) async fn schemas(&mut self) -> Result<(), Error> {
        let registry = self.mirror.cluster().options.registry.as_ref();
        let served = registry.map(|registry| &*registry.topic);
        let is_of_schemas = |name: &str| name == RegistryConfig::DEFAULT_TOPIC || Some(name) == served;
        let topics = survey(&self.mirror.source, None, is_of_schemas).await?.topics;
        if topics.is_empty() {
            self.cannot_know(
                "the source shows no topic with schemas; for a hosted registry see `chronik schema export`",
            );
        }
        for topic in topics {
            let name = &*topic.name;
            self.found.compared += 1;
            if !self.view.topics.contains_key(name) && !topic.is_copy_from_here() {
                self.found.add(Verdict::Missing, name, "", "the source's schemas are in this topic");
            } else if served != Some(name) {
                let text =
                    "no broker here serves these schemas; set chronik.registry.listener, or run a registry";
                self.found.add(Verdict::NotChecked, name, "", text).impact = Impact::Nothing;
            }
        }
        Ok(())
    }
}
