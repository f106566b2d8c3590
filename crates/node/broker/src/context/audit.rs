//! What the audit log records besides decisions: the values that a request changes, and who reads which topic.
//!
//! Values are written before the request takes effect, so that a client cannot avoid the entry by disconnecting. Each
//! has its own line, so that a long value cannot push another beyond the length at which texts are cut. Keys and
//! partitions that are repeated or unknown are only counted, so that a request cannot fill the log with them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use chronik_config::{AlterOp, Scope, find, matches_pattern};
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_runtime::audit::{AuditedAction, Outcome, bounded};
use chronik_security::acl::Action;
use chronik_security::sasl::Mechanism;
use chronik_security::sasl::scram::Hash;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{Name, PartitionIndex};
use chronik_wire::messages::AlterClientQuotasRequest;
use chronik_wire::{ApiKey, Request};
use parking_lot::Mutex;

use super::RequestContext;

pub(crate) const ALTER_CLUSTER: Action<'static> = on_cluster(Operation::Alter);

const DEFAULT: &str = "(default)";
/// A client that keeps reading a topic gets one line in this time.
const READ_INTERVAL: Duration = Duration::from_mins(1);
/// The most readers that are remembered. With more, lines are repeated sooner.
const READERS_MAX: usize = 50_000;

/// The user, address, API and topic of a read.
type Reader = (Name, IpAddr, &'static str, Name);

/// When the current interval began, and the readers that have their line in it.
#[derive(Default)]
pub(crate) struct AuditedReads(Mutex<(Duration, BTreeSet<Reader>)>);

impl AuditedReads {
    fn is_first(&self, reader: Reader, now: Duration) -> bool {
        let (since, readers) = &mut *self.0.lock();
        if now >= *since + READ_INTERVAL || readers.len() >= READERS_MAX {
            *since = now;
            readers.clear();
        }
        readers.insert(reader)
    }
}

const fn on_cluster(operation: Operation) -> Action<'static> {
    Action { operation, resource: ResourceType::Cluster, name: CLUSTER_NAME }
}

fn on_topic(operation: Operation, name: &str) -> Action<'_> {
    Action { operation, resource: ResourceType::Topic, name }
}

fn on_group(operation: Operation, name: &str) -> Action<'_> {
    Action { operation, resource: ResourceType::Group, name }
}

/// Returns a value as the audit log may show it, or `None` for an unknown key, which may be a misspelt password.
fn shown(kind: ResourceKind, key: &str, value: Option<&str>) -> Option<String> {
    let scope = match kind {
        ResourceKind::Topic => Scope::Topic,
        ResourceKind::Group => Scope::Group,
        ResourceKind::ClientMetrics => Scope::ClientMetrics,
        ResourceKind::Broker | ResourceKind::Other(_) => Scope::Broker,
        ResourceKind::BrokerLogger => return Some(value.unwrap_or(DEFAULT).to_owned()),
    };
    let key = find(scope, key)?;
    Some(
        value
            .map_or(Some(DEFAULT.to_owned()), |value| key.shown(value.trim()))
            .unwrap_or("[hidden]".to_owned()),
    )
}

impl RequestContext {
    /// Audits a permitted operation if it reads records of a topic in `chronik.audit.reads`.
    pub(super) fn audit_read(&self, operation: Operation, resource: ResourceType, name: &str) {
        let cluster = self.cluster();
        let is_audited = (operation, resource) == (Operation::Read, ResourceType::Topic)
            && cluster.options.audited_reads.iter().any(|pattern| matches_pattern(pattern, name))
            && (self.is_http
                || matches!(self.header.api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ChronikCall));
        let reader = || (self.principal.name.clone(), self.address, self.api_name(), bounded(&name).into());
        if is_audited && self.shared.audited_reads.is_first(reader(), cluster.env.elapsed()) {
            self.audit(Outcome::Read(AuditedAction {
                operation: &operation,
                resource: &resource,
                name,
                detail: None,
            }));
        }
    }

    /// Audits one value of a permitted change.
    pub(crate) fn audit_value(&self, action: Action<'_>, value: &dyn Display) {
        let Action { operation, resource, name } = &action;
        self.audit(Outcome::Change(AuditedAction { operation, resource, name, detail: Some(value) }));
    }

    /// Audits the values in one of Kafka's requests. The handlers for ACLs do that themselves, after parsing them.
    pub(super) fn audit_values(&self, request: &Request) {
        if self.cluster().options.audit_log.is_none() {
            return;
        }
        let mut values = Values { context: self, lines: BTreeMap::new(), left_out: None };
        values.of_settings(request);
        values.of_partitions(request);
        values.of_cluster(request);
        for ((.., key), (action, value)) in values.lines {
            self.audit_value(action, &format_args!("{key}{value}"));
        }
        if let Some((action, count)) = values.left_out {
            self.audit_value(
                action,
                &format_args!("{count} more values, for keys or partitions that are repeated or unknown"),
            );
        }
    }
}

