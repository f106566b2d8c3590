//! `/schemas`: reads by id and by GUID, and the listing of all versions.

use std::sync::Arc;

use chronik_schema::{Format, Json};
use chronik_types::{SortedMap, SortedSet};
use uuid::Uuid;

use super::call::Call;
use super::view::Shape;
use super::{Response, associations};
use crate::error::{Code, Error};
use crate::model::fields::Object;
use crate::model::{Association, Guid, name};
use crate::state::{Version, matches_prefix};

/// The most versions in one listing.
const LISTED_MAX: usize = 1000;

/// Returns the versions that have the id in the path, and the subject from the `subject` parameter, with its context
/// and with an alias resolved.
///
/// The `subject` parameter picks the context. A subject without a context is looked up in all contexts.
fn with_id<'a>(call: &'a Call<'_>) -> Result<(&'a [Arc<Version>], String), Error> {
    let id = call.id()?;
    let state = &*call.state;
    let subject =
        state.unaliased(name::canonical(&call.qualified(call.parameter("subject").unwrap_or_default())));
    let (context, plain) = name::split(&subject);
    if context == name::DEFAULT_CONTEXT && !plain.is_empty() {
        for context in state.contexts() {
            let there = name::join(context, plain);
            if state.versions(&there).iter().any(|version| version.id == id) {
                return Ok((state.with_id(context, id), there));
            }
        }
    }
    match state.with_id(context, id) {
        [] => Err(Code::SchemaNotFound.with(format!("Schema {id} not found."))),
        versions => Ok((versions, subject)),
    }
}

/// Picks the first of `versions` that the caller may read, preferring a live version to a soft-deleted one.
fn pick<'a>(call: &Call<'_>, versions: impl Iterator<Item = &'a Arc<Version>>) -> Option<&'a Arc<Version>> {
    let mut deleted = None;
    for version in versions.filter(|version| call.may_read(version)) {
        if !version.is_deleted {
            return Some(version);
        }
        deleted = deleted.or(Some(version));
    }
    deleted
}

fn forbidden() -> Error {
    Code::Forbidden
        .with("Reading this schema needs the operation Describe on the topic of one of its subjects.")
}

fn version_with_id<'a>(call: &'a Call<'_>) -> Result<&'a Arc<Version>, Error> {
    let (versions, subject) = with_id(call)?;
    let id = call.id()?;
    let of_subject = call.state.versions(&subject).iter().rev().filter(|version| version.id == id);
    pick(call, of_subject).or_else(|| pick(call, versions.iter().rev())).ok_or_else(forbidden)
}

pub(super) fn by_id(call: &mut Call<'_>) -> Result<Response, Error> {
    let version = version_with_id(call)?;
    let highest = call.flag("fetchMaxId").then(|| call.state.highest_id(version.context()).0);
    Ok(Response::ok(call.view(version, Shape::BY_ID)?.with("maxId", highest)))
}

pub(super) fn text_by_id(call: &mut Call<'_>) -> Result<Response, Error> {
    call.text(version_with_id(call)?).map(Response::text)
}

/// Returns one version for each subject that has the id: the one whose record came last.
fn uses<'a>(call: &'a Call<'_>) -> Result<Vec<&'a Arc<Version>>, Error> {
    let with_deleted = call.flag("deleted");
    let visible = with_id(call)?.0.iter().filter(|version| with_deleted || !version.is_deleted);
    let by_subject: SortedMap<_, _> = visible.map(|version| (&version.subject, version)).collect();
    call.page(by_subject.into_values().filter(|version| call.may_describe(&version.subject)), usize::MAX)
}

pub(super) fn subjects_of_id(call: &mut Call<'_>) -> Result<Response, Error> {
    Ok(Response::ok(Json::array(uses(call)?.iter().map(|version| &*version.subject))))
}

pub(super) fn versions_of_id(call: &mut Call<'_>) -> Result<Response, Error> {
    let pair =
        |of: &Arc<Version>| Object::default().with("subject", &*of.subject).with("version", of.number.0);
    Ok(Response::ok(Json::array(uses(call)?.into_iter().map(pair))))
}

