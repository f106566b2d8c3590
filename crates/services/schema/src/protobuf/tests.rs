//! Tests of Protobuf through the crate's interface. The registry's tests replay Confluent's recorded answers.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use expect_test::expect;

use super::wire::Writer;
use crate::*;

fn parse(text: &str) -> Result<Schema, InvalidSchema> {
    Schema::parse(Format::Protobuf, text, &[], Checks::New)
}

fn proto3(body: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {body}")).unwrap()
}

fn repeated(count: usize, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect()
}

fn encode(schema: &Schema, indexes: &[u32], json: &str) -> Result<Vec<u8>, InvalidPayload> {
    let mut payload = Vec::new();
    schema.encode(indexes, &Json::parse(json).unwrap(), &mut payload).map(|()| payload)
}

const ORDER: &str = "package shop; import 'confluent/meta.proto'; import 'google/protobuf/timestamp.proto';
    enum State { PAID = 1; NEW = 0; } // A comment.
    message Order {
        oneof payment { string card = 7; bytes token = 6; }
        reserved 9, 4 to 5;
        map<string, State> by_shop = 3;
        repeated Line lines = 2 [json_name = 'items', (confluent.field_meta).tags = 'PII'];
        optional google.protobuf.Timestamp placed_at = 1;
        message Line { sint64 price = 1; repeated float sizes = 2; string note = 3; }
    }";

