//! Tests of the rules in which this registry goes beyond Confluent's.

use std::sync::Arc;

use chronik_registry::Record;
use chronik_registry::model::Level;
use chronik_registry::validation::Parsed;
use expect_test::expect;

use crate::registry::{Registry, submission};

#[test]
fn an_id_is_not_given_out_again_after_compaction() {
    for subject in ["a", ":.other:a"] {
        let mut registry = Registry::default();
        assert_eq!(registry.register(subject, r#""int""#), 1);
        registry.ask(&format!("DELETE /subjects/{subject}"), "");
        registry.ask(&format!("DELETE /subjects/{subject}?permanent=true"), "");
        let mut restarted = registry.compacted();
        assert_eq!(restarted.ask("GET /subjects?deleted=true", ""), "[]");
        assert_eq!(restarted.register(subject, r#""long""#), 2);
    }
}

#[test]
fn compaction_brings_back_no_version_that_an_earlier_deletion_covered() {
    let mut registry = Registry::default();
    registry.ask("PUT /mode", r#"{"mode":"IMPORT"}"#);
    for (id, version) in [(1, 5), (2, 1)] {
        registry.ask(
            "POST /subjects/a/versions",
            &format!(r#"{{"schema":"\"int\"","id":{id},"version":{version}}}"#),
        );
        assert_eq!(registry.ask("DELETE /subjects/a", ""), format!("[{version}]"));
    }
    assert_eq!(registry.compacted().ask("GET /subjects", ""), "[]");
}

#[test]
fn a_new_scale_or_unit_is_refused_wherever_it_is() {
    let decimal =
        |scale: u8| format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}");
    let logical = |ty: &str, name: &str| format!("{{'type':'{ty}','logicalType':'{name}'}}");
    let debezium = |name: &str| format!("{{'type':'long','connect.name':'io.debezium.time.{name}'}}");
    let changes = [
        ("BACKWARD", decimal(2), decimal(4)),
        ("BACKWARD", logical("long", "timestamp-millis"), logical("long", "local-timestamp-micros")),
        ("BACKWARD", logical("int", "date"), logical("long", "timestamp-millis")),
        ("FORWARD", logical("long", "time-micros"), logical("int", "time-millis")),
        ("FULL", debezium("Timestamp"), debezium("MicroTimestamp")),
    ];
    // Sixty lesser hazards come first, which is more than are reported.
    let nested = |other: &str, ty: &str| {
        let others: Vec<_> = (0..60).map(|at| format!("{{'name':'f{at}','type':'{other}'}}")).collect();
        let last = format!(
            "{{'name':'z','type':['null',{{'type':'array','items':{{'type':'map','values':{ty}}}}}]}}"
        );
        format!("{{'type':'record','name':'R','fields':[{},{last}]}}", others.join(",")).replace('\'', "\"")
    };
    for (level, old, new) in changes {
        let mut registry = Registry::default();
        registry.ask("PUT /config", &format!(r#"{{"compatibility":"{level}"}}"#));
        registry.register("a", &nested("bytes", &old));
        let refusal = registry.ask("POST /subjects/a/versions", &submission(&nested("string", &new)));
        assert!(
            ["40901", "at R.z", "--strict false"].iter().all(|part| refusal.contains(part)),
            "{refusal:.600}"
        );
        assert!(
            !registry
                .ask("POST /subjects/a/versions", &submission(&nested("string", &old)))
                .contains("40901")
        );
    }
}

#[test]
fn the_config_makes_a_change_that_alters_values_a_warning_or_a_refusal() {
    let price =
        |scale| format!(r#"{{"type":"bytes","logicalType":"decimal","precision":9,"scale":{scale}}}"#);
    let mut registry = Registry::default();
    registry.register("a", &price(2));
    registry.ask("PUT /config/a", r#"{"chronikStrict":false}"#);
    let test = "POST /compatibility/subjects/a/versions?verbose=true";
    assert_eq!(registry.ask(test, &submission(&price(4))), r#"{"is_compatible":true,"messages":[]}"#);
    expect![[r#"{"is_compatible":true,"messages":[],"warnings":["DECIMAL_SCALE_CHANGED since version 1: the scale changes from 2 to 4: 12.34 is read as 0.1234"]}"#]].assert_eq(&registry.ask(&format!("{test}&warnings=true"), &submission(&price(4))));
    registry.ask("PUT /config/a", r#"{"chronikStrict":true}"#);
    assert!(registry.compacted().ask("POST /subjects/a/versions", &submission(&price(4))).contains("40901"));
}

#[test]
fn a_refusal_names_the_field_who_would_break_an_example_and_the_remedy() {
    let order = |fields| format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#);
    let mut registry = Registry::default();
    registry.register("a", &order(""));
    expect![[r#"{"error_code":40901,"message":"The schema is incompatible with an earlier schema of subject \"a\", details: [{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'Consumers with the new schema (reader) would fail on records of version 1 (writer) at Order.price: the reader's field price has no default, and the writer's record Order lacks it. Example: {}.', remedy:'give the field a \"default\"; if it was renamed, list its other name in \"aliases\"'}, {oldSchemaVersion: 1}, {oldSchema: '{\"type\":\"record\",\"name\":\"Order\",\"fields\":[]}'}, {validateFields: 'false', compatibility: 'BACKWARD'}]"}"#]].assert_eq(
        &registry.ask("POST /subjects/a/versions", &submission(&order(r#"{"name":"price","type":"int"}"#))),
    );
}

#[test]
fn references_in_a_circle_are_refused() {
    let mut registry = Registry::default();
    let refers = |to, rest| {
        format!(
            r#"{{"schema":"\"int\"","references":[{{"name":"{to}","subject":"{to}","version":1}}]{rest}}}"#
        )
    };
    registry.register("a", r#""int""#);
    registry.ask("POST /subjects/b/versions", &refers("a", ""));
    registry.ask("PUT /mode/a?force=true", r#"{"mode":"IMPORT"}"#);
    let replaced = registry.ask("POST /subjects/a/versions", &refers("b", r#","id":9,"version":1"#));
    assert!(replaced.contains("cannot be replaced"));
    // Another registry may have allowed the replacement, and so have written a cycle.
    let mut other = Registry::default();
    other.register("b", r#""int""#);
    other.ask("PUT /mode/a?force=true", r#"{"mode":"IMPORT"}"#);
    other.ask("POST /subjects/a/versions", &refers("b", r#","id":9,"version":1"#));
    let mut registry = Registry::load(registry.topic.into_iter().chain(other.topic.pop()));
    assert!(registry.ask("POST /subjects/c/versions", &refers("b", "")).contains("circle"));
}

#[test]
fn a_subject_cannot_hide_behind_a_second_context_prefix() {
    assert!(
        Registry::default().ask("POST /subjects/:.::.:x/versions", &submission(r#""int""#)).contains("42208")
    );
}

#[test]
fn an_answer_has_a_bounded_size() {
    let mut registry = Registry::default();
    let large = format!(r#"{{"type":"int","note":"{}"}}"#, "x".repeat(900_000));
    for at in 0..40 {
        registry.register(&format!("s{at}"), &large);
    }
    assert!(registry.ask("GET /schemas", "").contains("ask for fewer"));
    assert!(registry.ask("GET /schemas?limit=2", "").starts_with('['));
}

#[test]
fn the_versions_that_a_request_visits_share_one_budget() {
    let noted = |note: usize| format!(r#"{{"type":"int","note":{note}}}"#);
    let mut registry = Registry::default();
    registry.ask("PUT /config/a", r#"{"compatibility":"FULL_TRANSITIVE"}"#);
    for note in 0..40 {
        registry.register("a", &noted(note));
    }
    registry.steps_max = Some(20);
    for line in [
        "POST /subjects/a",
        "POST /subjects/a/versions",
        "POST /compatibility/subjects/a/versions",
        "GET /schemas?format=resolved",
    ] {
        assert!(registry.ask(line, &submission(&noted(40))).contains("too much work"), "{line}");
    }
    assert_eq!(registry.register("a", &noted(0)), 1);
    assert_eq!(registry.topic.len(), 41);
}

/// Returns a registry whose subject `a` has small versions that all refer to one large schema.
fn with_a_large_reference(versions: usize) -> Registry {
    let mut registry = Registry::default();
    registry.register(
        "large",
        &format!(r#"{{"type":"fixed","name":"L","size":1,"doc":"{}"}}"#, "x".repeat(900_000)),
    );
    registry.ask("PUT /config/a", r#"{"compatibility":"NONE"}"#);
    for at in 0..versions {
        let references = r#""references":[{"name":"L","subject":"large","version":1}]"#;
        let body =
            format!(r#"{{"schema":"[\"L\"]",{references},"metadata":{{"properties":{{"n":"{at}"}}}}}}"#);
        registry.ask("POST /subjects/a/versions", &body);
    }
    assert_eq!(registry.state.versions("a").len(), versions);
    registry
}

#[test]
fn limits_count_a_schema_with_what_it_refers_to() {
    let mut registry = with_a_large_reference(40);
    assert!(registry.ask("GET /schemas", "").starts_with('['));
    assert!(registry.ask("GET /schemas?format=resolved", "").contains("ask for fewer"));

    let state = &registry.state;
    let mut parsed = Parsed::default();
    let schema = Arc::new(state.parse(&state.versions("a")[0]).unwrap());
    for version in state.versions("a") {
        parsed.insert(state, version, Arc::clone(&schema));
    }
    assert!(Arc::strong_count(&schema) <= 10);
}

#[test]
fn a_deleted_schema_leaves_the_cache() {
    let mut registry = Registry::default();
    let mut parsed = Parsed::default();
    let [first, _] = [r#""int""#, r#""long""#].map(|text| {
        registry.register("a", text);
        let version = &registry.state.versions("a")[0];
        let schema = Arc::new(registry.state.parse(version).unwrap());
        parsed.insert(&registry.state, version, Arc::clone(&schema));
        registry.ask("DELETE /subjects/a", "");
        registry.ask("DELETE /subjects/a?permanent=true", "");
        schema
    });
    assert_eq!(Arc::strong_count(&first), 1);
}

#[test]
fn the_subjects_of_a_topic_share_a_limit_on_what_they_store() {
    let mut registry = Registry::default();
    registry.settings.topic_bytes_max = 25_000;
    let padding = "x".repeat(10_000);
    let large = format!(r#"{{"type":"int","note":"{padding}"}}"#);
    let copy = |at: usize| format!(r#"{{"metadata":{{"properties":{{"n":"{at}"}}}}}}"#);
    registry.register("a-value", &large);
    assert!(registry.ask("POST /subjects/a-value/versions", &copy(1)).contains(r#""version":2"#));
    for (line, body) in [
        ("POST /subjects/a-value/versions", copy(2)),
        ("POST /subjects/:.other:a-key/versions", submission(&large)),
        ("PUT /config/:.other:a", format!(r#"{{"compatibilityGroup":"{padding}"}}"#)),
    ] {
        assert!(registry.ask(line, &body).contains("chronik.registry.max.bytes.per.topic"), "{line}");
    }
    registry.register("b-value", &large);
    registry.ask("DELETE /subjects/a-value/versions/1", "");
    registry.ask("DELETE /subjects/a-value/versions/1?permanent=true", "");
    registry.register(":.other:a-key", &large);
}

#[test]
fn the_default_level_is_the_nodes_or_else_the_one_that_was_kept() {
    let mut registry = Registry::load([Record::kept_level(Level::FullTransitive)]).compacted();
    registry.ask("PUT /config/with-config", r#"{"normalize":true}"#);
    assert_eq!(registry.ask("GET /config", ""), r#"{"compatibilityLevel":"FULL_TRANSITIVE"}"#);
    assert!(registry.ask("DELETE /config/__chronik_default_level", "").contains("40401"));
    for subject in ["a", ":.other:a", "with-config"] {
        registry.settings.level = None;
        registry.register(subject, r#""int""#);
        let widen = format!("POST /subjects/{subject}/versions");
        assert!(registry.ask(&widen, &submission(r#""long""#)).contains("40901"));
        registry.settings.level = Some(Level::Backward);
        registry.register(subject, r#""long""#);
    }
}

#[test]
fn the_node_has_defaults_for_what_another_registry_has_in_its_file() {
    let mut registry = Registry::default();
    let lax = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"one"}]}"#;
    assert!(registry.ask("POST /subjects/a/versions", &submission(lax)).contains("42201"));
    registry.settings.validates_new_schemas = false;
    registry.register("a", lax);

    registry.settings.validates_fields = true;
    let reserved = r#"{"metadata":{"properties":{"confluent:reserved":"a"}}}"#;
    assert!(registry.ask("POST /subjects/a/versions", reserved).contains("40901"));

    registry.settings.has_mutable_modes = false;
    assert!(registry.ask("PUT /mode", r#"{"mode":"READONLY"}"#).contains("42205"));
}

#[test]
fn only_a_small_answer_is_made_on_a_network_thread() {
    let mut registry = with_a_large_reference(1);
    for (line, is_quick) in [("GET /subjects/a/versions/1", true), ("GET /subjects/large/versions/1", false)]
    {
        assert!(registry.ask(line, "").contains(r#""version":1"#));
        assert_eq!(registry.was_quick, is_quick);
    }
}