fn with_guid<'a>(call: &'a Call<'_>) -> impl Iterator<Item = &'a [Arc<Version>]> {
    let guid = Uuid::try_parse(call.argument(0)).ok().map(Guid);
    let ids = guid.into_iter().flat_map(|guid| call.state.ids_of(guid));
    ids.map(|(context, id)| call.state.with_id(context, id))
}

pub(super) fn by_guid(call: &mut Call<'_>) -> Result<Response, Error> {
    let mut versions = with_guid(call).flat_map(|versions| versions.iter().rev()).peekable();
    if versions.peek().is_none() {
        return Err(Code::SchemaNotFound.with(format!("Schema {} not found.", call.argument(0))));
    }
    Ok(Response::ok(call.view(pick(call, versions).ok_or_else(forbidden)?, Shape::BY_GUID)?))
}

pub(super) fn ids_of_guid(call: &mut Call<'_>) -> Result<Response, Error> {
    let readable = with_guid(call).filter_map(|versions| pick(call, versions.iter()));
    let pair = |of: &Arc<Version>| Object::default().with("context", of.context()).with("id", of.id.0);
    Ok(Response::ok(Json::array(readable.map(pair))))
}

pub(super) fn types(_: &mut Call<'_>) -> Result<Response, Error> {
    Ok(Response::ok(Json::array(Format::ALL.map(Format::name))))
}

pub(super) fn list(call: &mut Call<'_>) -> Result<Response, Error> {
    let state = &*call.state;
    let prefix = call.qualified(call.parameter("subjectPrefix").unwrap_or_default());
    let mut aliases: SortedMap<String, Vec<&str>> = SortedMap::new();
    if call.flag("aliases") {
        for (alias, subject) in state.aliases() {
            aliases.entry(subject).or_default().extend(Some(alias).filter(|alias| call.may_describe(alias)));
        }
    }
    let mut associated: SortedMap<&str, Vec<&Association>> = SortedMap::new();
    let by_association = ["associationType", "resourceType", "lifecycle"]
        .into_iter()
        .any(|name| call.parameter(name).is_some());
    for association in state.associations().filter(|of| by_association && associations::is_selected(call, of))
    {
        associated.entry(&association.key.subject).or_default().push(association);
    }
    let by_alias =
        aliases.iter().filter(|(_, aliases)| aliases.iter().any(|alias| matches_prefix(alias, &prefix)));
    let subjects = state.subjects(&prefix).map(|(subject, _)| subject);
    let subjects: SortedSet<&str> = subjects.chain(by_alias.map(|(subject, _)| &**subject)).collect();
    let with_deleted = call.flag("deleted");
    let latest_only = call.flag("latestOnly");
    let versions = subjects
        .into_iter()
        .filter(|subject| (!by_association || associated.contains_key(subject)) && call.may_describe(subject))
        .flat_map(|subject| {
            let visible =
                state.versions(subject).iter().filter(|version| with_deleted || !version.is_deleted);
            visible.clone().skip(if latest_only { visible.count().saturating_sub(1) } else { 0 })
        })
        .filter(|version| {
            let rules = version.content.rule_set.as_deref();
            call.parameter("ruleType").is_none_or(|wanted| rules.is_some_and(|rules| rules.has_type(wanted)))
        });
    let entry = |version: &Arc<Version>| {
        let associations = associated.get(&*version.subject).into_iter().flatten();
        let related = Object::default()
            .with_all("aliases", aliases.get(&*version.subject).into_iter().flatten().copied())
            .with_all("associations", associations.map(|association| association.to_json()));
        Ok(call.view(version, Shape::FULL)?.merged(call.show(related)?))
    };
    let entries: Result<Vec<_>, Error> = call.page(versions, LISTED_MAX)?.into_iter().map(entry).collect();
    Ok(Response::ok(Json::array(entries?)))
}
