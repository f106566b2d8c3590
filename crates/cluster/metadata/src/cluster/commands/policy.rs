//! Enforces `chronik.topic.rules`. Every command that creates or alters a topic for a client goes through [`Policy`].
//!
//! Internal topics are exempt, since no rule may keep the cluster from working.

use std::cell::RefCell;

use chronik_config::{Footprint, Lookup, RegistryConfig, TopicChange, TopicPolicy, Totals};
use chronik_types::{ErrorCode, Name, SortedMap};

use super::{CommandError, Context};
use crate::cluster::{ConfigResource, InternalTopic, Partition, configuration};

/// Applies `chronik.topic.rules` to the changes of one command.
pub(super) struct Policy<'a> {
    context: &'a Context<'a>,
    rules: TopicPolicy,
    principal: Option<Name>,
    totals: RefCell<Totals>,
    /// The topics that count towards a total and that the command has changed so far.
    changed: RefCell<SortedMap<Name, Footprint>>,
}

/// A change to a topic's footprint: the partitions, replicas and retention bytes that count towards the rules' totals.
#[derive(Clone, Copy)]
pub(super) enum Resize<'a> {
    /// More partitions, each with this many replicas. A new topic has these overrides.
    Add {
        partitions: usize,
        replicas: usize,
        overrides: Option<&'a dyn Lookup>,
    },
    Settings(&'a dyn Lookup),
    /// One partition gets this many replicas.
    Replicas(&'a Partition, usize),
}

impl<'a> Policy<'a> {
    pub(super) fn new(context: &'a Context<'a>, principal: Option<Name>) -> Self {
        let rules = TopicPolicy::resolve(&configuration::layers(context));
        Policy { context, rules, principal, totals: RefCell::default(), changed: RefCell::default() }
    }

    /// Checks a change against the rules that limit each single topic.
    pub(super) fn check(&self, topic: &str, change: TopicChange<'_>) -> Result<(), CommandError> {
        if self.is_exempt(topic) {
            return Ok(());
        }
        let checked =
            self.rules.check(topic, self.principal.as_deref(), change, &configuration::layers(self.context));
        checked.map_err(violation)
    }

    /// Checks a change against the rules that limit totals over several topics, and adds it to those totals for the
    /// rest of the command. Call this after all other checks, so that a refused change is not counted.
    pub(super) fn admit(&self, topic: &Name, resize: Resize<'_>) -> Result<(), CommandError> {
        let Some(change) = self.footprints(topic, resize) else { return Ok(()) };
        let selected = |selects: &dyn Fn(&str) -> bool| {
            let changed = self.changed.borrow();
            let new = changed.keys().filter(|name| self.context.state.topic_id(name).is_none());
            let names = self.context.state.topics().map(|topic| &topic.name).chain(new);
            names
                .filter(|name| selects(name) && !self.is_exempt(name))
                .map(|name| self.footprint(name))
                .collect()
        };
        let asked = (&**topic, self.principal.as_deref());
        self.totals.borrow_mut().check(&self.rules, asked, change, selected).map_err(violation)?;
        self.apply(topic, change);
        Ok(())
    }

    /// Adds a change to the totals without checking it.
    pub(super) fn count(&self, topic: &Name, resize: Resize<'_>) {
        if let Some(change) = self.footprints(topic, resize) {
            self.apply(topic, change);
        }
    }

    fn apply(&self, topic: &Name, change: [Footprint; 2]) {
        self.totals.borrow_mut().apply(&self.rules, topic, change);
        self.changed.borrow_mut().insert(topic.clone(), change[1]);
    }

    /// Returns a topic's footprint before and after a change, if it counts towards a total.
    fn footprints(&self, topic: &Name, resize: Resize<'_>) -> Option<[Footprint; 2]> {
        if !self.rules.has_totals_on(topic) || self.is_exempt(topic) {
            return None;
        }
        let layers = configuration::layers(self.context);
        let before = self.footprint(topic);
        let after = match resize {
            Resize::Add { partitions, replicas, overrides } => Footprint {
                partitions: before.partitions + partitions as u64,
                replicas: before.replicas + partitions as u64 * replicas as u64,
                ..overrides.map_or(before, |overrides| before.with_settings(overrides, &layers))
            },
            Resize::Settings(overrides) => before.with_settings(overrides, &layers),
            Resize::Replicas(partition, count) => {
                Footprint { replicas: before.replicas + count as u64 - target_replicas(partition), ..before }
            }
        };
        Some([before, after])
    }

    fn footprint(&self, name: &Name) -> Footprint {
        if let Some(changed) = self.changed.borrow().get(name) {
            return *changed;
        }
        let Some(topic) = self.context.state.topic_named(name) else { return Footprint::default() };
        let replicas = topic.partitions.values().map(target_replicas).sum();
        let overrides = configuration::overrides(self.context.state, &ConfigResource::topic(name.clone()));
        Footprint { partitions: topic.partitions.len() as u64, replicas, retention_bytes: None }
            .with_settings(overrides, &configuration::layers(self.context))
    }

    fn is_exempt(&self, topic: &str) -> bool {
        // Exempt the default topic of the schema registry even if this controller has no registry: it may be enabled
        // only on the brokers, or be an external one.
        let schemas =
            RegistryConfig::topic_in(&self.context.options.file).unwrap_or(RegistryConfig::DEFAULT_TOPIC);
        InternalTopic::find(topic, Some(schemas)).is_some()
    }
}

fn target_replicas(partition: &Partition) -> u64 {
    partition.replicas.iter().filter(|node| !partition.rare.removing_replicas.contains(node)).count() as u64
}

fn violation(message: String) -> CommandError {
    CommandError::new(ErrorCode::PolicyViolation, message)
}
