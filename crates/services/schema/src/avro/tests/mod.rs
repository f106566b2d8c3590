//! Tests of the Avro module. The suite `avro` in `clients/` compares it with Java on random input.
//!
//! JSON is written with single quotes here.

mod hostile;
mod payloads;
mod plain;
mod texts;
mod verdicts;

use super::Schema;
use crate::{Checks, InvalidSchema, Json, Notation, UnknownMembers};

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn try_parse(text: &str) -> Result<Schema, InvalidSchema> {
    Schema::parse(&quoted(text), &[], Checks::New)
}

fn parse(text: &str) -> Schema {
    try_parse(text).unwrap()
}

fn json(text: &str) -> Json {
    Json::parse(&quoted(text)).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// Returns the record `Order` with one field `f`.
fn holding(ty: &str) -> String {
    record("Order", &format!("{{'name':'f','type':{ty}}}"))
}

fn lines(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().map(|line| line + "\n").collect()
}
