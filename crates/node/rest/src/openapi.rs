//! The OpenAPI description at `/openapi.json`.
//!
//! Its paths come from the tables that the requests are matched against. `openapi.json` beside this file adds
//! the parameters and the bodies of each operation, and a test keeps the two in step.

use chronik_registry::api;
use chronik_schema::Json;
use chronik_schema::json::Members;

use crate::proxy;

fn details() -> Members {
    let Ok(Json::Object(details)) = Json::parse(include_str!("openapi.json")) else {
        unreachable!("a test reads it")
    };
    *details
}

fn operations() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    api::routes().chain(proxy::ROUTES.iter().copied())
}

fn reference(kind: &str, name: &str) -> Json {
    Json::object([("$ref", format!("#/components/{kind}/{name}").into())])
}

/// Describes a body. `[Name]` is an array of `Name`.
fn content(media_type: &str, name: &str) -> Json {
    let schema = match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(item) => Json::object([("type", "array".into()), ("items", reference("schemas", item))]),
        None => reference("schemas", name),
    };
    Json::object([(media_type, Json::object([("schema", schema)]))])
}

fn operation(path: &str, summary: &str, detail: &Json) -> Json {
    let text = |name| detail.get(name).and_then(Json::as_str);
    let in_path =
        path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}')).map(|name| {
            let schema = Json::object([("type", "string".into())]);
            Json::object([
                ("name", name.into()),
                ("in", "path".into()),
                ("required", true.into()),
                ("schema", schema),
            ])
        });
    let in_query =
        text("query").unwrap_or_default().split_whitespace().map(|name| reference("parameters", name));
    let response = |description: &str, body: Option<&str>| {
        let content = body.map(|name| ("content", content("application/json", name)));
        Json::object([("description", description.into())].into_iter().chain(content))
    };
    let success = (text("status").unwrap_or("200"), response("Success", text("response")));
    let responses = Json::object([success, ("default", response("An error", Some("Error")))]);
    let media_type = text("mediaType").unwrap_or("application/json");
    let body =
        text("body").map(|name| ("requestBody", Json::object([("content", content(media_type, name))])));
    let parameters = Json::array(in_path.chain(in_query));
    Json::object(
        [("summary", summary.into()), ("parameters", parameters), ("responses", responses)]
            .into_iter()
            .chain(body),
    )
}

pub(crate) fn description() -> Json {
    let mut description = details();
    let details = description.shift_remove("operations").unwrap_or_default();
    let mut paths = Members::new();
    for (method, path, summary) in operations() {
        let detail = details.get(&format!("{method} {path}")).unwrap_or(&Json::Null);
        if let Json::Object(methods) = paths.entry(path.to_owned()).or_insert_with(|| Json::object([])) {
            methods.insert(method.to_lowercase(), operation(path, summary, detail));
        }
    }
    description.insert("paths".to_owned(), Json::from(paths));
    Json::from(description)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_is_described_and_every_reference_resolves() {
        let described: Vec<_> = details()["operations"].as_object().unwrap().keys().cloned().collect();
        let served: Vec<_> = operations().map(|(method, path, _)| format!("{method} {path}")).collect();
        assert_eq!(described, served);
        let description = description();
        for reference in description.to_string().split("\"#/").skip(1) {
            let path = reference.split('"').next().unwrap();
            assert!(path.split('/').try_fold(&description, |at, name| at.get(name)).is_some(), "{path}");
        }
    }
}
