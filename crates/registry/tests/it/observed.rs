//! What Confluent's registry was seen to do beyond the recorded answers.

use chronik_schema::Json;

use crate::registry::{Registry, submission};

/// Returns the error code of a request, or 200. Quotes in `body` may be single.
fn code(registry: &mut Registry, line: &str, body: &str) -> i64 {
    let answer = registry.ask(line, &body.replace('\'', "\""));
    Json::parse(&answer).unwrap().get("error_code").and_then(Json::as_i64).unwrap_or(200)
}

#[test]
fn a_schema_with_its_references_written_out_is_the_same_version() {
    let address = |city| {
        format!(r#"{{"type":"record","name":"Address","fields":[{{"name":"city","type":"{city}"}}]}}"#)
    };
    let customer = |home: &str| {
        format!(r#"{{"type":"record","name":"Customer","fields":[{{"name":"home","type":{home}}}]}}"#)
    };
    let mut registry = Registry::default();
    registry.register("address", &address("string"));
    let references = Json::parse(r#"[{"name":"Address","subject":"address","version":1}]"#).unwrap();
    let referring = Json::object([("schema", customer(r#""Address""#).into()), ("references", references)]);
    registry.ask("POST /subjects/customer/versions", &referring.to_string());

    let generated = customer(&address("string"));
    assert!(registry.ask("POST /subjects/customer", &submission(&generated)).contains(r#""version":1"#));
    assert_eq!(registry.register("customer", &generated), 2);
    assert_eq!(
        code(&mut registry, "POST /subjects/customer", &submission(&customer(&address("bytes")))),
        40403
    );
}
