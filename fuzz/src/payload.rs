//! Fuzzes the payloads of records against fixed schemas. Nothing may panic, and what we encode must be valid.
//!
//! The first byte picks the schema. The rest is tried as a payload, and as the JSON text of a value.

use std::sync::LazyLock;

use chronik_schema::{Checks, Format, Json, Notation, Schema};

const TEXTS: [(Format, &str); 4] = [
    (
        Format::Avro,
        r#"{"type":"record","name":"Node","fields":[{"name":"id","type":"long"},{"name":"name","type":"string"},
            {"name":"next","type":["null","Node"],"default":null},
            {"name":"states","type":{"type":"map","values":{"type":"enum","name":"State","symbols":["A","B"]}},
             "default":{}}]}"#,
    ),
    (
        Format::Avro,
        r#"{"type":"record","name":"Scalars","fields":[{"name":"a","type":"boolean"},
            {"name":"b","type":{"type":"int","logicalType":"date"}},
            {"name":"c","type":"float"},{"name":"d","type":"double"},
            {"name":"e","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
            {"name":"f","type":{"type":"fixed","name":"Two","size":2}},
            {"name":"g","type":{"type":"array","items":"null"}}]}"#,
    ),
    (
        Format::Json,
        r##"{"type":"object","required":["id"],"properties":{"id":{"type":"integer","minimum":0},
            "names":{"type":"array","items":{"type":"string","pattern":"^[a-z]*$"}},"next":{"$ref":"#"}}}"##,
    ),
    (
        Format::Protobuf,
        r#"syntax = "proto3";
        message Node {
          int64 id = 1; string name = 2; Node next = 3; map<string, State> states = 4; repeated double sizes = 5;
          oneof key { bytes raw = 6; sint32 number = 7; }
          enum State { A = 0; B = 1; }
        }"#,
    ),
];

static SCHEMAS: LazyLock<[Option<Schema>; 4]> =
    LazyLock::new(|| TEXTS.map(|(format, text)| Schema::parse(format, text, &[], Checks::New).ok()));

pub(crate) fn run(bytes: &[u8]) {
    let Some((&choice, payload)) = bytes.split_first() else { return };
    let Some(schema) = &SCHEMAS[usize::from(choice) % TEXTS.len()] else { return };
    let _ = schema.validate(&[0], payload);
    let written = std::str::from_utf8(payload).ok().and_then(|text| Json::parse(text).ok());
    let decoded =
        [Notation::Standard, Notation::Plain].map(|notation| schema.decode_as(&[0], payload, notation));
    for value in decoded.into_iter().flatten().chain(written) {
        let mut encoded = Vec::new();
        if schema.encode(&[0], &value, &mut encoded).is_ok() {
            assert_eq!(schema.validate(&[0], &encoded), Ok(()), "what we encode is valid");
        }
    }
}
