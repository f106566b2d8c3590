//! Gives each table the schemas of its topic's own subjects, from this node's registry.

use std::sync::Arc;

use chronik_registry::framing::{Identifier, Part};
use chronik_registry::model::name;
use chronik_registry::{RegistryState, Version};
use chronik_registry_service::Registry;
use chronik_table::convert::{Lookup, Named};
use chronik_table_service::{SchemaLookup, SchemaSource};
use chronik_types::Name;
use futures_util::future::BoxFuture;

pub(super) struct TableSchemas(pub(super) Arc<Registry>);

impl TableSchemas {
    /// Whether a version's subject is named `<topic>-<record>`, where `<record>` is the name of a record type in its
    /// schema.
    fn is_record_subject(&self, state: &RegistryState, topic: &str, version: &Arc<Version>) -> bool {
        let record =
            name::plain(&version.subject).strip_prefix(topic).and_then(|rest| rest.strip_prefix('-'));
        let Some(record) = record.filter(|record| !["key", "value"].contains(record)) else { return false };
        self.0.parse(state, version).is_ok_and(|schema| {
            schema.message_indexes(record).is_some()
                || schema.plan(0, 1).is_ok_and(|plan| plan.shape.name.as_deref() == Some(record))
        })
    }

    /// Returns the version that a record's identifier refers to, if it is in one of the topic's own subjects:
    /// `<topic>-key`, `<topic>-value` or `<topic>-<record>` in the default schema context, or a subject that an
    /// alias or an association assigns to the topic.
    ///
    /// # Errors
    /// The identifier is ambiguous: each context has its own ids, and a record does not say which context it uses.
    fn own<'a>(
        &self,
        state: &'a RegistryState,
        (topic, part): (&str, Part),
        identifier: Identifier,
    ) -> Result<Option<&'a Arc<Version>>, String> {
        let subjects = state.assigned_subjects(topic, part);
        let by_name = part.subject(topic);
        let is_assigned = |version: &Version| subjects.iter().any(|subject| **subject == *version.subject);
        let is_of_topic = |version: &&Arc<Version>| {
            is_assigned(version)
                || name::plain(&version.subject) == by_name
                || self.is_record_subject(state, topic, version)
        };
        let all = state.contexts().flat_map(|context| state.identified(context, identifier));
        let all: Vec<_> = all.filter(is_of_topic).collect();
        if let Some([one, other]) = all.array_windows().find(|[one, other]| one.guid != other.guid) {
            let [one, other] = [&one.subject, &other.subject];
            return Err(format!(
                "{one} and {other} have different schemas with this id; delete one permanently"
            ));
        }
        Ok(all
            .into_iter()
            .rfind(|version| version.context() == name::DEFAULT_CONTEXT || is_assigned(version)))
    }

    /// Returns the latest version of one of the topic's own subjects, in any context. A soft-deleted one counts.
    fn latest_of_topic<'a>(
        &self,
        state: &'a RegistryState,
        topic: &str,
        part: Part,
    ) -> Option<&'a Arc<Version>> {
        let of_topic =
            state.subjects_of(topic, part).iter().find_map(|subject| state.versions(subject).last());
        let latest = state.subjects(name::ALL_CONTEXTS).filter_map(|(_, versions)| versions.last());
        of_topic.into_iter().chain(latest.filter(|it| self.is_record_subject(state, topic, it))).next()
    }
}

impl SchemaSource for TableSchemas {
    fn schemas(
        self: Arc<Self>,
        topic: Name,
        is_current: bool,
    ) -> BoxFuture<'static, Result<SchemaLookup, String>> {
        Box::pin(async move {
            // Without `is_current`, take the snapshot that exists now, if any: records without a schema must not wait
            // for a registry that is still loading.
            let snapshot = if is_current {
                Some(self.0.catch_up().await.map_err(|error| error.message)?)
            } else {
                self.0.snapshot()
            };
            let lookup = move |part, named: Named| {
                let Some(state) = snapshot.as_ref().map(|snapshot| &snapshot.state) else {
                    return Lookup::Unknown;
                };
                let version = match named {
                    Named::Id(identifier) => match self.own(state, (&topic, part), identifier) {
                        Ok(version) => version,
                        Err(why) => return Lookup::Unusable(why),
                    },
                    Named::Own => self.latest_of_topic(state, &topic, part),
                };
                match (version, named) {
                    (Some(version), _) if version.has_opaque_payloads() => Lookup::Opaque,
                    (Some(version), _) => self
                        .0
                        .parse(state, version)
                        .map_or_else(|error| Lookup::Unusable(error.message), Lookup::Found),
                    // This snapshot may be stale: a newer one may have the schema under one of the topic's subjects.
                    (None, _) if !is_current => Lookup::Unknown,
                    (None, Named::Own) => Lookup::Opaque,
                    (None, Named::Id(id)) if state.version_to_decode((&topic, part), id).is_some() => {
                        Lookup::Foreign
                    }
                    (None, Named::Id(_)) => Lookup::Unusable("it is not registered".to_owned()),
                }
            };
            Ok(Arc::new(lookup) as SchemaLookup)
        })
    }
}
