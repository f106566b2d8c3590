//! Begins to mirror topics: a broker finds them at the source, and the controller creates them.

use anyhow::{Result, bail};
use chronik_calls::{ListSourceTopics, StartMirrorTopics};
use chronik_config::RegistryConfig;
use chronik_metadata::mirror::{Refusal, SourceTopic, Survey};
use chronik_types::Millis;

use super::{Mirror, MirrorConfig, NOTICE_PAUSE, NOTICED_WITHIN, fitting, is_pattern};
use crate::text::{named, time};
use crate::{Client, Error, Owner, platform};

const SCHEMAS: &str = RegistryConfig::DEFAULT_TOPIC;

/// What to mirror.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// Topic names and patterns. The mirror stores the patterns, to match topics that are created at the source later.
    pub topics: Vec<String>,
    /// The timestamp from which to copy; `None` copies all records.
    pub from: Option<Millis>,
    /// Whether this is a failback, in which topics that accept writes here become copies of the source again.
    pub is_failback: bool,
}

impl Start {
    /// Parses where a copy begins: `earliest`, `latest`, or a [`time::moment`].
    ///
    /// # Errors
    /// The text is none of these. The message shows the forms.
    pub fn beginning(text: &str) -> Result<Option<Millis>, String> {
        match text {
            "earliest" => Ok(None),
            "latest" => Ok(Some(platform::now())),
            _ => time::moment(text).map(Some).map_err(|how| format!("{how}, or earliest or latest")),
        }
    }
}

/// The outcome of a [`Start`].
#[derive(Debug, Default)]
pub struct Started {
    /// The selected topics that are now mirrored, including any that already were.
    pub topics: Vec<SourceTopic>,
    pub refusals: Vec<Refusal>,
    /// Whether the source has a schema registry topic that was not selected, and so is not mirrored.
    pub leaves_schemas: bool,
}

impl Mirror {
    /// Starts each topic independently of the others.
    ///
    /// # Errors
    /// The source cannot be reached or lacks a named topic, or the controller refuses the whole request.
    pub fn start(&self, client: &mut Client, start: &Start) -> Result<Started> {
        let wants_schemas = self.config.selects(&start.topics, SCHEMAS);
        let mut survey = self.survey(client, [&start.topics[..], &[SCHEMAS.to_owned()]].concat())?;
        let unwanted = survey.topics.extract_if(.., |topic| topic.name == SCHEMAS && !wants_schemas).count();
        let leaves_schemas = unwanted > 0 && self.topics.iter().all(|one| one.topic.name != SCHEMAS);
        self.ensure_found(&survey, &start.topics)?;
        let refusals = self.create(client, &survey, start)?;
        survey.topics.retain(|topic| refusals.iter().all(|one| one.topic != topic.name));
        // Store the patterns only after the topics exist. Otherwise the brokers would start the matching topics
        // themselves, from the beginning and not from `start.from`.
        let mut patterns = self.config.topics.clone();
        patterns.extend(
            start.topics.iter().filter(|one| is_pattern(one) && !self.config.topics.contains(one)).cloned(),
        );
        if refusals.is_empty() || !survey.topics.is_empty() {
            self.keep_patterns(client, &patterns)?;
        }
        Ok(Started { topics: survey.topics, refusals, leaves_schemas })
    }

    /// Removes the mirror's patterns, so that new topics of the source are not copied. Also switches off forwarding for
    /// topics that are started later.
    ///
    /// # Errors
    /// The cluster refuses the change.
    pub(super) fn forget_patterns(&self, client: &mut Client) -> Result<(), Error> {
        self.keep_patterns(client, &[])?;
        self.forward_new_topics(client, false)
    }

    /// Replaces the patterns by which new topics of the source are mirrored.
    pub(super) fn keep_patterns(&self, client: &mut Client, patterns: &[String]) -> Result<(), Error> {
        if patterns == self.config.topics {
            return Ok(());
        }
        let value = Some(patterns.join(",")).filter(|value| !value.is_empty());
        client.alter_settings(&[(Owner::AllBrokers, vec![(MirrorConfig::key(self.name(), "topics"), value)])])
    }

    pub(super) fn survey(&self, client: &mut Client, topics: Vec<String>) -> Result<Survey, Error> {
        let query = ListSourceTopics { mirror: self.name().to_owned(), topics };
        let deadline = platform::elapsed() + NOTICED_WITHIN;
        loop {
            match client.retry(|client| client.ask_mirror(None, &query)) {
                Err(Error::Mirror(why))
                    if why.starts_with("There is no mirror") && platform::elapsed() < deadline =>
                {
                    client.sleep(NOTICE_PAUSE);
                }
                answer => return answer,
            }
        }
    }

    /// Checks that every topic name in `wanted` exists at the source. Patterns are skipped.
    pub(super) fn ensure_found(&self, survey: &Survey, wanted: &[String]) -> Result<()> {
        let is_missing =
            |name: &&String| !is_pattern(name) && survey.topics.iter().all(|one| one.name != **name);
        let missing: Vec<String> = wanted.iter().filter(is_missing).cloned().collect();
        if !missing.is_empty() {
            bail!(
                "the source has no topic {}, or does not let the mirror describe it; see `chronik mirror check {}`",
                named(&missing),
                self.name()
            );
        }
        Ok(())
    }

    pub(super) fn create(
        &self,
        client: &mut Client,
        survey: &Survey,
        start: &Start,
    ) -> Result<Vec<Refusal>, Error> {
        let mut refusals = Vec::new();
        let mut topics = &survey.topics[..];
        while !topics.is_empty() {
            let (part, rest) =
                topics.split_at(fitting(&mut topics.iter().map(|one| one.partitions.max(0) as usize)));
            let survey = Survey { cluster_id: survey.cluster_id.clone(), topics: part.to_vec() };
            let from_ms = start.from.map(|from| from.0);
            let call = StartMirrorTopics {
                mirror: self.name().to_owned(),
                survey,
                from_ms,
                is_failback: start.is_failback,
            };
            refusals.extend(client.change_mirror(&call)?);
            topics = rest;
        }
        Ok(refusals)
    }
}
