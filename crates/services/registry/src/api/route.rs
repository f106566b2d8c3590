//! The table of paths, and how a request is matched against it.

use percent_encoding::percent_decode_str;

use super::call::Call;
use super::request::Request;
use super::{
    Response, associate, associations, compatibility, delete, lookup, register, schemas, settings, subjects,
};
use crate::error::{Code, Error};
use crate::model::name;

type Handler = fn(&mut Call<'_>) -> Result<Response, Error>;

/// Method, path, what it does, and its handler. The first path that matches counts.
#[rustfmt::skip]
const ROUTES: &[(&str, &str, &str, Handler)] = &[
    ("GET", "/schemas/ids/{id}", "Get a schema by its id", schemas::by_id),
    ("GET", "/schemas/ids/{id}/schema", "Get the text of a schema by its id", schemas::text_by_id),
    ("GET", "/schemas/ids/{id}/subjects", "List the subjects that have an id", schemas::subjects_of_id),
    ("GET", "/schemas/ids/{id}/versions", "List the versions that have an id", schemas::versions_of_id),
    ("GET", "/schemas/guids/{guid}", "Get a schema by its GUID", schemas::by_guid),
    ("GET", "/schemas/guids/{guid}/ids", "List the ids of a GUID", schemas::ids_of_guid),
    ("GET", "/schemas/types", "List the formats", schemas::types),
    ("GET", "/schemas", "List schemas", schemas::list),
    ("GET", "/subjects", "List subjects", subjects::list),
    ("POST", "/subjects/{subject}", "Look up a schema in a subject", lookup::lookup),
    ("DELETE", "/subjects/{subject}", "Delete a subject", delete::subject),
    ("GET", "/subjects/{subject}/metadata", "Get the newest version with some properties", subjects::by_metadata),
    ("GET", "/subjects/{subject}/versions", "List the versions of a subject", subjects::versions),
    ("POST", "/subjects/{subject}/versions", "Register a schema", register::register),
    ("GET", "/subjects/{subject}/versions/{version}", "Get a version", subjects::version),
    ("DELETE", "/subjects/{subject}/versions/{version}", "Delete a version", delete::version),
    ("GET", "/subjects/{subject}/versions/{version}/schema", "Get the text of a version", subjects::text),
    ("GET", "/subjects/{subject}/versions/{version}/referencedby", "List the ids that refer to a version", subjects::referrers),
    ("POST", "/subjects/{subject}/versions/{version}/tags", "Register a version with other tags", register::edit_tags),
    ("POST", "/compatibility/subjects/{subject}/versions", "Test a schema as a registration would", compatibility::with_subject),
    ("POST", "/compatibility/subjects/{subject}/versions/{version}", "Test a schema against a version", compatibility::with_version),
    ("GET", "/config", "Get the config of the default context", settings::config),
    ("PUT", "/config", "Change the config of the default context", settings::set_config),
    ("DELETE", "/config", "Remove the config of the default context", settings::delete_config),
    ("GET", "/config/{subject}", "Get the config of a subject or context", settings::config),
    ("PUT", "/config/{subject}", "Change the config of a subject or context", settings::set_config),
    ("DELETE", "/config/{subject}", "Remove the config of a subject or context", settings::delete_config),
    ("GET", "/mode", "Get the mode of the default context", settings::mode),
    ("PUT", "/mode", "Set the mode of the default context", settings::set_mode),
    ("DELETE", "/mode", "Remove the mode of the default context", settings::delete_mode),
    ("GET", "/mode/{subject}", "Get the mode of a subject or context", settings::mode),
    ("PUT", "/mode/{subject}", "Set the mode of a subject or context", settings::set_mode),
    ("DELETE", "/mode/{subject}", "Remove the mode of a subject or context", settings::delete_mode),
    ("GET", "/contexts", "List contexts", subjects::contexts),
    ("DELETE", "/contexts/{context}", "Delete an empty context", delete::context),
    ("GET", "/associations/resources/{namespace}/{topic}", "List the associations of a topic", associations::of_name),
    ("GET", "/associations/resources/{resourceId}", "List the associations of a resource", associations::of_id),
    ("PUT", "/associations/resources/{resourceId}", "Create or change associations", associate::upsert),
    ("DELETE", "/associations/resources/{resourceId}", "Delete associations", associate::delete),
    ("GET", "/associations/subjects/{subject}", "List the associations of a subject", associations::of_subject),
    ("POST", "/associations", "Create associations", associate::create),
    ("POST", "/associations:batchGet", "Get the associations of several resources", associations::of_several),
    ("POST", "/associations:batchMutate", "Change the associations of several resources", associate::several),
    ("GET", "/", "Check that the registry answers", settings::root),
    ("POST", "/", "Check that the registry answers", settings::root),
    ("GET", "/v1/metadata/id", "Get the cluster's id", settings::cluster_id),
    ("GET", "/v1/metadata/version", "Get the server's version", settings::server_version),
    ("GET", "/v1/metadata/deployment", "Get the deployment's attributes", settings::deployment),
];

/// Returns the method, path and summary of every operation.
pub fn routes() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    ROUTES.iter().map(|(method, path, summary, _)| (*method, *path, *summary))
}

