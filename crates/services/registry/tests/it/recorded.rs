//! Replays what Confluent Schema Registry 8.3.1 answered (`testdata/README.md`).
//!
//! Times and generated ids are ignored, errors are compared by their code, and incompatibilities by their kinds.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use chronik_registry::Record;
use chronik_registry::api::{Everything, Response, negotiate};
use chronik_schema::Json;
use chronik_types::SortedSet;

use crate::registry::Registry;

/// The verdicts in which this registry departs on purpose: the transcript, the step, and the kind of the refusal.
const REFUSED: [(&str, usize, &str); 4] = [
    ("verdict-avro-types.json", 37, "TIME_UNIT_CHANGED"),
    ("verdict-avro-types.json", 38, "TIME_UNIT_CHANGED"),
    ("verdict-avro-types.json", 40, "TIME_UNIT_CHANGED"),
    ("verdict-avro-types.json", 45, "DECIMAL_SCALE_CHANGED"),
];

fn testdata() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata")
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

fn record(json: &Json) -> Record {
    let text = |name| json.get(name).and_then(Json::as_str).map(str::to_owned);
    Record { key: text("key").unwrap(), value: text("value") }
}

fn kinds(messages: &Json) -> Json {
    let text = messages.to_string();
    let kind = |after: &str| {
        let after = after.trim_start_matches(|char: char| !char.is_ascii_uppercase());
        after.split(|char: char| !char.is_ascii_uppercase() && char != '_').next().unwrap().to_owned()
    };
    Json::array(text.split("errorType").skip(1).map(kind).collect::<SortedSet<_>>())
}

/// Removes what differs between runs, and the wording of messages.
fn steady(value: &mut Json) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(steady),
        Json::Object(members) => {
            let is_association = members.contains_key("associationType");
            members.retain(|name, _| {
                !(matches!(&**name, "ts" | "createTs" | "updateTs") || is_association && name == "guid")
            });
            let code = members.get("error_code").and_then(Json::as_i64);
            for (name, value) in &mut **members {
                match &**name {
                    "message" if code.is_some_and(|code| code != 40901) => *value = Json::Null,
                    "message" | "messages" => *value = kinds(value),
                    _ => steady(value),
                }
            }
        }
        _ => {}
    }
}

fn comparable(step: &Json, mut answer: Json) -> Json {
    steady(&mut answer);
    let path = step.get("path").and_then(Json::as_str).unwrap().split('?').next().unwrap();
    match &mut answer {
        Json::Object(members) => {
            let volatile = step.get("volatile").and_then(Json::as_array).unwrap_or_default();
            members.retain(|name, _| !volatile.contains(&name.as_str().into()));
        }
        // Confluent lists these in the order of a hash table.
        Json::Array(items) if path.contains("/schemas/") => items.sort_by_key(Json::to_string),
        _ => {}
    }
    answer
}

fn send(registry: &mut Registry, step: &Json) -> (i64, Json) {
    let text = |name| step.get(name).and_then(Json::as_str);
    let body = step.get("body").map(|body| body.as_str().map_or_else(|| body.to_string(), str::to_owned));
    let padding = "x".repeat(step.get("padding").and_then(Json::as_i64).unwrap_or(0) as usize);
    let header = |name| step.get("headers")?.get(name)?.as_str()?.split(';').next();
    let path = text("path").unwrap();
    let Response { status, body } = match negotiate(header("Content-Type"), header("Accept").into_iter()) {
        Ok(_) => registry.send(
            &Everything,
            text("method").unwrap(),
            path,
            &body.unwrap_or_default().replace("{padding}", &padding),
        ),
        Err(error) => error.into(),
    };
    let is_bare = status == 200 && path.split('?').next().unwrap().ends_with("/schema");
    let parsed = if is_bare { None } else { Json::parse(&body).ok() };
    (status.into(), parsed.unwrap_or(body.into()))
}

fn without_generated(record: &Record) -> Record {
    let value = record.value.as_deref().map(|value| match value.strip_prefix(r#"{"guid":""#) {
        Some(rest) => rest[36..].to_owned(),
        None => value.to_owned(),
    });
    Record { key: record.key.clone(), value }
}

/// Replays a transcript. Returns the number of its steps, and adds each difference to `report`.
fn replay(mut registry: Registry, path: &Path, report: &mut String) -> usize {
    let transcript = Json::parse(&read(path)).unwrap();
    let name = path.file_name().unwrap().display();
    let steps = transcript.get("steps").and_then(Json::as_array).unwrap();
    for (number, step) in (1..).zip(steps) {
        let (status, answer) = send(&mut registry, step);
        let recorded = match REFUSED.iter().find(|(file, at, _)| *at == number && path.ends_with(file)) {
            Some((.., kind)) => {
                Json::object([("is_compatible", false.into()), ("messages", Json::array([*kind]))])
            }
            None => comparable(step, step.get("answer").unwrap().clone()),
        };
        if (Some(status), &comparable(step, answer.clone()))
            != (step.get("status").and_then(Json::as_i64), &recorded)
        {
            writeln!(
                report,
                "{name}, step {number}: {}\n  recorded {recorded}\n  got      {answer}",
                step.get("path").unwrap()
            )
            .unwrap();
        }
    }
    if let Some(recorded) = transcript.get("records").and_then(Json::as_array) {
        let recorded: Vec<_> = recorded.iter().map(|json| without_generated(&record(json))).collect();
        let written = registry.topic.iter().filter(|record| !record.key.contains("__chronik_highest_id"));
        let written: Vec<_> = written.map(without_generated).collect();
        if let Some(at) =
            (0..recorded.len().max(written.len())).find(|at| recorded.get(*at) != written.get(*at))
        {
            writeln!(
                report,
                "{name}, record {at}:\n  recorded {:?}\n  got      {:?}",
                recorded.get(at),
                written.get(at)
            )
            .unwrap();
        }
    }
    steps.len()
}

#[test]
fn answers_and_records_are_confluents() {
    let mut report = String::new();
    let mut steps = 0;
    let files: SortedSet<_> =
        testdata().join("transcripts").read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    for path in files {
        steps += replay(Registry::default(), &path, &mut report);
    }
    for name in ["written", "compacted"] {
        let topic = read(&testdata().join(format!("topics/{name}.jsonl")));
        let registry = Registry::load(topic.lines().map(|line| record(&Json::parse(line).unwrap())));
        steps += replay(registry, &testdata().join(format!("topics/{name}-answers.json")), &mut report);
    }
    assert!(report.is_empty(), "{report}");
    assert_eq!(steps, 2821 + 108, "the transcripts, and the answers on the two topics");
}
