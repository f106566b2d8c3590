//! Creates, changes and deletes associations, which link the key or the value of a resource (a topic) to a subject.
//!
//! The changes to one resource succeed or fail together. A response lists only the associations that were created or
//! updated.

use std::sync::Arc;

use chronik_types::SortedSet;
use uuid::Builder;

use super::associations::{self, TOPIC, invalid};
use super::call::Call;
use super::register::{self, Submission};
use super::{Response, Right, delete};
use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::model::{Association, AssociationKey, Lifecycle, name};
use crate::record::{Key, Record};

/// The topic that a request is about.
struct Resource {
    name: String,
    namespace: String,
    id: String,
}

pub(super) fn create(call: &mut Call<'_>) -> Result<Response, Error> {
    let body = call.body()?;
    change(call, Fields::of("the body", &body)?, Some("CREATE")).map(Response::ok)
}

pub(super) fn upsert(call: &mut Call<'_>) -> Result<Response, Error> {
    let body = call.body()?;
    change(call, Fields::of("the body", &body)?, Some("UPSERT")).map(Response::ok)
}

pub(super) fn several(call: &mut Call<'_>) -> Result<Response, Error> {
    let body = call.body()?;
    let mut results = Vec::new();
    for part in associations::parts(&body)? {
        match change(call, part, None) {
            Err(error) if error.code == Code::Forbidden => return Err(error),
            result => results.push(result),
        }
    }
    call.is_partial = results.iter().any(Result::is_err);
    Ok(associations::multi_status(results))
}

pub(super) fn delete(call: &mut Call<'_>) -> Result<Response, Error> {
    let id = call.argument(0);
    let found = call
        .state
        .associations()
        .filter(|found| found.resource_id == id && associations::matches(call, found));
    let found: Vec<_> = found.cloned().collect();
    if found.is_empty() {
        return Err(Code::AssociationNotFound.with(format!("The resource '{id}' has no such association.")));
    }
    let cascades = call.flag("cascadeLifecycle");
    call.attempt(!call.flag("dryRun"), |call| {
        found.iter().try_for_each(|found| remove(call, found, cascades))
    })?;
    Ok(Response::no_content())
}

/// Applies the entries of one resource. If `operation` is `None`, each entry's `opType` is used.
fn change(call: &mut Call<'_>, fields: Fields<'_>, operation: Option<&'static str>) -> Result<Object, Error> {
    let required =
        |name| fields.text(name)?.filter(|text| !text.is_empty()).ok_or_else(|| invalid(name, "is missing"));
    let keeps = !call.flag("dryRun");
    let resource = Resource {
        name: required("resourceName")?,
        namespace: required("resourceNamespace")?,
        // A dry run needs no id, since its topic may not exist yet.
        id: if keeps { required("resourceId")? } else { fields.text("resourceId")?.unwrap_or_default() },
    };
    call.require_on(Right::AlterConfigs, Some(&resource.name), "An association")?;
    if fields.text("resourceType")?.is_some_and(|kind| kind != TOPIC) {
        return Err(invalid("resourceType", "must be 'topic'"));
    }
    let entries = fields.objects("associations", Ok)?;
    if entries.is_empty() {
        return Err(invalid("associations", "is missing or empty"));
    }
    let changed = call.attempt(keeps, |call| {
        let mut changed = Vec::new();
        let mut seen = SortedSet::new();
        for entry in entries {
            let kind = entry.text("associationType")?.unwrap_or_else(|| "value".to_owned());
            let own = entry.choice("opType", &["CREATE", "UPSERT", "DELETE"])?;
            let operation = operation.or(own).ok_or_else(|| invalid("opType", "is missing"))?;
            if kind != "key" && kind != "value" {
                return Err(invalid("associationType", "must be 'key' or 'value'"));
            } else if !seen.insert((kind.clone(), operation)) {
                return Err(invalid("associationType", &format!("is '{kind}' twice")));
            }
            let is_same = |found: &&Arc<Association>| {
                found.resource_id == resource.id && found.key.association_type == kind
            };
            let existing = call.state.associations().find(is_same).cloned();
            if operation != "DELETE" {
                changed.extend(put(
                    call,
                    &resource,
                    &kind,
                    entry,
                    existing.as_deref(),
                    operation == "UPSERT",
                )?);
            } else if let Some(existing) = existing {
                remove(call, &existing, entry.flag("cascadeLifecycle")? == Some(true))?;
            }
        }
        Ok(changed)
    })?;
    let resource = associations::resource(fields)?;
    Ok(if keeps { resource.with_all("associations", changed) } else { resource })
}

