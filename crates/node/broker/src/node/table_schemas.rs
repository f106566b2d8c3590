//! Gives the tables the schemas of this node's registry.
//!
//! A table shows the names and symbols of every schema that a record names. So where ACLs are enforced, it gets only
//! the schemas of its own topic, and those that every user may read.

use std::net::Ipv4Addr;
use std::sync::Arc;

use chronik_broker_core::cluster::Cluster;
use chronik_config::{Decoding, TableConfig};
use chronik_metadata::cluster::ConfigResource;
use chronik_registry::api::{Access, Right, may_read};
use chronik_registry::framing::{Identifier, Part};
use chronik_registry::model::name;
use chronik_registry::validation::Subjects;
use chronik_registry::{State, Version};
use chronik_registry_service::Registry;
use chronik_security::Principal;
use chronik_security::acl::{self, Action, Requester};
use chronik_table::convert::{Lookup, Named};
use chronik_table_service::{SchemaLookup, SchemaSource};
use chronik_types::Name;
use chronik_types::acl::{Operation, ResourceType};
use futures_util::future::BoxFuture;

const FOREIGN: &str = "it belongs to another topic; register it under a subject of this one, or allow User:* to \
                       describe the other";

pub(super) struct TableSchemas {
    pub(super) registry: Arc<Registry>,
    pub(super) cluster: Arc<Cluster>,
}

/// The rights of the table of a topic.
struct TableAccess<'a>(&'a Cluster, &'a str);

impl Access for TableAccess<'_> {
    fn may(&self, _: Right, topic: Option<&str>) -> bool {
        let TableAccess(cluster, own) = *self;
        let (Some(rules), Some(name)) = (&cluster.options.authorizer, topic) else { return topic.is_some() };
        let anybody = Requester { principal: &Principal::user("*"), address: Ipv4Addr::UNSPECIFIED.into() };
        let action = Action { operation: Operation::Describe, resource: ResourceType::Topic, name };
        name == own || acl::authorize(rules, &cluster.image().state, anybody, action).is_allowed
    }
}

impl TableSchemas {
    fn may_use(&self, state: &State, (topic, part): (&str, Part), version: &Version, id: Identifier) -> bool {
        let is_allowed = |version: &Arc<Version>| {
            // The subject `TOPIC-RECORD`. The name of a record has no hyphen.
            let record =
                name::plain(&version.subject).strip_prefix(topic).and_then(|rest| rest.strip_prefix('-'));
            record.is_some_and(|record| !record.contains('-'))
                || may_read(state, &TableAccess(&self.cluster, topic), version)
        };
        // Equal schemas have one id, whatever their subjects are.
        state.version_of_record(topic, part, id, Subjects::OfTopic).is_some()
            || state.with_id(version.context(), version.id).iter().any(is_allowed)
    }
}

impl SchemaSource for TableSchemas {
    fn schemas(
        self: Arc<Self>,
        topic: Name,
        is_current: bool,
    ) -> BoxFuture<'static, Result<SchemaLookup, String>> {
        Box::pin(async move {
            // Records without a schema must not wait for a registry that is still loading.
            let snapshot = if is_current {
                Some(self.registry.catch_up().await.map_err(|error| error.message)?)
            } else {
                self.registry.snapshot()
            };
            let overrides =
                self.cluster.image().state.config(&ConfigResource::topic(Arc::clone(&topic))).cloned();
            let config = overrides.map(|own| TableConfig::resolve(&own));
            let has_framed_keys = config.is_some_and(|it| it.key == Decoding::Schema || it.unwraps_debezium);
            let lookup = move |part, named: Named<'_>| {
                let Some(state) = snapshot.as_ref().map(|snapshot| &snapshot.state) else {
                    return Lookup::Unknown;
                };
                let identifier = match named {
                    Named::Id(identifier) => identifier,
                    Named::Subject(_) if !is_current => return Lookup::Unknown,
                    Named::Subject(subject) => {
                        let versions = state.live(subject).rev().map(|one| (one, Identifier::Guid(one.guid)));
                        let usable =
                            versions.filter(|(one, id)| self.may_use(state, (&topic, part), one, *id));
                        return Lookup::Versions(usable.map(|(_, id)| id).collect());
                    }
                };
                // A binary key may begin like the id of any schema.
                if part == Part::Key
                    && !has_framed_keys
                    && state.version_of_record(&topic, part, identifier, Subjects::OfTopic).is_none()
                {
                    return if is_current { Lookup::Opaque } else { Lookup::Unknown };
                }
                match state.version_to_decode((&topic, part), identifier) {
                    Some(version) if version.has_opaque_payloads() => Lookup::Opaque,
                    // A later state may have it under the topic's subject.
                    Some(version) if !self.may_use(state, (&topic, part), version, identifier) => {
                        if is_current {
                            Lookup::Unusable(FOREIGN.to_owned())
                        } else {
                            Lookup::Unknown
                        }
                    }
                    Some(version) => self
                        .registry
                        .parse(state, version)
                        .map_or_else(|error| Lookup::Unusable(error.message), Lookup::Found),
                    None if is_current => Lookup::Unusable("it is not registered".to_owned()),
                    None => Lookup::Unknown,
                }
            };
            Ok(Arc::new(lookup) as SchemaLookup)
        })
    }
}
