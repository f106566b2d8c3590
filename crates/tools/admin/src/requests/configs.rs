//! DescribeConfigs (32) and IncrementalAlterConfigs (44): the settings of topics, groups and brokers.

use chronik_types::{ErrorCode, Name, NodeId, SortedMap, SortedSet};
use chronik_wire::messages::describe_configs_request::DescribeConfigsResource;
use chronik_wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use chronik_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use chronik_wire::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use super::{Client, Error, Topic};

const DESCRIBE_VERSION_MAX: i16 = 4;
const ALTER_VERSION_MAX: i16 = 1;
/// The most resources in one request. Each has dozens of configs in a response, and may take several metadata records.
const OWNERS_MAX: usize = 1000;
/// `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// `ConfigResource.Type.GROUP`.
const GROUP: i8 = 32;

/// The resource that a config belongs to (`ConfigResource.Type`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Owner {
    Topic(String),
    Group(String),
    Broker(NodeId),
    /// The cluster-wide default for brokers that do not override it.
    AllBrokers,
}

impl Owner {
    fn code(&self) -> i8 {
        match self {
            Owner::Topic(_) => 2,
            Owner::Group(_) => GROUP,
            Owner::Broker(_) | Owner::AllBrokers => 4,
        }
    }

    fn name(&self) -> Name {
        (match self {
            Owner::Topic(name) | Owner::Group(name) => name.clone(),
            Owner::Broker(id) => id.to_string(),
            Owner::AllBrokers => String::new(),
        })
        .into()
    }

    /// Returns the resource's name for use in messages.
    pub fn shown(&self) -> String {
        match self {
            Owner::Topic(name) => format!("topic {name}"),
            Owner::Group(name) => format!("group {name}"),
            Owner::Broker(id) => format!("broker {id}"),
            Owner::AllBrokers => "all brokers".to_owned(),
        }
    }
}

/// Where a value comes from (`DescribeConfigsResponse.ConfigSource`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Topic,
    Group,
    Broker,
    AllBrokers,
    File,
    Default,
    Other,
}

impl Source {
    /// Returns the source with this code.
    pub fn of(code: i8) -> Source {
        match code {
            1 => Source::Topic,
            2 => Source::Broker,
            3 => Source::AllBrokers,
            4 => Source::File,
            5 => Source::Default,
            8 => Source::Group,
            _ => Source::Other,
        }
    }

    /// Returns the source's name in text and JSON output.
    pub fn word(self) -> &'static str {
        match self {
            Source::Topic => "topic",
            Source::Group => "group",
            Source::Broker => "broker",
            Source::AllBrokers => "all brokers",
            Source::File => "file",
            Source::Default => "default",
            Source::Other => "other",
        }
    }
}

/// A config entry.
#[derive(Debug, Clone)]
pub struct Setting {
    pub name: String,
    /// `None` if the config is unset or sensitive.
    pub value: Option<String>,
    pub source: Source,
    /// Whether the config cannot be changed while the broker runs.
    pub read_only: bool,
}

/// Config changes for one resource: each key with its new value, or `None` to delete the override.
pub type Changes = Vec<(String, Option<String>)>;

type Values = SortedMap<String, String>;