/// The values that a request asks for, and that its client may change.
struct Values<'a> {
    context: &'a RequestContext,
    /// The last value of each key of each resource.
    lines: BTreeMap<(ResourceType, &'a str, String), (Action<'a>, String)>,
    /// How many other values there are, and the action of the first.
    left_out: Option<(Action<'a>, usize)>,
}

impl<'a> Values<'a> {
    /// Adds keys with their values. `None` stands for an unknown key or partition.
    fn add(&mut self, action: Action<'a>, values: impl IntoIterator<Item = Option<(String, String)>>) {
        let may = |it: Action<'_>| self.context.may(it.operation, it.resource, it.name);
        if !(may(action) || action.operation == Operation::Create && may(on_cluster(Operation::Create))) {
            return;
        }
        for value in values {
            let insert =
                |(key, value)| self.lines.insert((action.resource, action.name, key), (action, value));
            if value.map(insert).is_none_or(|replaced| replaced.is_some()) {
                self.left_out.get_or_insert((action, 0)).1 += 1;
            }
        }
    }

    fn add_texts(&mut self, action: Action<'a>, texts: impl IntoIterator<Item = String>) {
        self.add(action, texts.into_iter().map(|text| Some((text, String::new()))));
    }

    fn add_partitions(
        &mut self,
        action: Action<'a>,
        topic: &str,
        values: impl Iterator<Item = (PartitionIndex, String)>,
    ) {
        let image = self.context.image();
        let known = image.state.topic_named(topic);
        let values = values.map(|(index, value)| {
            known?.partitions.get(index).map(|_| (format!("{topic}-{index}: "), value))
        });
        self.add(action, values);
    }

    fn add_settings(
        &mut self,
        (kind, name): (i8, &'a str),
        replaces_all: bool,
        changes: impl Iterator<Item = (&'a str, i8, Option<&'a str>)>,
    ) {
        let kind = ResourceKind::from_code(kind);
        let operation = Operation::AlterConfigs;
        let (action, place) = match kind {
            ResourceKind::Topic => (on_topic(operation, name), String::new()),
            ResourceKind::Group => (on_group(operation, name), String::new()),
            ResourceKind::Broker if name.is_empty() => (on_cluster(operation), "all brokers: ".to_owned()),
            _ => (on_cluster(operation), format!("{kind:?} {name:.100}: ")),
        };
        let image = self.context.image();
        let stored = image.state.config(&ConfigResource::new(kind, name));
        let values = changes.map(|(key, operation, value)| {
            let (sign, value) = match AlterOp::from_code(operation)? {
                AlterOp::Set => ("=", value),
                AlterOp::Delete => ("=", None),
                AlterOp::Append => ("+=", value),
                AlterOp::Subtract => ("-=", value),
            };
            let before = stored.and_then(|stored| shown(kind, key, Some(stored.get(key)?)));
            let before = before.map(|before| format!(" (was {before:.500})")).unwrap_or_default();
            Some((format!("{place}{key}{sign}"), shown(kind, key, value)? + &before))
        });
        self.add(action, values);
        self.add_texts(action, replaces_all.then(|| format!("{place}all other settings={DEFAULT}")));
    }

    fn of_settings(&mut self, request: &'a Request) {
        match request {
            Request::IncrementalAlterConfigs(request) if !request.validate_only => {
                for one in &request.resources {
                    let changes = one
                        .configs
                        .iter()
                        .map(|key| (&*key.name, key.config_operation, key.value.as_deref()));
                    self.add_settings((one.resource_type, &one.resource_name), false, changes);
                }
            }
            Request::AlterConfigs(request) if !request.validate_only => {
                for one in &request.resources {
                    let changes =
                        one.configs.iter().map(|key| (&*key.name, AlterOp::Set as i8, key.value.as_deref()));
                    self.add_settings((one.resource_type, &one.resource_name), true, changes);
                }
            }
            Request::CreateTopics(request) if !request.validate_only => {
                for topic in &request.topics {
                    let shape =
                        format!("{} replication.factor={}", topic.num_partitions, topic.replication_factor);
                    let settings = topic.configs.iter().map(|key| {
                        Some((
                            format!("{}=", key.name),
                            shown(ResourceKind::Topic, &key.name, key.value.as_deref())?,
                        ))
                    });
                    let values = settings.chain([Some(("partitions=".to_owned(), shape))]);
                    self.add(on_topic(Operation::Create, &topic.name), values);
                }
            }
            Request::CreatePartitions(request) if !request.validate_only => {
                for topic in &request.topics {
                    self.add_texts(
                        on_topic(Operation::Alter, &topic.name),
                        [format!("partitions={}", topic.count)],
                    );
                }
            }
            _ => {}
        }
    }

    fn of_partitions(&mut self, request: &'a Request) {
        use Operation::{Delete, Read};
        match request {
            Request::DeleteRecords(request) => {
                // Of several offsets for a partition the highest has the effect. -1 is the high watermark.
                let all = request
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(|one| (&topic.name, one)));
                let mut all: Vec<_> = all.collect();
                all.sort_by_key(|(_, one)| one.offset.0.cast_unsigned());
                for (topic, one) in all {
                    let value = (one.partition_index, format!("delete before {}", one.offset));
                    self.add_partitions(on_topic(Delete, topic), topic, std::iter::once(value));
                }
            }
            Request::AlterShareGroupOffsets(request) => {
                for topic in &request.topics {
                    let values = topic
                        .partitions
                        .iter()
                        .map(|one| (one.partition_index, format!("start at {}", one.start_offset)));
                    self.add_partitions(on_group(Read, &request.group_id), &topic.topic_name, values);
                }
            }
            Request::DeleteShareGroupOffsets(request) => {
                let image = self.context.image();
                let topics = request.topics.iter().map(|topic| image.state.topic_named(&topic.topic_name));
                let values =
                    topics.map(|topic| Some((topic?.name.to_string(), ": delete the offsets".to_owned())));
                self.add(on_group(Delete, &request.group_id), values);
            }
            Request::OffsetDelete(request) => {
                for topic in &request.topics {
                    let values = topic
                        .partitions
                        .iter()
                        .map(|one| (one.partition_index, "delete the offset".to_owned()));
                    self.add_partitions(on_group(Delete, &request.group_id), &topic.name, values);
                }
            }
            Request::AlterPartitionReassignments(request) => {
                for topic in &request.topics {
                    let values = topic.partitions.iter().map(|one| {
                        let ids =
                            one.replicas.as_ref().map(|ids| ids.iter().map(|id| id.0).collect::<Vec<_>>());
                        (
                            one.partition_index,
                            ids.map_or("cancel".to_owned(), |ids| format!("replicas={ids:?}")),
                        )
                    });
                    self.add_partitions(ALTER_CLUSTER, &topic.name, values);
                }
            }
            Request::AlterReplicaLogDirs(request) => {
                for (path, topic) in
                    request.dirs.iter().flat_map(|dir| dir.topics.iter().map(|one| (&dir.path, one)))
                {
                    let values =
                        topic.partitions.iter().map(|index| (*index, format!("move to {path:.500}")));
                    self.add_partitions(ALTER_CLUSTER, &topic.name, values);
                }
            }
            Request::ElectLeaders(request) => {
                let kind = if request.election_type == 0 { "preferred election" } else { "unclean election" };
                self.add_texts(
                    ALTER_CLUSTER,
                    request.topic_partitions.is_none().then(|| format!("all partitions: {kind}")),
                );
                for one in request.topic_partitions.iter().flatten() {
                    self.add_partitions(
                        ALTER_CLUSTER,
                        &one.topic,
                        one.partitions.iter().map(|index| (*index, kind.to_owned())),
                    );
                }
            }
            _ => {}
        }
    }