/// The registry's own media type.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const MEDIA_TYPES: [&str; 3] = [CONTENT_TYPE, "application/vnd.schemaregistry+json", "application/json"];

/// Checks the request's `Content-Type` (`sent`), and chooses the response's media type from `accepted`. The caller must
/// have stripped parameters such as `charset` from both.
///
/// # Errors
/// [`Code::UnsupportedMediaType`] or [`Code::NotAcceptable`].
pub fn negotiate<'a>(
    sent: Option<&str>,
    accepted: impl Iterator<Item = &'a str>,
) -> Result<&'static str, Error> {
    let own = |named: &str| MEDIA_TYPES.into_iter().find(|own| own.eq_ignore_ascii_case(named));
    if sent.is_some_and(|sent| own(sent).is_none() && sent != "application/octet-stream") {
        return Err(Code::UnsupportedMediaType
            .with(format!("The Content-Type must be {CONTENT_TYPE} or application/json.")));
    }
    let mut accepted = accepted.filter(|named| !named.is_empty()).peekable();
    if accepted.peek().is_none() {
        return Ok(CONTENT_TYPE);
    }
    accepted
        .find_map(|named| {
            if matches!(named, "*" | "*/*" | "application/*") { Some(CONTENT_TYPE) } else { own(named) }
        })
        .ok_or_else(|| {
            Code::NotAcceptable.with(format!("The response is {CONTENT_TYPE} or application/json."))
        })
}

impl Request {
    /// Matches a request. `target` is its path with the query.
    ///
    /// # Errors
    /// [`Code::NoSuchPath`] or [`Code::MethodNotAllowed`].
    pub fn new(method: &str, target: &str, body: Vec<u8>) -> Result<Request, Error> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let all: Vec<&str> = segments(path).collect();
        let (context, rest) = match &all[..] {
            ["contexts", "."] => (None, &all[..1]),
            ["contexts", context, rest @ ..] if !rest.is_empty() => {
                (Some(name::context(&decode(context))), rest)
            }
            all => (None, all),
        };
        let mut matching =
            ROUTES.iter().enumerate().filter(|(_, (_, pattern, ..))| matches(pattern, rest)).peekable();
        if matching.peek().is_none() {
            return Err(Code::NoSuchPath.with("No such path. /openapi.json lists the paths."));
        }
        let wanted = if method == "HEAD" { "GET" } else { method };
        let (route, &(method, pattern, ..)) = matching
            .find(|(_, (method, ..))| *method == wanted)
            .ok_or_else(|| Code::MethodNotAllowed.with(format!("This path does not take {method}.")))?;
        let arguments = segments(pattern).zip(rest).filter(|(pattern, _)| pattern.starts_with('{'));
        Ok(Request {
            route,
            method,
            pattern,
            target: target.to_owned(),
            context,
            arguments: arguments.map(|(_, value)| decode(value)).collect(),
            query: form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            body,
        })
    }

    pub(super) fn handler(&self) -> Handler {
        let (.., handler) = ROUTES[self.route];
        handler
    }
}

pub(super) fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

fn matches(pattern: &str, path: &[&str]) -> bool {
    let mut path = path.iter();
    segments(pattern)
        .all(|wanted| path.next().is_some_and(|found| wanted == *found || wanted.starts_with('{')))
        && path.next().is_none()
}

fn decode(segment: &str) -> String {
    percent_decode_str(segment).decode_utf8_lossy().into_owned()
}