impl Client {
    /// Returns all effective configs of a resource.
    ///
    /// # Errors
    /// No broker answers, a resource does not exist, or the user may not describe its configs.
    pub fn settings(&mut self, owner: &Owner) -> Result<Vec<Setting>, Error> {
        let found = self.settings_of(std::slice::from_ref(owner), None)?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the configs of each resource: those named in `keys`, or all. At most one of the resources may be a
    /// broker.
    ///
    /// # Errors
    /// No broker answers, a resource does not exist, or the user may not describe its configs.
    pub fn settings_of(
        &mut self,
        owners: &[Owner],
        keys: Option<&[&'static str]>,
    ) -> Result<Vec<Vec<Setting>>, Error> {
        let mut found = Vec::new();
        for part in owners.chunks(OWNERS_MAX) {
            let setting = |config: DescribeConfigsResourceResult| Setting {
                name: config.name.to_string(),
                value: config.value.map(|value| value.to_string()),
                source: Source::of(config.config_source),
                read_only: config.read_only,
            };
            let described = self.describe_configs(part, keys, false)?;
            found.extend(described.into_iter().map(|configs| configs.into_iter().map(setting).collect()));
        }
        Ok(found)
    }

    /// Like [`Client::settings`], but returns the broker's raw entries, each with its synonyms.
    ///
    /// # Errors
    /// As [`Client::settings`].
    pub fn settings_with_synonyms(
        &mut self,
        owner: &Owner,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
        Ok(self.describe_configs(std::slice::from_ref(owner), None, true)?.concat())
    }

    fn describe_configs(
        &mut self,
        owners: &[Owner],
        keys: Option<&[&'static str]>,
        include_synonyms: bool,
    ) -> Result<Vec<Vec<DescribeConfigsResourceResult>>, Error> {
        let keys = keys.map(|keys| keys.iter().map(|key| (*key).into()).collect::<Vec<_>>());
        // Only the broker itself knows its static configs, so the request must go to it.
        let broker = owners.iter().find_map(|owner| match owner {
            Owner::Broker(id) => Some(*id),
            _ => None,
        });
        self.retry(|client| {
            let resources = owners.iter().map(|owner| DescribeConfigsResource {
                resource_type: owner.code(),
                resource_name: owner.name(),
                configuration_keys: keys.clone(),
            });
            let request = DescribeConfigsRequest {
                resources: resources.collect(),
                include_synonyms,
                ..Default::default()
            };
            let response = match broker {
                Some(id) => {
                    client.metadata(Some(&[]), false)?;
                    client.call_node(id, DESCRIBE_VERSION_MAX, |_| request)?
                }
                None => client.call_any(DESCRIBE_VERSION_MAX, |_| request)?,
            };
            let mut results = response.results.into_iter();
            let found = owners.iter().map(|owner| {
                let result = results.next().unwrap_or_default();
                let subject = format!("configuration of {}", owner.shown());
                Error::check(subject, result.error_code, result.error_message.as_deref())?;
                Ok(result.configs)
            });
            found.collect()
        })
    }

    /// Returns the values that each topic has for `keys`, or the error with which it was answered.
    ///
    /// # Errors
    /// No broker answers.
    pub fn topic_values(
        &mut self,
        topics: &[&str],
        keys: &[&str],
    ) -> Result<Vec<Result<Values, ErrorCode>>, Error> {
        let mut found = Vec::new();
        for part in topics.chunks(OWNERS_MAX) {
            let request = |_| describe_topics(part, keys);
            for result in self.retry(|client| client.call_any(DESCRIBE_VERSION_MAX, request))?.results {
                let values = result
                    .configs
                    .iter()
                    .filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())));
                found.push(if result.error_code.is_none() {
                    Ok(values.collect())
                } else {
                    Err(result.error_code)
                });
            }
        }
        Ok(found)
    }

    /// Returns those of `topics` whose configs the user may not describe.
    ///
    /// # Errors
    /// No broker answers.
    pub fn topics_with_hidden_settings(&mut self, topics: &[Topic]) -> Result<SortedSet<String>, Error> {
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let answers = self.topic_values(&names, &["cleanup.policy"])?;
        let answers = topics.iter().zip(answers);
        let hidden = answers.filter(|(_, answer)| matches!(answer, Err(ErrorCode::TopicAuthorizationFailed)));
        Ok(hidden.map(|(topic, _)| topic.name.clone()).collect())
    }

    /// Returns the synonyms of `keys` for each topic, as `broker` sees them: every value that is set at topic or broker
    /// level, including overridden ones. The entry is `None` for a topic that the user may not describe.
    pub(crate) fn topic_synonyms(
        &mut self,
        broker: NodeId,
        topics: &[&str],
        keys: &[&str],
    ) -> Result<Vec<Option<Vec<Setting>>>, Error> {
        let mut found = Vec::new();
        for part in topics.chunks(OWNERS_MAX) {
            let request =
                |_| DescribeConfigsRequest { include_synonyms: true, ..describe_topics(part, keys) };
            let response = self.call_node(broker, DESCRIBE_VERSION_MAX, request)?;
            for result in response.results {
                let settings = result.configs.iter().flat_map(|config| &config.synonyms).map(|one| Setting {
                    name: one.name.to_string(),
                    value: one.value.as_ref().map(ToString::to_string),
                    source: Source::of(one.source),
                    read_only: false,
                });
                // A default that the broker's file gives in hours or minutes is listed without synonyms. Add it as if
                // the file had set the `log.` key.
                let inherited =
                    result.configs.iter().filter(|config| config.synonyms.is_empty()).map(|one| Setting {
                        name: format!("log.{}", one.name),
                        value: one.value.as_ref().map(ToString::to_string),
                        source: Source::File,
                        read_only: true,
                    });
                found.push(result.error_code.is_none().then(|| settings.chain(inherited).collect()));
            }
        }
        Ok(found)
    }