    fn of_cluster(&mut self, request: &Request) {
        let texts = match request {
            Request::AlterClientQuotas(request) if !request.validate_only => return self.of_quotas(request),
            Request::AlterUserScramCredentials(request) => {
                let deleted = request.deletions.iter().map(|one| ("delete", one.mechanism, &one.name));
                let set = request.upsertions.iter().map(|one| ("set", one.mechanism, &one.name));
                let texts = deleted.chain(set).filter_map(|(verb, mechanism, user)| {
                    Some(format!(
                        "{verb} the {} password of {user}",
                        Mechanism::Scram(Hash::from_code(mechanism)?)
                    ))
                });
                return self.add_texts(ALTER_CLUSTER, texts);
            }
            Request::UpdateFeatures(request) if !request.validate_only => request
                .feature_updates
                .iter()
                .map(|one| format!("{}={}", one.feature, one.max_version_level))
                .collect(),
            Request::UnregisterBroker(request) => vec![format!("node {}", request.broker_id)],
            Request::UnregisterController(request) => vec![format!("node {}", request.controller_id)],
            Request::AddRaftVoter(request) => vec![format!("node {}", request.voter_id)],
            Request::RemoveRaftVoter(request) => vec![format!("node {}", request.voter_id)],
            _ => return,
        };
        self.add_texts(ALTER_CLUSTER, texts);
    }

    fn of_quotas(&mut self, request: &AlterClientQuotasRequest) {
        for entry in &request.entries {
            let parts = entry.entity.iter().map(|part| {
                format!("{} {}", part.entity_type, part.entity_name.as_deref().unwrap_or(DEFAULT))
            });
            let entity = bounded(&parts.collect::<Vec<_>>().join(", "));
            let texts = entry.ops.iter().map(|change| {
                let value = if change.remove { DEFAULT.to_owned() } else { change.value.to_string() };
                format!("{}={value} for {entity}", change.key)
            });
            self.add_texts(on_cluster(Operation::AlterConfigs), texts);
        }
    }
}