#[test]
fn prints_plain_and_normalized() {
    let schema = proto3(ORDER);
    expect![[r#"
        syntax = "proto3";
        package shop;

        import "confluent/meta.proto";
        import "google/protobuf/timestamp.proto";

        message Order {
          reserved 9, 4 to 5;

          map<string, State> by_shop = 3;
          repeated Line lines = 2 [
            (confluent.field_meta).tags = "PII",
            json_name = "items"
          ];
          optional google.protobuf.Timestamp placed_at = 1;

          oneof payment {
            string card = 7;
            bytes token = 6;
          }

          message Line {
            sint64 price = 1;
            repeated float sizes = 2;
            string note = 3;
          }
        }
        enum State {
          PAID = 1;
          NEW = 0;
        }
    "#]]
    .assert_eq(&schema.text());
    expect![[r#"
        syntax = "proto3";
        package shop;

        import "confluent/meta.proto";
        import "google/protobuf/timestamp.proto";

        message Order {
          reserved 4 to 5;
          reserved 9;

          optional .google.protobuf.Timestamp placed_at = 1;
          repeated .shop.Order.Line lines = 2 [
            (confluent.field_meta) = {
              tags: "PII"
            },
            json_name = "items"
          ];
          map<string, .shop.State> by_shop = 3;

          oneof payment {
            bytes token = 6;
            string card = 7;
          }

          message Line {
            sint64 price = 1;
            repeated float sizes = 2;
            string note = 3;
          }
        }
        enum State {
          NEW = 0;
          PAID = 1;
        }
    "#]]
    .assert_eq(&schema.normalized().unwrap());
}

#[test]
fn a_descriptor_normalizes_like_its_text() {
    let schema = proto3(ORDER);
    let descriptor = parse(&schema.render(Rendering::Serialized).unwrap().unwrap()).unwrap();
    assert!(descriptor.text().contains("repeated ByShopEntry by_shop = 3;"));
    assert_eq!(descriptor.normalized(), schema.normalized());
    assert_eq!(descriptor.incompatibilities(&schema, Policy::Strict), []);
    assert_eq!(schema.incompatibilities(&descriptor, Policy::Strict), []);
}

#[test]
fn says_why_a_text_is_refused() {
    let texts = [
        "message M { int32 a = 1; }",
        "syntax = 'proto3';\nmessage M { int32 a = 1 }",
        "syntax = 'proto3'; message M { Other a = 1; }",
        "syntax = 'proto3'; message M { map<float, M> a = 1; }",
        "enum M {} message M {}",
        "edition = '2023';",
        "IgA=",
    ];
    expect![[r#"
        without syntax = "proto3", a field must start with 'optional', 'required' or 'repeated' at line 1, column 18
        expected ';' at line 2, column 25
        the type Other is not declared: add a reference to the schema that declares it
        the key of a map must be an integer, a bool or a string at line 1, column 41
        M is declared twice
        editions are not supported: use proto2 or proto3 at line 1, column 8
        the base64 is no FileDescriptorProto: a name is missing, or has characters that a name cannot have
    "#]].assert_eq(&texts.map(|text| format!("{}\n", parse(text).unwrap_err())).concat());
    assert!(Schema::parse(Format::Protobuf, texts[2], &[], Checks::Stored).is_ok());
}

#[test]
fn explains_incompatibilities() {
    let writer = proto3(
        "message M { int32 a = 1; M b = 2; oneof o { bool c = 3; bool d = 4; } int32 e = 5; } message N {}",
    );
    let reader = proto3("message M { string a = 1; bytes b = 2; oneof o { bool c = 3; int32 e = 5; } }");
    let mut out = String::new();
    for found in reader.incompatibilities(&writer, Policy::Strict) {
        writeln!(
            out,
            "{} {} {}\n  {}",
            found.kind,
            found.path,
            found.example.as_deref().unwrap_or("-"),
            found.problem
        )
        .unwrap();
    }
    expect![[r#"
        FIELD_SCALAR_KIND_CHANGED M.a {"a":1}
          field 1 is 'string a' in the reader's schema, and 'int32 a' in the writer's
        FIELD_KIND_CHANGED M.b -
          field 2 is 'bytes b' in the reader's schema, and 'M b' in the writer's
        ONEOF_FIELD_REMOVED M.o -
          the field d is in this oneof in the writer's schema only, so a reader would find it not set
        FIELD_MOVED_TO_EXISTING_ONEOF M.o -
          the writer may set both e and c, and the reader's oneof keeps only one of them
        MESSAGE_REMOVED N -
          the writer's schema has this message, and the reader's does not
    "#]]
    .assert_eq(&out);
}

#[test]
fn compares_referenced_messages_where_they_are_used() {
    let with = |kind: &str| {
        let text =
            format!("syntax = 'proto3'; message A {{ B b = 1; }} message B {{ A a = 1; {kind} x = 2; }}");
        let dependencies = [Dependency { name: "a.proto", text: &text }];
        Schema::parse(Format::Protobuf, "message M { optional A a = 1; }", &dependencies, Checks::New)
            .unwrap()
    };
    let kinds = |kind| {
        with(kind)
            .incompatibilities(&with("int32"), Policy::Strict)
            .iter()
            .map(|found| found.kind)
            .collect::<Vec<_>>()
    };
    assert_eq!(kinds("string"), ["FIELD_SCALAR_KIND_CHANGED", "FIELD_NAMED_TYPE_CHANGED"]);
    assert!(kinds("int64").is_empty());
}

#[test]
fn warns_of_compatible_changes_that_corrupt_values() {
    let before = proto3(
        "enum E { A = 0; B = 1; C = 2; } message M { int64 a = 1; int64 b = 2; int32 c = 3; bytes d = 4;
         repeated string e = 5; int32 f = 6; reserved 7 to 9; int32 g = 10; }",
    );
    let now = proto3(
        "enum E { B = 0; A = 1; D = 2; } message M { bool a = 1; int32 b = 2; uint32 c = 3; string d = 4;
         string e = 5; int32 f = 8; int64 renamed = 10; }",
    );
    assert_eq!(now.incompatibilities(&before, Policy::Strict), []);
    let line = |hazard: Hazard| format!("{} {}: {}\n", hazard.kind, hazard.path, hazard.problem);
    expect![[r"
        INTEGER_TO_BOOL M.a: it was int64 and is bool: an old 2 is read as true
        INTEGER_NARROWED M.b: it was int64 and is int32: an old 5000000000 is read as 705032704
        INTEGER_SIGN_CHANGED M.c: it was int32 and is uint32: an old -1 is read as 4294967295
        BYTES_TO_STRING M.d: it was bytes and is a string: a record that is not UTF-8 there cannot be read
        REPEATED_TO_SINGULAR M.e: it was repeated: of the old values [1, 2, 3], a reader gets the last or none
        FIELD_RENUMBERED M.f: its number was 6 and is 8: old values are read as unknown fields
        RESERVED_NUMBER_REUSED M.f: its number 8 was reserved: old records may hold other data there
        ENUM_VALUE_RENUMBERED E.A: its number was 0 and is 1: an old A is read as B
        ENUM_VALUE_RENUMBERED E.B: its number was 1 and is 0: an old B is read as A
        ENUM_VALUE_RENAMED E.C: its number 2 has another name: an old C is read as D
    "]]
    .assert_eq(&now.hazards(&before).into_iter().map(line).collect::<String>());
    assert_eq!(now.hazards(&now), []);
}

#[test]
fn edits_tags() {
    let tagged = |kind, path: &str, tag: &str| Tagged {
        entity: Entity { kind, path: path.to_owned() },
        tags: vec![tag.to_owned()],
    };
    let schema = proto3(ORDER);
    assert_eq!(schema.tags(), [tagged(EntityKind::Field, "Order.lines", "PII")]);
    let add = [tagged(EntityKind::Field, "Order.card", "A"), tagged(EntityKind::Record, "Order.Line", "B")];
    assert_eq!(parse(&schema.with_tags(&add, &schema.tags()).unwrap()).unwrap().tags(), add);
    assert!(schema.with_tags(&[tagged(EntityKind::Field, "Order.none", "A")], &[]).is_err());
}

#[test]
fn encodes_and_decodes() {
    let schema = proto3(ORDER);
    let json = r#"{"card":"", "byShop":{"a":"PAID","b":0}, "items":[{"price":-3,"sizes":[0.1,"NaN"],"note":""}],
        "placed_at":"2026-03-01T02:00:00.5+01:00", "token":null}"#;
    let payload = encode(&schema, &[0], json).unwrap();
    expect![[r#"
        {
          "placed_at": "2026-03-01T01:00:00.500Z",
          "lines": [
            {
              "price": "-3",
              "sizes": [
                0.1,
                "NaN"
              ]
            }
          ],
          "by_shop": {
            "a": "PAID",
            "b": "NEW"
          },
          "card": ""
        }"#]]
    .assert_eq(&format!("{:#}", schema.decode(&[0], &payload).unwrap()));
    assert_eq!(
        encode(&schema, &[0, 0], r#"{"price":"-3","sizes":[1]}"#).unwrap(),
        b"\x08\x05\x12\x04\0\0\x80\x3f"
    );
}

#[test]
fn merges_as_a_parser_does() {
    let schema = proto3("message M { M m = 1; repeated int32 r = 2; oneof o { int32 a = 3; int32 b = 4; } }");
    let payload = b"\x0a\x02\x10\x01\x18\x07\x0a\x04\x12\x02\x02\x03\x20\x08\x78\x01";
    assert_eq!(schema.decode(&[], payload).unwrap().to_string(), r#"{"m":{"r":[1,2,3]},"b":8}"#);
}

#[test]
fn well_known_types_survive_a_round_trip() {
    let schema = proto3(
        "package google.protobuf.test; message M { repeated Any a = 1;
         Duration d = 2; Struct s = 3; FieldMask f = 4; }",
    );
    let json = concat!(
        r#"{"a":[{"@type":"t/google.protobuf.test.M","d":"-0.001s"},"#,
        r#"{"@type":"t/google.protobuf.BoolValue","value":false}],"#,
        r#""d":"3s","s":{"k":[null,1.5,"",{}]},"f":"a.bC,d"}"#
    );
    assert_eq!(schema.decode(&[0], &encode(&schema, &[0], json).unwrap()).unwrap().to_string(), json);
}

#[test]
fn names_the_field_that_is_wrong() {
    let schema = proto3(ORDER);
    let proto2 = parse("message M { repeated group G = 1 { required int32 a = 2; } }").unwrap();
    let errors = [
        schema.validate(&[0], b"\x12\x00\x12\x03\x1a\x01\xff").unwrap_err(),
        schema.validate(&[0], b"\x38\x01").unwrap_err(),
        schema.validate(&[0], b"\x3a\x05a").unwrap_err(),
        schema.validate(&[0], b"{}").unwrap_err(),
        schema.validate(&[1], b"").unwrap_err(),
        proto2.validate(&[0], b"\x0b\x10\x01\x0c\x0b\x0c").unwrap_err(),
        encode(&schema, &[0], r#"{"lines":[{"price":1.5}]}"#).unwrap_err(),
        encode(&schema, &[0], r#"{"by_shop":{"a":"LOST"}}"#).unwrap_err(),
        encode(&schema, &[0], r#"{"card":"1","token":""}"#).unwrap_err(),
        encode(&schema, &[0], r#"{"crad":"1"}"#).unwrap_err(),
    ];
    expect![[r#"
        field lines[1].note: the string is not UTF-8
        field card: expected a length-delimited value, found a varint
        field card: the message ends in the middle of a field
        the message ends in the middle of a field
        the schema has no message at the indexes [1]
        field g[1].a: it is required, but missing
        field lines[0].price: expected a value of type sint64, found 1.5
        field by_shop[a]: expected a value of shop.State, found "LOST"
        field token: another field of its oneof is set too
        field crad: shop.Order has no such field
    "#]]
    .assert_eq(&errors.map(|error| format!("{error}\n")).concat());
}

#[test]
fn nested_messages_may_be_counted_with_or_without_map_entries() {
    let text = proto3(
        "package p; message M { map<int32, M> m = 1; message A { int32 a = 1; } message B { int32 b = 2; } }",
    );
    let decode = |schema: &Schema, index, payload| schema.decode(&[0, index], payload).unwrap().to_string();
    assert_eq!(text.message_indexes("B"), Some(vec![0, 1]));
    assert_eq!(text.message_indexes("p.M"), Some(vec![0]));
    assert_eq!(decode(&text, 1, b"\x10\x01"), r#"{"b":1}"#);
    assert_eq!(decode(&text, 2, b"\x10\x01"), r#"{"b":1}"#);
    assert_eq!(decode(&text, 1, b"\x08\x01"), r#"{"a":1}"#);
    let descriptor = proto3(
        "message M { repeated E m = 1; message E { option map_entry = true; int32 key = 1; M value = 2; }
         message A { int32 a = 1; } }",
    );
    assert_eq!(decode(&descriptor, 0, b"\x08\x01"), r#"{"a":1}"#);
    assert_eq!(decode(&descriptor, 1, b"\x08\x01"), r#"{"a":1}"#);
}

#[test]
fn an_index_with_two_readings_is_reported() {
    let nested = "message Paid { int64 cents = 1; } message Refunded { int64 days = 1; }";
    let readings = |field, index| {
        proto3(&format!("message E {{ {field} {nested} }}")).readings(&[0, index], b"\x08\x05").join(" ")
    };
    assert_eq!(readings("map<string, string> tags = 1;", 1), "E.Refunded E.Paid");
    assert_eq!(readings("map<string, string> tags = 1;", 2), "");
    assert_eq!(readings("string tag = 1;", 1), "");
}

#[test]
fn a_group_is_valid_in_the_text_that_is_stored_for_its_descriptor() {
    let stored = "message M { optional .M.Part part = 1; message Part { optional int32 a = 2; } }";
    let payload = b"\x0b\x10\x01\x0c";
    assert_eq!(parse(stored).unwrap().decode(&[0], payload).unwrap().to_string(), r#"{"part":{"a":1}}"#);
    assert!(proto3(stored).validate(&[0], payload).is_err(), "proto3 has no groups");
    let text = parse("message M { optional group G = 1 {} message A { optional int32 a = 1; } }").unwrap();
    assert_eq!(text.decode(&[0, 1], b"\x08\x01").unwrap().to_string(), r#"{"a":1}"#);
}

#[test]
fn the_parts_of_an_option_are_merged_at_the_first_level_only() {
    let normalized = |options: &str| {
        let text = format!(
            "import 'google/protobuf/descriptor.proto'; message Rules {{}}
             extend google.protobuf.FieldOptions {{ optional Rules rules = 5000; }}
             message M {{ optional string a = 1 [{options}]; }}"
        );
        parse(&text).unwrap().normalized().unwrap()
    };
    for (parts, whole) in [
        ("(rules).check = {id: 'a'}, (rules).check = {id: 'b'}", "(rules) = {check: [{id: 'a'}, {id: 'b'}]}"),
        ("(rules).text.min = 1, (rules).text.max = 2", "(rules) = {text: [{min: 1}, {max: 2}]}"),
        ("(rules).b = 1, (rules) = {a: 2}, (rules).b = 3", "(rules) = {a: 2, b: [1, 3]}"),
    ] {
        assert_eq!(normalized(parts), normalized(whole));
    }
}

/// Returns `depth` messages, each in field `number` of the next.
fn nest(number: u32, depth: usize) -> Vec<u8> {
    (0..depth).fold(Vec::new(), |inner, _| {
        let mut outer = Vec::new();
        Writer(&mut outer).bytes(number, inner);
        outer
    })
}

#[test]
fn hostile_schemas_are_refused() {
    let mut descriptor = Vec::new();
    Writer(&mut descriptor).bytes(4, nest(3, 2000));
    let long = "a.".repeat(40_000);
    for text in [
        "message M {".repeat(50_000),
        format!("option a = [{}];", "1,".repeat(500_000)),
        format!("option a = {}", "{a:[".repeat(50_000)),
        format!("option (a).{long}a = 1;"),
        format!("package {long}a; enum E {{}} message M {{ optional Unknown a = 1; }}"),
        format!("package {long}a; {}", repeated(5000, |n| format!("enum E{n} {{}}"))),
        format!("message M {{ extensions {}1 [a = '{long}']; }}", "1,".repeat(40_000)),
        STANDARD.encode(descriptor),
    ] {
        assert!(parse(&text).is_err(), "{text:.40}");
    }
}

#[test]
fn long_chains_of_messages_need_no_stack() {
    let chain = repeated(20_000, |n| format!("message M{n} {{ optional M{} next = 1; }}", n % 20_000 + 1));
    let dependencies = [Dependency { name: "chain.proto", text: &chain }];
    let schema =
        Schema::parse(Format::Protobuf, "message M { optional M1 a = 1; }", &dependencies, Checks::New)
            .unwrap();
    assert_eq!(schema.incompatibilities(&schema, Policy::Strict), []);
    assert!(schema.decode(&[0], &nest(1, 99)).is_ok());
    assert!(schema.validate(&[0], &nest(1, 100)).is_err());
    assert!(schema.validate(&[0], &vec![0x13; 100_000]).is_err());
}

#[test]
fn damaged_input_causes_no_panic() {
    let schema = proto3(ORDER);
    let payload = encode(
        &schema,
        &[0],
        r#"{"by_shop":{"a":1},"lines":[{"sizes":[1]}],"placed_at":"2026-01-01T00:00:00Z"}"#,
    );
    let descriptor = STANDARD.decode(schema.render(Rendering::Serialized).unwrap().unwrap()).unwrap();
    let damaged = |bytes: Vec<u8>| {
        let damage = |(at, byte): (usize, u8)| [&bytes[..at], &[byte], &bytes[at + 1..]].concat();
        (0..bytes.len())
            .flat_map(|at| b"\0\x03\x7f\xff'\\{.".map(|byte| (at, byte)))
            .map(damage)
            .collect::<Vec<_>>()
    };
    for payload in damaged(payload.unwrap()) {
        assert_eq!(schema.decode(&[0], &payload).is_ok(), schema.validate(&[0], &payload).is_ok());
    }
    let texts = damaged(schema.text().into_bytes())
        .into_iter()
        .map(|text| String::from_utf8_lossy(&text).into_owned());
    for text in texts.chain(damaged(descriptor).into_iter().map(|bytes| STANDARD.encode(bytes))) {
        let Ok(other) = parse(&text) else { continue };
        parse(&other.text()).unwrap();
        parse(&other.normalized().unwrap()).unwrap();
        let _ = (other.render(Rendering::Serialized), other.decode(&[0], b"\x1a\0"), other.hazards(&schema));
        other.incompatibilities(&schema, Policy::Strict);
    }
}

#[test]
fn the_types_that_describe_schemas_have_their_fields() {
    for (file, name) in [("type", "Type"), ("api", "Api"), ("descriptor", "FileDescriptorProto")] {
        let schema = proto3(&format!(
            "import 'google/protobuf/{file}.proto'; message M {{ google.protobuf.{name} a = 1; }}"
        ));
        assert_eq!(schema.decode(&[0], b"\x0a\x03\x0a\x01b").unwrap().to_string(), r#"{"a":{"name":"b"}}"#);
    }
}
