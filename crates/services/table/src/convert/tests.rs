//! Tests of the values that columns get. Each also has the rows verified against their records.

use chronik_schema::Format;
use chronik_types::Offset;
use proptest::prelude::*;

use super::*;
use crate::progress::Progress;
use crate::removals::Removed;
use crate::tests::{Topic, read, record, record_at};
use crate::verify::Comparison;

impl Topic {
    /// Each value has a schema of its own. Those of Avro and Protobuf are given as their fields.
    fn of(format: Format, records: &[(&str, &str)]) -> Topic {
        let whole = |(text, _): &(&str, &str)| match format {
            Format::Avro => record(text),
            Format::Protobuf => format!(
                r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M {{ {text} }}"#
            ),
            Format::Json => (*text).to_owned(),
        };
        let schemas: Vec<_> = records.iter().map(whole).collect();
        let mut topic = Topic::new(&[], format, &schemas.iter().map(String::as_str).collect::<Vec<_>>());
        // The second record of a schema may go straight into the columns.
        for (id, (_, value)) in records.iter().enumerate().flat_map(|one| [one; 2]) {
            assert!(!topic.add(id, value).is_bad, "{value}");
        }
        topic
    }

    fn plain(settings: &[(&str, &str)], lines: &[&str]) -> Topic {
        let mut topic = Topic::new(settings, Format::Json, &[]);
        for line in lines {
            topic.add_bytes(line.as_bytes());
        }
        topic
    }

    /// Writes the rows to a file, and compares that with the records.
    fn differences(&mut self) -> Vec<String> {
        let (file, _) = self.file();
        let columns = Arc::clone(self.converter.columns());
        let mut copy = Rows::default();
        for rows in [&mut self.rows, &mut copy] {
            read(&file, &columns, rows, &mut || true).unwrap();
        }
        let schemas = self.registry();
        let records = self.values.iter().enumerate().map(|(at, value)| record_at(at, value));
        let mut comparison = Comparison::new(&columns, (self.config.clone(), Progress::default()), false, 1);
        comparison.cover(PartitionIndex(0), Offset(0)..Offset(self.values.len() as i64));
        records.clone().for_each(|record| comparison.note(PartitionIndex(0), &record, &schemas));
        comparison.add(copy, &schemas);
        records.for_each(|record| comparison.compare(PartitionIndex(0), &record, &schemas));
        comparison.finish(&Removed::default()).examples
    }

    /// Returns a column's values as JSON, without repetitions.
    #[track_caller]
    fn column(&mut self, name: &str) -> String {
        assert_eq!(self.differences(), [""; 0]);
        let column = self.converter.columns().named(name).unwrap();
        let mut all: Vec<_> =
            (0..self.rows.count()).map(|row| self.rows.cell(column, row).to_json().to_string()).collect();
        all.dedup();
        all.join(" ")
    }

    fn warnings(&self) -> Vec<&str> {
        self.converter.layout.evolver.warnings.keys().map(String::as_str).collect()
    }

    /// Goes on as another committer would.
    fn reload(&mut self) {
        let old = self.converter.columns();
        self.rows.settle(old);
        let sources = serde_json::from_value(serde_json::json!(old.sources())).unwrap();
        let stored = Columns::parse(&old.to_json(0), old.last_id.0, &sources).unwrap();
        self.converter = Converter::new(&Arc::new(stored), self.config.clone());
    }

    /// Moves the rows into the columns of the last record.
    fn rebuild(&mut self) {
        self.reload();
        let old = Arc::clone(self.converter.columns());
        let rows = std::mem::take(&mut self.rows);
        self.converter = Converter::new(
            &Arc::new(old.anew(&[], &["*".into()]).unwrap_or_else(|_| Columns::clone(&old))),
            self.config.clone(),
        );
        let last = self.values.pop().unwrap();
        self.add_bytes(&last);
        self.rows = self.converter.carry(&old, &rows);
    }
}

fn decimal(precision: u8, scale: u8) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
}

