//! Topics as Karapace, Redpanda and old releases of Confluent's registry write them. The records are made by hand.

use chronik_registry::Record;
use chronik_schema::Json;

use crate::registry::Registry;

fn record(key: &str, value: &str) -> Record {
    Record { key: key.to_owned(), value: Some(value.to_owned()).filter(|value| !value.is_empty()) }
}

fn version(subject: &str, version: i32, id: i32, schema: &str) -> String {
    let members = [("subject", subject.into()), ("version", version.into()), ("id", id.into())];
    Json::object(members.into_iter().chain([("schema", schema.into()), ("deleted", false.into())]))
        .to_string()
}

#[test]
fn a_producer_finds_the_version_that_karapace_stored_with_sorted_keys() {
    let sorted = r#"{"fields":[{"default":0,"name":"n","type":"int"}],"name":"Lot","namespace":"quay","type":"record"}"#;
    let mut registry = Registry::load([
        record(r#"{"keytype":"CONFIG","subject":null,"magic":0}"#, r#"{"compatibilityLevel":"FULL"}"#),
        record(
            r#"{"keytype":"SCHEMA","subject":"lots-value","version":1,"magic":1}"#,
            &version("lots-value", 1, 5, sorted),
        ),
    ]);
    assert_eq!(registry.ask("GET /config", ""), r#"{"compatibilityLevel":"FULL"}"#);
    assert_eq!(registry.ask("GET /schemas/ids/5/schema", ""), sorted);
    let as_written =
        r#"{"type":"record","name":"quay.Lot","fields":[{"name":"n","type":"int","default":0}]}"#;
    assert_eq!(registry.register("lots-value", as_written), 5);
    assert_eq!(registry.topic.len(), 2);

    registry.ask("DELETE /config", "");
    assert_eq!(registry.compacted().ask("GET /config", ""), r#"{"compatibilityLevel":"BACKWARD"}"#);
}

#[test]
fn a_record_of_redpanda_counts_only_at_the_offset_that_its_writer_expected() {
    let key = |subject, seq| {
        format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1,"seq":{seq},"node":0}}"#)
    };
    let mut registry = Registry::load([
        record(&key("a", 0), &version("a", 1, 1, r#""int""#)),
        record(&key("b", 0), &version("b", 1, 1, r#""long""#)),
        record(&key("b", 2), &version("b", 1, 2, r#""long""#)),
        record(&key("c", 3), &version("c", 1, 3, r#""float""#)),
        record(&key("c", 3), ""),
    ]);
    assert_eq!(registry.ask("GET /subjects", ""), r#"["a","b"]"#);
    assert_eq!(registry.ask("GET /schemas/ids/1/subjects", ""), r#"["a"]"#);
    assert_eq!(registry.register("d", r#""string""#), 4);

    registry.ask("DELETE /subjects/b/versions/1", "");
    registry.ask("DELETE /subjects/b/versions/1?permanent=true", "");
    assert_eq!(registry.compacted().ask("GET /subjects?deleted=true", ""), r#"["a","d"]"#);
}

#[test]
fn a_version_with_an_old_key_stays_deleted_after_compaction() {
    let key = r#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#;
    let mut registry = Registry::load([record(key, &version("a", 1, 1, r#""int""#))]);
    registry.ask("DELETE /subjects/a/versions/1", "");
    assert_eq!(registry.compacted().ask("GET /subjects", ""), "[]");
    registry.ask("DELETE /subjects/a?permanent=true", "");
    assert_eq!(registry.compacted().ask("GET /subjects?deleted=true", ""), "[]");
}

#[test]
fn nothing_in_the_topic_keeps_the_rest_from_loading() {
    let key = |subject| format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
    let mut registry = Registry::load([
        record("no JSON", "{}"),
        record(r#"{"keytype":"DEK","magic":0}"#, "{}"),
        record(&key("a"), &version("a", 1, 1, "no schema")),
        record(&key("b"), &version("b", 1, 1, r#""long""#)),
        record(&key("c"), r#"{"id":9,"schemaType":"XML","schema":"<a/>"}"#),
    ]);
    assert_eq!(registry.ask("GET /subjects", ""), r#"["a"]"#);
    assert_eq!(registry.ask("GET /schemas/ids/1/schema", ""), "no schema");
    assert_eq!(registry.register("d", r#""int""#), 10);
}
