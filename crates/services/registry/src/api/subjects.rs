//! Reads of subjects, their versions, and contexts.

use std::sync::Arc;

use chronik_schema::Json;
use chronik_types::SortedSet;

use super::call::Call;
use super::view::Shape;
use super::{Response, Right, tags};
use crate::error::{Code, Error};
use crate::model::name;
use crate::state::Version;

pub(super) fn list(call: &mut Call<'_>) -> Result<Response, Error> {
    let prefix = match (call.parameter("subjectPrefix"), &call.request.context) {
        (None, None) => name::ALL_CONTEXTS.to_owned(),
        (prefix, _) => call.qualified(prefix.unwrap_or_default()),
    };
    let with_deleted = call.flag("deleted");
    let only_deleted = call.flag("deletedOnly");
    let subjects = call.state.subjects(&prefix).filter(|(subject, versions)| {
        let is_deleted = versions.iter().all(|version| version.is_deleted);
        (if only_deleted { is_deleted } else { with_deleted || !is_deleted }) && call.may_describe(subject)
    });
    Ok(Response::ok(Json::array(call.page(subjects.map(|(subject, _)| subject), usize::MAX)?)))
}

pub(super) fn contexts(call: &mut Call<'_>) -> Result<Response, Error> {
    let prefix = call.parameter("contextPrefix").unwrap_or_default();
    let sees_all = call.caller.access.may(Right::Describe, None);
    let is_visible = |context: &str| {
        let scope = name::join(context, "");
        sees_all
            || scope.is_empty()
            || call.state.subjects(&scope).any(|(subject, _)| call.may_describe(subject))
    };
    let contexts = call.state.contexts().filter(|context| context.starts_with(prefix) && is_visible(context));
    Ok(Response::ok(Json::array(call.page(contexts, usize::MAX)?)))
}

pub(super) fn versions(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    call.require(Right::Describe, &subject)?;
    let [with_deleted, only_deleted, as_negative] =
        ["deleted", "deletedOnly", "deletedAsNegative"].map(|name| call.flag(name));
    if !call.state.has_subject(&subject, with_deleted || only_deleted) {
        return Err(Error::no_subject(&subject));
    }
    let numbers = call.state.versions(&subject).iter().filter_map(|version| match version.is_deleted {
        false => (!only_deleted).then_some(version.number.0),
        true if as_negative => Some(version.number.0.wrapping_neg()),
        true => (with_deleted || only_deleted).then_some(version.number.0),
    });
    Ok(Response::ok(Json::array(call.page(numbers, usize::MAX)?)))
}

/// Returns the subjects to search, in order: `subject` itself and, if it has no context prefix, the subjects of the
/// same name in the other contexts.
pub(super) fn candidates<'a>(call: &'a Call<'_>, subject: &'a str) -> impl Iterator<Item = String> {
    let others = call.state.contexts().skip(1).take_while(|_| !name::is_qualified(subject));
    [subject.to_owned()].into_iter().chain(others.map(|context| name::join(context, subject)))
}

/// Returns the version specified in the request's path.
pub(super) fn find<'a>(call: &'a Call<'_>, with_deleted: bool) -> Result<&'a Arc<Version>, Error> {
    let subject = call.subject();
    let number = call.version_number()?;
    let visible = |subject: String| {
        call.state.version(&subject, number).filter(|found| with_deleted || !found.is_deleted)
    };
    let found = candidates(call, &subject).find_map(visible);
    if !found.is_some_and(|found| call.may_read(found)) {
        call.require(Right::Describe, &subject)?;
    }
    found.ok_or_else(|| {
        if call.state.has_subject(&subject, with_deleted) {
            Error::no_version(&subject, call.argument(1))
        } else {
            Error::no_subject(&subject)
        }
    })
}

pub(super) fn version(call: &mut Call<'_>) -> Result<Response, Error> {
    let version = find(call, call.flag("deleted"))?;
    Ok(Response::ok(call.view(version, Shape::FULL)?.with("schemaTags", tags::find(call, version)?)))
}

pub(super) fn text(call: &mut Call<'_>) -> Result<Response, Error> {
    call.text(find(call, call.flag("deleted"))?).map(Response::text)
}

pub(super) fn referrers(call: &mut Call<'_>) -> Result<Response, Error> {
    let with_deleted = call.flag("deleted");
    let referrers = call.state.referrers(find(call, true)?).filter(|by| with_deleted || !by.is_deleted);
    let ids: SortedSet<_> = referrers.map(|by| (by.id, by.context())).collect();
    Ok(Response::ok(Json::array(call.page(ids.iter().map(|(id, _)| id.0), usize::MAX)?)))
}

pub(super) fn by_metadata(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    let with_deleted = call.flag("deleted");
    call.require(Right::Describe, &subject)?;
    if !call.state.has_subject(&subject, with_deleted) {
        return Err(Error::no_subject(&subject));
    }
    let has_all = |version: &Version| {
        let mut wanted = call.parameters("key").zip(call.parameters("value"));
        version.content.metadata.is_some()
            && wanted.all(|(key, value)| version.content.property(key) == Some(value))
    };
    let mut versions = call.state.versions(&subject).iter().rev();
    let found = versions.find(|version| (with_deleted || !version.is_deleted) && has_all(version));
    let missing =
        || Code::SchemaNotFound.with(format!("No version of subject '{subject}' has these properties."));
    Ok(Response::ok(call.view(found.ok_or_else(missing)?, Shape::FULL)?))
}
