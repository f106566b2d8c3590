//! What the audit log records besides decisions: the values that a request changes, and who reads which topic.
//!
//! Values are written before the request takes effect, so that a client cannot avoid the entry by disconnecting. Each
//! has its own line, so that a long value cannot push another beyond the length at which texts are cut.

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::net::IpAddr;
use std::time::Duration;

use chronik_config::{AlterOp, Scope, find, matches_pattern};
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_runtime::audit::{AuditedAction, Outcome, bounded};
use chronik_security::acl::Action;
use chronik_security::sasl::Mechanism;
use chronik_security::sasl::scram::Hash;
use chronik_types::Name;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::{AlterClientQuotasRequest, AlterUserScramCredentialsRequest};
use chronik_wire::{ApiKey, Request};
use parking_lot::Mutex;

use super::RequestContext;

pub(crate) const ALTER_CLUSTER: Action<'static> = on_cluster(Operation::Alter);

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

/// Returns a value as the audit log may show it. An unknown key may be a misspelt password.
fn shown(kind: ResourceKind, key: &str, value: Option<&str>) -> String {
    let Some(value) = value else { return "(default)".to_owned() };
    let scope = match kind {
        ResourceKind::Topic => Scope::Topic,
        ResourceKind::Group => Scope::Group,
        ResourceKind::ClientMetrics => Scope::ClientMetrics,
        ResourceKind::Broker | ResourceKind::Other(_) => Scope::Broker,
        ResourceKind::BrokerLogger => return value.to_owned(),
    };
    find(scope, key).and_then(|key| key.shown(value)).unwrap_or_else(|| "[hidden]".to_owned())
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

    /// Audits the values of a change, unless its handler is going to refuse the client.
    fn audit_each(&self, action: Action<'_>, values: impl IntoIterator<Item = String>) {
        if self.may(action.operation, action.resource, action.name) {
            values.into_iter().for_each(|value| self.audit_value(action, &value));
        }
    }

    /// Audits parts of a request field by field. They must hold no secret.
    fn audit_parts<T: Debug>(&self, action: Action<'_>, parts: impl IntoIterator<Item = T>) {
        self.audit_each(action, parts.into_iter().map(|part| bounded(&format_args!("{part:?}"))));
    }

    /// Audits the values in one of Kafka's requests. The handlers for ACLs do that themselves, after parsing them.
    pub(super) fn audit_values(&self, request: &Request) {
        use Operation::{Alter, Delete, Read};
        if self.cluster().options.audit_log.is_none() {
            return;
        }
        match request {
            Request::IncrementalAlterConfigs(request) if !request.validate_only => {
                for one in &request.resources {
                    let changes = one.configs.iter().filter_map(|key| {
                        Some((&*key.name, AlterOp::from_code(key.config_operation)?, key.value.as_deref()))
                    });
                    self.audit_settings(one.resource_type, &one.resource_name, changes);
                }
            }
            Request::AlterConfigs(request) if !request.validate_only => {
                for one in &request.resources {
                    let changes =
                        one.configs.iter().map(|key| (&*key.name, AlterOp::Set, key.value.as_deref()));
                    let others = ("all other settings", AlterOp::Delete, None);
                    self.audit_settings(one.resource_type, &one.resource_name, changes.chain([others]));
                }
            }
            Request::CreateTopics(request) if !request.validate_only => {
                request.topics.iter().for_each(|topic| self.audit_new_topic(topic));
            }
            Request::CreatePartitions(request) if !request.validate_only => {
                for topic in &request.topics {
                    self.audit_each(on_topic(Alter, &topic.name), [format!("partitions={}", topic.count)]);
                }
            }
            Request::DeleteRecords(request) => {
                for topic in &request.topics {
                    self.audit_parts(on_topic(Delete, &topic.name), &topic.partitions);
                }
            }
            Request::AlterClientQuotas(request) if !request.validate_only => self.audit_quotas(request),
            Request::AlterUserScramCredentials(request) => self.audit_passwords(request),
            Request::AlterShareGroupOffsets(it) => self.audit_parts(on_group(Read, &it.group_id), &it.topics),
            Request::DeleteShareGroupOffsets(it) => {
                self.audit_parts(on_group(Delete, &it.group_id), &it.topics)
            }
            Request::OffsetDelete(it) => self.audit_parts(on_group(Delete, &it.group_id), &it.topics),
            Request::AlterPartitionReassignments(it) => self.audit_parts(ALTER_CLUSTER, &it.topics),
            Request::AlterReplicaLogDirs(it) => self.audit_parts(ALTER_CLUSTER, &it.dirs),
            Request::UpdateFeatures(it) if !it.validate_only => {
                self.audit_parts(ALTER_CLUSTER, &it.feature_updates)
            }
            Request::ElectLeaders(it) => self.audit_parts(ALTER_CLUSTER, [it]),
            Request::UnregisterBroker(it) => self.audit_parts(ALTER_CLUSTER, [it]),
            Request::UnregisterController(it) => self.audit_parts(ALTER_CLUSTER, [it]),
            Request::AddRaftVoter(it) => self.audit_parts(ALTER_CLUSTER, [it]),
            Request::RemoveRaftVoter(it) => self.audit_parts(ALTER_CLUSTER, [it]),
            _ => {}
        }
    }

    fn audit_settings<'a>(
        &self,
        kind: i8,
        name: &str,
        changes: impl Iterator<Item = (&'a str, AlterOp, Option<&'a str>)>,
    ) {
        let kind = ResourceKind::from_code(kind);
        let operation = Operation::AlterConfigs;
        let (action, place) = match kind {
            ResourceKind::Topic => (on_topic(operation, name), String::new()),
            ResourceKind::Group => (on_group(operation, name), String::new()),
            ResourceKind::Broker if name.is_empty() => (on_cluster(operation), "all brokers: ".to_owned()),
            _ => (on_cluster(operation), format!("{kind:?} {name:.100}: ")),
        };
        let image = self.image();
        let stored = image.state.config(&ConfigResource::new(kind, name));
        let lines = changes.map(|(key, operation, value)| {
            let (sign, value) = match operation {
                AlterOp::Set => ("=", value),
                AlterOp::Delete => ("=", None),
                AlterOp::Append => ("+=", value),
                AlterOp::Subtract => ("-=", value),
            };
            let before = stored.and_then(|stored| stored.get(key));
            let before = before.map(|before| format!(" (was {})", shown(kind, key, Some(before))));
            format!(
                "{place}{key}{sign}{}{}",
                shown(kind, key, value.map(str::trim)),
                before.unwrap_or_default()
            )
        });
        self.audit_each(action, lines);
    }

    fn audit_new_topic(&self, topic: &CreatableTopic) {
        let action = on_topic(Operation::Create, &topic.name);
        if ![action, on_cluster(Operation::Create)]
            .iter()
            .any(|it| self.may(it.operation, it.resource, it.name))
        {
            return;
        }
        let CreatableTopic { num_partitions, replication_factor, .. } = topic;
        self.audit_value(
            action,
            &format_args!("partitions={num_partitions} replication.factor={replication_factor}"),
        );
        for config in &topic.configs {
            let value = shown(ResourceKind::Topic, &config.name, config.value.as_deref().map(str::trim));
            self.audit_value(action, &format_args!("{}={value}", config.name));
        }
    }

    fn audit_quotas(&self, request: &AlterClientQuotasRequest) {
        for entry in &request.entries {
            let parts = entry.entity.iter().map(|part| {
                format!("{} {}", part.entity_type, part.entity_name.as_deref().unwrap_or("(default)"))
            });
            let entity = bounded(&parts.collect::<Vec<_>>().join(", "));
            let lines = entry.ops.iter().map(|change| {
                let value = if change.remove { "(default)".to_owned() } else { change.value.to_string() };
                format!("{}={value} for {entity}", change.key)
            });
            self.audit_each(on_cluster(Operation::AlterConfigs), lines);
        }
    }

    fn audit_passwords(&self, request: &AlterUserScramCredentialsRequest) {
        let deleted = request.deletions.iter().map(|one| ("delete", one.mechanism, &one.name));
        let set = request.upsertions.iter().map(|one| ("set", one.mechanism, &one.name));
        let lines = deleted.chain(set).filter_map(|(verb, mechanism, user)| {
            Some(format!("{verb} the {} password of {user}", Mechanism::Scram(Hash::from_code(mechanism)?)))
        });
        self.audit_each(ALTER_CLUSTER, lines);
    }
}