/// Returns the association that an entry asks for. Missing fields are taken from `changed`, the association that is
/// being updated.
fn wanted(
    call: &Call<'_>,
    resource: &Resource,
    kind: &str,
    entry: Fields<'_>,
    changed: Option<&Association>,
    is_upsert: bool,
) -> Result<Association, Error> {
    let has_schema = entry.object("schema", Ok)?.is_some();
    let lifecycle = match (Lifecycle::read(entry)?, changed) {
        (Some(lifecycle), _) => lifecycle,
        (None, Some(_)) if !has_schema => {
            return Err(invalid("lifecycle", "or 'schema' is needed for a change"));
        }
        (None, Some(changed)) => changed.lifecycle,
        (None, None) if has_schema => Lifecycle::Strong,
        (None, None) => Lifecycle::Weak,
    };
    let is_frozen = entry
        .flag("frozen")?
        .unwrap_or(changed.map_or(has_schema && !is_upsert, |changed| changed.is_frozen));
    let context = call.parameter("context").map_or_else(|| name::DEFAULT_CONTEXT.to_owned(), name::context);
    let default_subject =
        name::join(&name::context(&resource.namespace), &format!("{}-{kind}", resource.name));
    let subject = match (entry.text("subject")?.filter(|subject| !subject.is_empty()), changed) {
        (Some(subject), _) => name::canonical(&name::within(&context, &subject)),
        (None, Some(changed)) => changed.key.subject.clone(),
        (None, None) if lifecycle == Lifecycle::Weak => return Err(invalid("subject", "is needed for WEAK")),
        (None, None) => default_subject.clone(),
    };
    if lifecycle == Lifecycle::Weak && (has_schema || is_frozen) {
        return Err(invalid("lifecycle", "must be STRONG for an association that is frozen or has a schema"));
    } else if changed.is_some_and(|changed| changed.key.subject != subject) {
        return Err(invalid("subject", "cannot be changed"));
    } else if changed.is_some_and(|changed| changed.is_frozen != is_frozen) {
        return Err(invalid("frozen", "cannot be changed"));
    } else if has_schema && !is_frozen && !is_upsert {
        return Err(invalid("frozen", "must be true for an association that is created with a schema"));
    } else if is_frozen && changed.is_none() && subject != default_subject {
        return Err(invalid("subject", &format!("must be '{default_subject}' for a frozen association")));
    } else if lifecycle == Lifecycle::Weak && subject == default_subject {
        return Err(invalid(
            "subject",
            &format!("cannot be '{default_subject}' for WEAK: that one is the resource's own"),
        ));
    }
    let random = call.caller.random.wrapping_add(call.records.len() as u128).to_be_bytes();
    Ok(Association {
        key: AssociationKey {
            resource_name: resource.name.clone(),
            resource_namespace: resource.namespace.clone(),
            resource_type: TOPIC.to_owned(),
            association_type: kind.to_owned(),
            subject,
        },
        guid: changed.map_or_else(
            || Builder::from_random_bytes(random).into_uuid().to_string(),
            |old| old.guid.clone(),
        ),
        resource_id: resource.id.clone(),
        lifecycle,
        is_frozen,
        created_ms: call.caller.now_ms,
        updated_ms: call.caller.now_ms,
    })
}

/// Creates or changes an association. Returns its entry for the response, unless it stays as it is.
fn put(
    call: &mut Call<'_>,
    resource: &Resource,
    kind: &str,
    entry: Fields<'_>,
    existing: Option<&Association>,
    may_change: bool,
) -> Result<Option<Object>, Error> {
    let new = wanted(call, resource, kind, entry, if may_change { existing } else { None }, may_change)?;
    let subject = &new.key.subject;
    call.require(Right::AlterConfigs, subject)?;
    let is_unchanged = existing.is_some_and(|old| {
        (&old.key, old.lifecycle, old.is_frozen) == (&new.key, new.lifecycle, new.is_frozen)
    });
    if !is_unchanged && let Some(old) = existing {
        call.require_on(Right::AlterConfigs, Some(&old.key.resource_name), "An association")?;
        if !may_change {
            let message = format!("The resource '{}' already has a {kind} association.", resource.name);
            return Err(Code::ResourceHasAssociation.with(message));
        }
    }
    call.check_writable(subject)?;
    let is_other = |other: &&Arc<Association>| {
        other.key.subject == *subject && existing.is_none_or(|old| old.key != other.key)
    };
    let conflict =
        call.state.associations().filter(is_other).find_map(|other| match (new.lifecycle, other.lifecycle) {
            (Lifecycle::Strong, _) => Some((Code::SubjectHasAssociation, "an association")),
            (_, Lifecycle::Strong) => Some((Code::SubjectHasStrongAssociation, "a STRONG association")),
            _ => None,
        });
    if let Some((code, what)) = conflict {
        return Err(code.with(format!("Subject '{subject}' already has {what} with another resource.")));
    }
    if new.is_frozen && existing.is_none() && call.state.has_subject(subject, false) {
        return Err(invalid(
            "frozen",
            &format!("needs a subject without versions, and '{subject}' has some"),
        ));
    }
    let schema = match entry.object("schema", |schema| Submission::read(call, subject, schema))? {
        Some(mut submission) => {
            call.require(Right::Write, subject)?;
            submission.normalizes |= entry.flag("normalize")? == Some(true);
            let found = register::submit(call, subject, submission)?;
            Some(call.view_found(&found, true)?)
        }
        None if call.state.has_subject(subject, false) => None,
        None => {
            return Err(Code::SubjectHasNoVersion.with(format!("Subject '{subject}' has no live version.")));
        }
    };
    if is_unchanged {
        return Ok(None);
    }
    if let Some(renamed) = existing.filter(|old| old.key != new.key) {
        call.remove(&Key::Association(renamed.key.clone()))?;
    }
    call.store(subject, Record::association(&new))?;
    Ok(Some(associations::entry(&new, schema)))
}

/// Deletes an association. If it is STRONG and `cascades` is set, also deletes its subject permanently.
fn remove(call: &mut Call<'_>, association: &Association, cascades: bool) -> Result<(), Error> {
    let subject = &association.key.subject;
    call.require_on(Right::AlterConfigs, Some(&association.key.resource_name), "An association")?;
    if association.is_frozen && !cascades {
        return Err(Code::AssociationFrozen.with(format!(
            "The association with subject '{subject}' is frozen. Set cascadeLifecycle=true to delete both."
        )));
    }
    call.check_writable(subject)?;
    call.remove(&Key::Association(association.key.clone()))?;
    if cascades && association.lifecycle == Lifecycle::Strong {
        call.require(Right::Delete, subject)?;
        for is_permanent in [false, true] {
            if call.state.has_subject(subject, is_permanent) {
                delete::delete_subject(call, subject, is_permanent)?;
            }
        }
    }
    Ok(())
}
