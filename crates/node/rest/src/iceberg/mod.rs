//! The built-in catalog of tables: the part of Iceberg's REST protocol that readers need, under `/iceberg/v1`.
//!
//! Describe on a topic is needed to list its table, and Read to load it. Loading a table also returns the access keys
//! with which the reader fetches its [`files`] from this port, so readers need no credentials for the object store.

pub(crate) mod files;
pub(crate) mod tokens;

use std::sync::Arc;

use chronik_calls::table::NAMESPACE;
use chronik_schema::Json;
use chronik_table_service::{Entry, Failure, Tables, table_name};
use hyper::Method;
use hyper::header;
use percent_encoding::percent_decode_str;

use crate::call::Call;
use crate::reply::Reply;

/// The prefix of all catalog paths.
pub(crate) const ROOT: &str = "/iceberg/";

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// Returns an error in Iceberg's format. `kind` is the exception type, by which clients distinguish errors.
pub(crate) fn error(status: u16, kind: &str, message: impl Into<String>) -> Reply {
    let fields =
        [("message", message.into().into()), ("type", kind.into()), ("code", i32::from(status).into())];
    Reply::json(&Json::object([("error", Json::object(fields))])).with_status(status)
}

fn unavailable(failure: Failure) -> Reply {
    error(503, "ServiceUnavailableException", format!("The table cannot be read at the moment: {failure}."))
}

/// Answers a request to the catalog. `is_tls` is set if the client has connected with TLS.
pub(crate) async fn answer(call: &Call<'_>, is_tls: bool) -> Result<Reply, Reply> {
    if !matches!(call.head.method, Method::GET | Method::HEAD) {
        return Err(error(
            403,
            "ForbiddenException",
            "This catalog is read-only: its tables are written from their topics.",
        ));
    }
    let path = call.head.uri.path().strip_prefix(ROOT).unwrap_or_default();
    let parts: Vec<_> = path.split('/').map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
    let parts: Vec<&str> = parts.iter().map(|part| &**part).collect();
    let namespace = || Json::array([NAMESPACE]);
    let body = match parts[..] {
        ["v1", "config"] => Json::object([
            ("defaults", Json::object([])),
            ("overrides", Json::object([])),
            ("endpoints", Json::array(ENDPOINTS)),
        ]),
        ["v1", "namespaces"] => {
            let mut query = form_urlencoded::parse(call.head.uri.query().unwrap_or_default().as_bytes());
            let has_parent = query.any(|(name, value)| name == "parent" && !value.is_empty());
            Json::object([("namespaces", Json::array((!has_parent).then(namespace)))])
        }
        ["v1", "namespaces", NAMESPACE] => {
            Json::object([("namespace", namespace()), ("properties", Json::object([]))])
        }
        ["v1", "namespaces", NAMESPACE, "tables"] => {
            let identifier =
                |(name, _): (String, _)| Json::object([("namespace", namespace()), ("name", name.into())]);
            Json::object([("identifiers", Json::array(listed(call).await?.into_iter().map(identifier)))])
        }
        ["v1", "namespaces", levels, "tables", name] => return load(call, levels, name, is_tls).await,
        ["v1", "namespaces", other] | ["v1", "namespaces", other, "tables"] => {
            return Err(error(
                404,
                "NoSuchNamespaceException",
                format!("There is no namespace {other:.255}, only {NAMESPACE}."),
            ));
        }
        _ => {
            return Err(error(
                404,
                "NotFoundException",
                "The catalog has no such path. Its URI ends with /iceberg.",
            ));
        }
    };
    Ok(found(call, body.to_string()))
}

/// Returns a success response with `body`, or 204 without content for a `HEAD` request.
fn found(call: &Call<'_>, body: String) -> Reply {
    if call.head.method == Method::HEAD {
        Reply::text(String::new()).with_status(204)
    } else {
        Reply::text(body)
    }
}

/// Returns the tables that the client may describe.
async fn listed(call: &Call<'_>) -> Result<Vec<(String, Arc<Entry>)>, Reply> {
    let Some(tables) = call.client.tables() else { return Ok(Vec::new()) };
    let mut all = tables.list().await.map_err(unavailable)?;
    let client = call.client.clone();
    let listed = call.client.run(move |_| {
        all.retain(|(_, entry)| client.may_describe(entry));
        all
    });
    Ok(listed.await)
}

/// Answers the request that loads a table. The namespace `levels` and the `name` are joined first, because some clients
/// treat the dots in a topic's name as namespace separators.
async fn load(call: &Call<'_>, levels: &str, name: &str, is_tls: bool) -> Result<Reply, Reply> {
    let full = table_name(&format!("{}.{name}", levels.replace('\u{1f}', ".")));
    let wanted = full.strip_prefix(NAMESPACE).and_then(|rest| rest.strip_prefix('_')).unwrap_or_default();
    let missing = || {
        let advice =
            "A topic gets one with chronik.table=append, and listing it needs Describe on the topic.";
        error(404, "NoSuchTableException", format!("There is no table {levels:.255}.{name:.255}. {advice}"))
    };
    let tables: &Arc<Tables> = call.client.tables().ok_or_else(missing)?;
    let all = tables.list().await.map_err(unavailable)?;
    let (_, entry) = all
        .iter()
        .rfind(|(name, _)| name == wanted)
        .filter(|(_, entry)| call.client.may_describe(entry))
        .ok_or_else(missing)?;
    if call.head.method == Method::HEAD {
        return Ok(found(call, String::new()));
    }
    let refused = |_| {
        error(
            403,
            "ForbiddenException",
            format!("Loading this table needs Read on the topic {}.", entry.topic),
        )
    };
    call.client.authorize_read(entry).map_err(refused)?;
    let file =
        tables.describe_file(entry.metadata.as_deref().unwrap_or_default()).await.map_err(unavailable)?;
    let size = file.map_or(0, |(size, _)| size as usize);
    call.client.charge_read(size).await;
    call.memory.resize(size)?;
    let metadata = tables.metadata(entry).await.map_err(unavailable)?;
    let header = |name: &str| call.head.headers.get(name).and_then(|value| value.to_str().ok());
    let scheme = if is_tls || header("x-forwarded-proto") == Some("https") { "https" } else { "http" };
    let endpoint = format!("{scheme}://{}", header(header::HOST.as_str()).unwrap_or("localhost"));
    let config =
        files::config(entry, &tables.secret(entry).await.map_err(unavailable)?, &call.client, endpoint);
    let location = Json::from(entry.metadata.clone());
    let metadata = String::from_utf8_lossy(&metadata);
    Ok(found(call, format!(r#"{{"metadata-location":{location},"metadata":{metadata},"config":{config}}}"#)))
}