    /// Returns the value of one config; `None` if it is unset or empty, or the broker does not know it.
    ///
    /// # Errors
    /// No broker answers, a resource does not exist, or the user may not describe its configs.
    pub fn setting(&mut self, owner: Owner, key: &'static str) -> Result<Option<String>, Error> {
        let mut found = self.settings_of(&[owner], Some(&[key]))?.into_iter().flatten();
        let value = found.find(|setting| setting.name == key).and_then(|setting| setting.value);
        Ok(value.filter(|value| !value.is_empty()))
    }

    /// Like [`Client::setting`], but prefers a value in `changes`, which the broker may not have applied yet.
    ///
    /// # Errors
    /// No broker answers, a resource does not exist, or the user may not describe its configs.
    pub fn setting_after(
        &mut self,
        owner: Owner,
        key: &'static str,
        changes: &Changes,
    ) -> Result<Option<String>, Error> {
        match changes.iter().find(|(changed, _)| changed == key) {
            Some((_, Some(value))) => Ok(Some(value.clone())),
            _ => self.setting(owner, key),
        }
    }

    /// Returns the groups that have configs of their own, whether or not they exist (ListConfigResources).
    ///
    /// # Errors
    /// No broker answers, or the cluster refuses the request.
    pub fn configured_groups(&mut self) -> Result<Vec<String>, Error> {
        // Version 0 has no `resource_types`, and lists only subscriptions to client metrics.
        let response = self.call_any(1, |version| ListConfigResourcesRequest {
            resource_types: if version >= 1 { vec![GROUP] } else { Vec::new() },
        })?;
        Error::check("the groups with settings", response.error_code, None)?;
        let groups = response.config_resources.iter().filter(|resource| resource.resource_type == GROUP);
        Ok(groups.map(|group| group.resource_name.to_string()).collect())
    }

    /// Alters configs. The changes to each resource are applied atomically.
    ///
    /// # Errors
    /// No broker answers, or a change is refused. Other resources may have been changed.
    pub fn alter_settings(&mut self, owners: &[(Owner, Changes)]) -> Result<(), Error> {
        owners.chunks(OWNERS_MAX).try_for_each(|part| self.alter_configs(part, false))
    }

    /// Asks whether the cluster would accept these changes, without making them.
    ///
    /// # Errors
    /// The cluster would refuse the change, or no broker answers.
    pub fn check_settings(&mut self, owner: Owner, changes: Changes) -> Result<(), Error> {
        self.alter_configs(&[(owner, changes)], true)
    }

    fn alter_configs(&mut self, owners: &[(Owner, Changes)], validate_only: bool) -> Result<(), Error> {
        self.retry(|client| {
            let resources = owners.iter().map(|(owner, changes)| AlterConfigsResource {
                resource_type: owner.code(),
                resource_name: owner.name(),
                configs: changes.iter().map(change).collect(),
            });
            let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only };
            // Any broker forwards the request to the controller, but a broker's own configs can only be validated by
            // that broker.
            let own = match owners {
                [(Owner::Broker(id), _)] => client.brokers()?.contains(id).then_some(*id),
                _ => None,
            };
            let response = match own {
                Some(id) => client.call_node(id, ALTER_VERSION_MAX, |_| request)?,
                None => client.call_any(ALTER_VERSION_MAX, |_| request)?,
            };
            for answered in response.responses.iter().filter(|answered| !answered.error_code.is_none()) {
                let is_it = |owner: &&Owner| {
                    owner.code() == answered.resource_type && owner.name() == answered.resource_name
                };
                let owner = owners.iter().map(|(owner, _)| owner).find(is_it);
                let subject = owner.map_or_else(String::new, Owner::shown);
                Error::check(subject, answered.error_code, answered.error_message.as_deref())?;
            }
            Ok(())
        })
    }
}

fn describe_topics(topics: &[&str], keys: &[&str]) -> DescribeConfigsRequest {
    let resource = |name: &&str| DescribeConfigsResource {
        resource_type: Owner::Topic(String::new()).code(),
        resource_name: (*name).into(),
        configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
    };
    DescribeConfigsRequest { resources: topics.iter().map(resource).collect(), ..Default::default() }
}

fn change((key, value): &(String, Option<String>)) -> AlterableConfig {
    AlterableConfig {
        name: key.as_str().into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.clone().map(Name::from),
    }
}
