//! The state of `chronik apply` while it builds its plan, and the options that say what it may delete.

use anyhow::Result;
use chronik_admin::mirror::{self, MirrorConfig};
use chronik_admin::schemas::Registry;
use chronik_admin::{Changes, Client, Owner, Source, note, tier};
use clap::builder::NonEmptyStringValueParser;

use super::change::Change;
use super::file::Declared;
use crate::options::connect::Connect;

/// What can be pruned. Every kind except `Settings` corresponds to a list in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    Topics,
    Schemas,
    Queues,
    Users,
    Quotas,
    Acls,
    Settings,
}

#[derive(clap::Args)]
pub struct Pruning {
    /// Delete what the file does not declare, of these kinds, separated by commas. Topics lose their records; settings
    /// are those of declared topics and queues
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    prune: Vec<Kind>,
    /// Prune only what has a name that begins with this; for an ACL, the name of its resource
    #[arg(long, value_name = "TEXT", requires = "prune", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
}

pub struct Planner<'a> {
    pub client: Client,
    /// Set if the plan concerns schemas.
    pub registry: Option<Registry>,
    pub connect: &'a Connect,
    pub declared: &'a Declared,
    pub pruning: &'a Pruning,
    /// Each change with its line in the printed diff. The line is empty for a change that is made only because the
    /// current value cannot be compared, such as a password.
    pub steps: Vec<(String, Change)>,
}

impl Pruning {
    pub fn has(&self, kind: Kind) -> bool {
        self.prune.contains(&kind)
    }

    /// Whether a resource of this kind and name is deleted if the file does not declare it.
    pub fn covers(&self, kind: Kind, name: &str) -> bool {
        self.has(kind) && name.starts_with(self.prefix.as_deref().unwrap_or_default())
    }

    /// Returns the names of the file's lists that are pruned.
    pub fn lists(&self) -> Vec<String> {
        let listed = self.prune.iter().filter(|kind| **kind != Kind::Settings);
        listed.map(|kind| format!("{kind:?}").to_lowercase()).collect()
    }
}

impl Planner<'_> {
    pub fn add(&mut self, line: String, change: Change) {
        self.steps.push((line, change));
    }

    /// Returns the changes that give a topic or a group the `wanted` settings, and a description of each. The cluster
    /// has validated them.
    pub fn settings(
        &mut self,
        owner: &Owner,
        name: &str,
        mut wanted: Vec<(String, String)>,
    ) -> Result<(Changes, Vec<String>)> {
        let mirrored = match owner {
            Owner::Topic(topic) => self.client.topic_state(topic)?,
            _ => None,
        };
        let mut own = self.client.settings(owner)?;
        // Leave a topic that is being restored alone. A restore marks its topics with a setting, and would stop filling
        // this one if that were removed.
        if tier::is_restored(&own, mirrored.as_ref()) {
            note!(
                "warning: topic {name} follows a bucket or is being restored, so its settings stay as they are"
            );
            return Ok((Vec::new(), Vec::new()));
        }
        own.retain(|setting| matches!(setting.source, Source::Topic | Source::Group));
        let value_of = |key: &str| own.iter().find(|setting| setting.name == key)?.value.as_deref();
        let filled = mirrored.filter(|of| of.state.is_read_only());
        if let Some(of) = &filled {
            let config = mirror::configs(&mut self.client)
                .unwrap_or_default()
                .into_iter()
                .find(|one| one.name == of.mirror);
            let is_chosen = |key: &str| {
                key != tier::READ_ONLY_KEY
                    && config.as_ref().is_some_and(|one| one.topic_settings.contains_key(key))
            };
            let follows =
                |(key, _): &mut (String, String)| MirrorConfig::FOLLOWED.contains(&&**key) && !is_chosen(key);
            for (key, value) in wanted.extract_if(.., follows) {
                if !value_of(&key).is_some_and(|before| is_same(before, &value)) {
                    note!(
                        "warning: {key} of topic {name} follows the source until mirror {} stops",
                        of.mirror
                    );
                }
            }
        }
        // Do not prune throttled replica lists, which are managed by the commands that move replicas.
        let is_pruned = |key: &&String| {
            self.pruning.covers(Kind::Settings, name)
                && filled.is_none()
                && !key.ends_with(".throttled.replicas")
                && wanted.iter().all(|(other, _)| other != *key)
        };
        let removed: Changes = own
            .iter()
            .map(|setting| &setting.name)
            .filter(is_pruned)
            .map(|key| (key.clone(), None))
            .collect();
        let set = wanted
            .into_iter()
            .filter(|(key, value)| !value_of(key).is_some_and(|before| is_same(before, value)));
        let changes: Changes = set.map(|(key, value)| (key, Some(value))).chain(removed).collect();
        let phrase = |(key, value): &(String, Option<String>)| {
            format!(
                "{key} {} -> {}",
                value_of(key).unwrap_or("(default)"),
                value.as_deref().unwrap_or("(default)")
            )
        };
        let phrases = changes.iter().map(phrase).collect();
        if !changes.is_empty() {
            self.client.check_settings(owner.clone(), changes.clone())?;
        }
        Ok((changes, phrases))
    }
}

/// Whether a value from DescribeConfigs equals the declared one. Brokers format every double with a fraction, so `1.0`
/// equals `1`.
fn is_same(described: &str, declared: &str) -> bool {
    described == declared
        || described.contains('.')
            && described.parse::<f64>().is_ok_and(|number| declared.parse() == Ok(number))
}