/// Returns a topic whose field `x` has each of these types of Avro in turn.
fn retyped(steps: &[(&str, &str)]) -> Topic {
    let texts: Vec<_> = steps
        .iter()
        .map(|(ty, value)| (format!(r#"{{"name":"x","type":{ty}}}"#), format!(r#"{{"x":{value}}}"#)))
        .collect();
    Topic::of(
        Format::Avro,
        &texts.iter().map(|(ty, value)| (ty.as_str(), value.as_str())).collect::<Vec<_>>(),
    )
}

#[test]
fn a_field_keeps_one_column_when_its_type_changes() {
    let [int, long, double, string] = [r#""int""#, r#""long""#, r#""double""#, r#""string""#];
    let list = |items: &str| format!(r#"{{"type":"array","items":{items}}}"#);
    let time = |ty: &str, name: &str| format!(r#"{{"type":{ty},"logicalType":"{name}"}}"#);
    let union = r#"["int","string"]"#;
    let cases: [(&[(&str, &str)], &str); 11] = [
        (&[(&decimal(10, 2), "19.99"), (&decimal(12, 4), "0.1234"), (int, "7")], "19.9900 0.1234 7.0000"),
        (&[(&decimal(38, 2), "1.25"), (&decimal(38, 4), "2.5")], "1.25 2.50"),
        (&[(int, "20"), (double, "19.99"), (long, "5")], "20 19.99 5"),
        (&[(long, "9007199254740993"), (double, "0.5")], "9007199254740993.0 0.5"),
        (&[(int, "1"), (string, r#""A""#), (int, "2")], r#""1" "A" "2""#),
        (&[(string, r#""a""#), (r#""bytes""#, r#""\u00ff""#)], r#"{"base64":"YQ=="} {"base64":"/w=="}"#),
        (&[(&list(int), "[1]"), (&list(double), "[0.5]")], "[1] [0.5]"),
        (&[(int, "1"), (union, r#""A""#), (union, "2")], r#""1" "A" "2""#),
        (&[(union, r#""A""#), (int, "1")], r#"{"string":"A"} {"int":1}"#),
        (
            &[(&time(int, "time-millis"), "86400000"), (&time(long, "time-micros"), "86400000000")],
            r#""24:00:00.000000""#,
        ),
        (
            &[(&time(int, "date"), "1"), (&time(long, "local-timestamp-millis"), "86400000")],
            r#""1970-01-02T00:00:00""#,
        ),
    ];
    for (steps, expected) in cases {
        let mut topic = retyped(steps);
        assert_eq!((topic.column("x").as_str(), topic.warnings()), (expected, vec![]), "{steps:?}");
    }
}

#[test]
fn a_field_is_in_the_column_of_its_name() {
    let steps = [
        ("int32 price = 1; string label = 3; int32 gone = 4;", r#"{"price":100,"label":"a"}"#),
        (
            "int32 net = 1; int64 price = 2; string title = 3; string note = 4;",
            r#"{"price":119,"title":"b"}"#,
        ),
    ];
    let mut topic = Topic::of(Format::Protobuf, &steps);
    topic.reload();
    topic.add(0, r#"{"price":5,"label":"c"}"#);
    assert_eq!(topic.columns(), "price long, title string, gone int, net int, note string");
    assert_eq!([topic.column("price"), topic.column("title")], ["100 119 5", r#""a" "b" "c""#]);
    let mut topic = Topic::plain(&[], &[r#"{"id":1,"ID":2,"_file":3,"_kafka_offset":4,"a.b":5,"a b":6}"#]);
    assert_eq!(
        topic.columns(),
        "id long, ID_1 long, _file_1 long, _kafka_offset_1 long, a_b long, a_b_1 long"
    );
    assert_eq!(topic.column("_kafka_offset_1"), "4");
}

#[test]
fn json_schemas_are_combined_and_strings_have_no_quotes() {
    let issue =
        r#"{"type":"object","properties":{"title":{"type":"string"},"closed":{"type":["integer","null"]}}}"#;
    let opened = format!(
        r#"{{"title":"opened","properties":{{"sku":{{"type":"string"}},
        "issue":{{"allOf":[{issue},{{"properties":{{"closed":{{"type":"null"}},"n":{{"enum":[1,2]}}}}}}]}}}}}}"#
    );
    let others = format!(
        r#"{{"anyOf":[{{"properties":{{"issue":{issue}}}}},{{"properties":{{"sku":{{"type":["string","integer"]}}}}}}],
        "if":true,"then":{{"properties":{{"by":{{"type":"number"}}}}}}}}"#
    );
    let steps = [
        (opened.as_str(), r#"{"issue":{"title":"a"},"sku":"A1"}"#),
        (&others, r#"{"issue":{"closed":3,"n":2,"b":1},"sku":"A1","issue.b":2}"#),
    ];
    let mut topic = Topic::of(Format::Json, &steps);
    assert_eq!(topic.columns(), "sku string, issue struct<title string, n long, closed long>, by double");
    assert_eq!(topic.column("issue"), r#"{"title":"a"} {"n":2,"closed":3}"#);
    assert_eq!([topic.column("sku"), topic.column(columns::SCHEMA)], [r#""A1""#, r#""opened" "1""#]);
    assert_eq!(topic.column(columns::EXTRA), r#"null "{\"issue.b\":1,\"\\\"issue.b\\\"\":2}""#);
}

#[test]
fn an_odd_value_costs_only_its_field() {
    let debezium =
        |ty: &str, name: &str| format!(r#"{{"type":"{ty}","connect.name":"io.debezium.time.{name}"}}"#);
    for (ty, odd) in [
        (debezium("long", "Timestamp"), "9223372036854775807"),
        (debezium("long", "MicroTimestamp"), "9223372036825200000"),
        (debezium("long", "MicroTimestamp"), "-9223372036854775808"),
        (debezium("int", "Date"), "2146033979"),
        (debezium("string", "ZonedTimestamp"), r#""-infinity""#),
        (debezium("string", "ZonedTimestamp"), r#""2026-01-01T12:00:00""#),
    ] {
        let fields = format!(r#"{{"name":"at","type":{ty}}},{{"name":"id","type":"int"}}"#);
        let mut topic = Topic::of(Format::Avro, &[(&fields, &format!(r#"{{"at":{odd},"id":1}}"#))]);
        assert_eq!([topic.column("at"), topic.column("id")], ["null", "1"]);
        assert!(
            topic.column(columns::ERROR).contains("years 1 to 9999") && topic.warnings() == ["column at"]
        );
        assert!(
            topic.column(columns::EXTRA).contains(odd.trim_matches('"'))
                && topic.column(columns::VALUE) != "null"
        );
    }
}

#[test]
fn what_a_message_has_beyond_its_columns_leaves_a_trace() {
    let value = r#"{"at":"1970-01-01T00:00:00.000001002Z","next":{"n":1}}"#;
    let mut topic =
        Topic::of(Format::Protobuf, &[("google.protobuf.Timestamp at = 1; M next = 2; int32 n = 3;", value)]);
    topic.add_bytes(&[topic.encode(0, value), vec![0x48, 1]].concat());
    assert_eq!(
        [topic.column("at"), topic.column("next")],
        [r#""1970-01-01T00:00:00.000001Z""#, r#""{\"n\":1}""#]
    );
    assert!(topic.column(columns::EXTRA).contains("001002Z") && topic.warnings().len() == 1);
    assert_eq!(
        topic.column(columns::ERROR),
        r#"null "the message has fields that its schema does not declare""#
    );
}

#[test]
fn a_schema_of_too_many_fields_has_its_deeper_ones_as_json() {
    let fields = |ty: &str| (1..=50).map(|at| format!("{ty} f{at} = {at};")).collect::<Vec<_>>().concat();
    let schema = format!("int32 id = 99; {} message I {{ {} }}", fields("I"), fields("int32"));
    let mut topic = Topic::of(Format::Protobuf, &[(&schema, r#"{"id":7,"f1":{"f2":3}}"#)]);
    assert_eq!([topic.column("id"), topic.column("f1")], ["7", r#""{\"f2\":3}""#]);
}

#[test]
fn plain_json_gets_columns_and_a_rebuild_changes_their_types() {
    let mut topic = Topic::plain(&[], &[r#"{"price":20,"tags":[],"by":{"id":1}}"#]);
    let (file, _) = topic.file();
    topic.add_bytes(br#"{"price":19.99,"tags":[1,"a"]}"#);
    topic.values.pop();
    // A file from before the change is read as the new type.
    topic.rows = Rows::default();
    read(&file, topic.converter.columns(), &mut topic.rows, &mut || true).unwrap();
    assert!(topic.add_bytes(br#"{"price":"#).is_bad && !topic.add_bytes(br#"{"price":"free"}"#).is_bad);
    assert_eq!(topic.columns(), "price double, by struct<id long>, tags list<element string>");
    assert_eq!((topic.column("price").as_str(), topic.warnings()), ("20 null", vec!["column price"]));
    topic.rebuild();
    assert_eq!((topic.column("price").as_str(), topic.warnings()), (r#""20" null "free""#, vec![]));
    assert!(topic.column(columns::ERROR).ends_with("column 10\" null"));
}

#[test]
fn inferred_columns_are_bounded() {
    let members = (0..600).map(|at| format!(r#""k{at}":{at}"#)).collect::<Vec<_>>().join(",");
    let mut topic = Topic::plain(&[], &[&format!(r#"{{"by_id":{{{members}}},{members}}}"#)]);
    assert_eq!((topic.converter.columns().width(), topic.warnings()), (501, vec!["columns"]));
    assert!(topic.column(columns::EXTRA).contains("by_id.k128") && topic.column("k1") == "1");
}

#[test]
fn connects_json_has_the_types_of_its_schema() {
    let event = |more: &str, after: &str| {
        format!(
            r#"{{"schema":{{"type":"struct","fields":[{{"field":"op","type":"string"}},
            {{"field":"after","type":"struct",
            "fields":[{{"field":"n","type":"struct","name":"io.debezium.data.VariableScaleDecimal"}},
            {{"field":"at","type":"string","name":"io.debezium.time.ZonedTimestamp"}}{more}]}}]}},
            "payload":{{"op":"u","after":{after}}}}}"#
        )
    };
    let first = event("", r#"{"n":{"scale":2,"value":"B88="},"at":"2027-01-07T12:00:00+01:00"}"#);
    let second = event(r#",{"field":"b","type":"bytes"}"#, r#"{"n":{"scale":8,"value":"AQ=="},"b":"AQ=="}"#);
    let unwrap = ("chronik.table.unwrap", "debezium");
    let mut topic = Topic::plain(&[unwrap], &[&first, &second, r#"{"op":"d","before":{"n":1}}"#]);
    assert_eq!(topic.columns(), "n decimal, at timestamptz, b binary");
    assert_eq!(
        [topic.column("n"), topic.column("at")],
        ["19.99000000 0.00000001 null", r#""2027-01-07T11:00:00Z" null"#]
    );
    assert_eq!(topic.column(columns::EVENT), r#"{"op":"u"} {"op":"d","before":{"n":1}}"#);
    let mut topic = Topic::plain(&[unwrap, ("chronik.table", "upsert")], &[&first, &second]);
    assert_eq!(topic.warnings(), ["source column b"]);
    assert_eq!(topic.add_bytes(br#"{"op":"d"}"#), Converted { op: Some(b'd'), ..Converted::default() });
}

#[test]
fn values_without_an_id_are_read_by_the_version_that_they_match() {
    let a = r#"{"name":"a","type":"int"}"#;
    let schemas = [record(a), record(&format!(r#"{a},{{"name":"b","type":"string"}}"#))];
    let mut topic =
        Topic::new(&[("chronik.table.value.subject", "s")], Format::Avro, &[&schemas[0], &schemas[1]]);
    assert_eq!(
        [&b"\x02"[..], b"\0\x08long", b"\xff"].map(|value| topic.add_bytes(value).is_bad),
        [false, false, true]
    );
    assert_eq!([topic.column("a"), topic.column("b")], ["1 0 null", r#"null "long" null"#]);
}

#[test]
fn a_field_that_is_left_out_is_in_no_column() {
    let lines = [
        r#"{"n":1,"Pass":"secret","users":[{"id":1,"e-mail":"secret"}],"any":"a"}"#,
        r#"{"n":{"pin":"secret"},"any":{"pin":"secret","x":1}}"#,
        r#"{"pass":"secret""#,
    ];
    let at_once = Topic::plain(&[("chronik.table.exclude", "pass,users.e_mail,n.pin,any.pin")], &lines);
    let mut later = Topic { config: at_once.config.clone(), ..Topic::plain(&[], &lines) };
    assert!(!later.differences().is_empty());
    later.rebuild();
    for mut topic in [at_once, later] {
        assert_eq!(topic.column("users"), r#"[{"id":1}] null"#);
        for column in topic.converter.columns().all() {
            assert!(
                !String::from_utf8_lossy(&topic.rows.buffer(column.id).bytes).contains("secret"),
                "{}",
                column.name
            );
        }
    }
}

#[test]
fn json_within_strings_shares_the_limits_of_its_record() {
    let nested = |texts, lists| {
        (0..texts).fold(r#"{"pin":"secret","id":1}"#.to_owned(), |inner, _| {
            let escaped = inner.replace('\\', r"\u005c").replace('"', r"\u0022");
            format!(r#"{}"{escaped}"{}"#, "[".repeat(lists), "]".repeat(lists))
        })
    };
    // The first is searched. Printing the third again would double its backslashes 60 times.
    for (texts, lists, has_error) in [(4, 1, false), (150, 190, true), (60, 1, true), (2, 150, true)] {
        let line = format!(r#"{{"id":7,"lines":{}}}"#, nested(texts, lists));
        let mut topic = Topic::plain(&[("chronik.table.exclude", "lines.pin")], &[&line]);
        assert_eq!(topic.column("id"), "7");
        assert_eq!(topic.column(columns::ERROR).contains(TOO_NESTED), has_error, "{texts} x {lists}");
        for column in topic.converter.columns().all() {
            assert!(!String::from_utf8_lossy(&topic.rows.buffer(column.id).bytes).contains("secret"));
        }
    }
}

#[test]
fn verify_finds_any_value_that_differs() {
    let line = r#"{"price":119,"sku":"A1","issue":{"open":true},"sizes":[0.5]}"#;
    for (old, new) in
        [("119", "0"), ("A1", r#"\"A1\""#), (r#"{"open":true}"#, "null"), ("true", "false"), ("0.5", "0.5,1")]
    {
        let other = line.replace(old, new);
        for [row, record] in [[line, &other], [&other, line]] {
            let mut topic = Topic { values: vec![record.into()], ..Topic::plain(&[], &[row]) };
            assert_eq!(topic.differences().len(), 1, "{row} {record}");
        }
    }
}

#[test]
fn a_rebuild_keeps_all_digits_of_a_large_integer_from_a_column_of_doubles() {
    let mut topic = Topic::plain(&[], &[r#"{"a":-19.99}"#, r#"{"a":18446744073709551616}"#]);
    topic.rebuild();
    assert_eq!(topic.differences(), [""; 0]);
}

fn objects() -> impl Strategy<Value = Json> {
    let leaves = r#"null true 20 -19.99 2.0 1e3 1e400 9007199254740993 18446744073709551616
        0.12345678901234567890 "5" "a""#;
    let leaf = prop::sample::select(
        leaves.split_whitespace().map(|text| Json::parse(text).unwrap()).collect::<Vec<_>>(),
    );
    let object = |inner| {
        let members = prop::collection::btree_map(prop::sample::select(vec!["a", "A", "a.a"]), inner, 0..3);
        members.prop_map(Json::object)
    };
    let nest = move |inner: BoxedStrategy<Json>| {
        prop_oneof![prop::collection::vec(inner.clone(), 0..3).prop_map(Json::Array), object(inner)]
    };
    object(prop_oneof![leaf.clone(), leaf.prop_recursive(3, 8, 2, nest)].boxed())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Without the errors, verify accepts no null: each value must be in its column or in `_kafka_extra`.
    #[test]
    fn no_value_of_plain_json_is_lost(lines in prop::collection::vec(objects(), 1..6), rebuilds: bool) {
        let mut topic = Topic::plain(&[], &[]);
        for line in &lines {
            prop_assert!(!topic.add_bytes(line.to_string().as_bytes()).is_bad);
        }
        if rebuilds {
            topic.rebuild();
        }
        prop_assert_eq!(topic.differences(), [""; 0]);
        std::mem::take(topic.rows.buffer_mut(topic.converter.columns().own(columns::ERROR).unwrap()));
        prop_assert_eq!(topic.differences(), [""; 0]);
    }
}
