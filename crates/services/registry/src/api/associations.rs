//! The endpoints that read associations, which link the key or the value of a topic to a subject.
//!
//! Serializers ask for the associations of their topic before anything else, and fail on any status but 200
//! and 404. So a caller without rights gets an empty list, never a refusal.

use std::sync::Arc;

use chronik_schema::Json;

use super::call::Call;
use super::view::Shape;
use super::{Response, Right};
use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::model::{Association, VersionNumber};

pub(super) const TOPIC: &str = "topic";
/// In a request, the namespace that matches all.
const ANY_NAMESPACE: &str = "-";

pub(super) fn invalid(member: &str, problem: &str) -> Error {
    Code::InvalidAssociation.with(format!("Invalid association: '{member}' {problem}."))
}

fn is_visible(call: &Call<'_>, association: &Association) -> bool {
    call.caller.access.may(Right::Describe, Some(&association.key.resource_name))
}

/// Returns whether an association passes the filters in the query.
pub(super) fn matches(call: &Call<'_>, association: &Association) -> bool {
    let passes = |name, value: &str| {
        call.parameter(name).is_none_or(str::is_empty) || call.parameters(name).any(|wanted| wanted == value)
    };
    passes("resourceType", &association.key.resource_type)
        && passes("associationType", &association.key.association_type)
        && passes("lifecycle", association.lifecycle.name())
}

/// Returns whether a listing shows an association.
pub(super) fn is_selected(call: &Call<'_>, association: &Association) -> bool {
    matches(call, association) && is_visible(call, association)
}

fn list<'a>(call: &Call<'_>, found: impl Iterator<Item = &'a Arc<Association>>) -> Result<Response, Error> {
    let found = found.take_while(|_| call.check_time().is_ok());
    let page = call.page(found.filter(|association| is_selected(call, association)), usize::MAX)?;
    let shown: Result<Vec<_>, Error> =
        page.iter().map(|association| call.show(association.to_json())).collect();
    Ok(Response::ok(Json::array(shown?)))
}

fn named<'a>(
    call: &'a Call<'_>,
    namespace: &'a str,
    topic: &'a str,
) -> impl Iterator<Item = &'a Arc<Association>> {
    let all = call.state.associations_of(topic);
    all.filter(move |found| namespace == ANY_NAMESPACE || found.key.resource_namespace == namespace)
}

pub(super) fn of_name(call: &mut Call<'_>) -> Result<Response, Error> {
    list(call, named(call, call.argument(0), call.argument(1)))
}

pub(super) fn of_id(call: &mut Call<'_>) -> Result<Response, Error> {
    list(call, call.state.associations().filter(|found| found.resource_id == call.argument(0)))
}

pub(super) fn of_subject(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.scope();
    list(call, call.state.associations().filter(|found| found.key.subject == subject))
}

/// Builds an association's entry for a response about a single resource.
pub(super) fn entry(association: &Association, schema: Option<Object>) -> Object {
    Object::default()
        .with("subject", &*association.key.subject)
        .with("associationType", &*association.key.association_type)
        .with("lifecycle", association.lifecycle.name())
        .with("frozen", association.is_frozen)
        .with("schema", schema)
}

/// Starts a response object with the request's resource name, namespace, id and type.
pub(super) fn resource(fields: Fields<'_>) -> Result<Object, Error> {
    let mut object = Object::default();
    for name in ["resourceName", "resourceNamespace", "resourceId"] {
        object = object.with(name, fields.text(name)?);
    }
    Ok(object.with("resourceType", fields.text("resourceType")?.as_deref().unwrap_or(TOPIC)))
}

/// Answers a request of several parts, each with a `result` or an `error`.
pub(super) fn multi_status(results: Vec<Result<Object, Error>>) -> Response {
    let results = results.into_iter().map(|result| match result {
        Ok(result) => Object::default().with("result", result),
        Err(error) => Object::default().with("error", super::error_json(&error)),
    });
    Response { status: 207, ..Response::ok(Object::default().with("results", Json::array(results))) }
}

/// Returns the parts of a batch request.
pub(super) fn parts(body: &Json) -> Result<Vec<Fields<'_>>, Error> {
    const PARTS_MAX: usize = 100;
    let parts = Fields::of("the body", body)?.objects("requests", Ok)?;
    if parts.len() > PARTS_MAX {
        return Err(invalid("requests", "may have at most 100 entries"));
    }
    Ok(parts)
}

pub(super) fn of_several(call: &mut Call<'_>) -> Result<Response, Error> {
    Ok(multi_status(parts(&call.body()?)?.into_iter().map(|part| of_part(call, part)).collect()))
}

fn of_part(call: &Call<'_>, fields: Fields<'_>) -> Result<Object, Error> {
    call.check_time()?;
    let topic = fields.text("resourceName")?.unwrap_or_default();
    let namespace = fields.text("resourceNamespace")?;
    let mut found: Vec<_> = match fields.text("resourceId")? {
        Some(id) => call.state.associations().filter(|found| found.resource_id == id).collect(),
        None => named(call, namespace.as_deref().unwrap_or(ANY_NAMESPACE), &topic).collect(),
    };
    let types = fields.set("associationTypes")?;
    let lifecycle = fields.text("lifecycle")?;
    found.retain(|found| {
        (types.is_empty() || types.contains(&found.key.association_type))
            && lifecycle.as_deref().is_none_or(|wanted| wanted == found.lifecycle.name())
            && is_visible(call, found)
    });
    let with_schema = |found: &&Arc<Association>| {
        let latest = call.state.version(&found.key.subject, VersionNumber::LATEST);
        let latest = latest.filter(|latest| call.flag("includeSchemas") && call.may_read(latest));
        let schema = latest.map(|latest| call.view(latest, Shape::FULL)).transpose()?;
        Ok(call.show(entry(found, None))?.with("schema", schema))
    };
    let entries: Vec<Object> = found.iter().map(with_schema).collect::<Result<_, Error>>()?;
    Ok(resource(fields)?
        .with("resourceName", found.first().map(|first| &*first.key.resource_name))
        .with("resourceNamespace", found.first().map(|first| &*first.key.resource_namespace))
        .with("resourceId", found.first().map(|first| &*first.resource_id))
        .with_all("associations", entries))
}
