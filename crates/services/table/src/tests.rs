//! Tests of columns, files and commits, from records on.

use std::sync::Arc;

use bytes::Bytes;
use chronik_config::{TableConfig, TableMode};
use chronik_records::batch::Record;
use chronik_schema::{Checks, Format, Json, Schema};
use chronik_types::{Millis, Offset, PartitionIndex};
use proptest::prelude::*;

use crate::columns::{self, Column, Columns, Type};
use crate::convert::{Converted, Converter, Lookup};
use crate::manifest::{self, Content, DataFile};
use crate::metadata::{Metadata, Properties};
use crate::parquet::{FileWriter, Footer, Tail, Written};
use crate::rows::Rows;
use crate::table::{Change, Table};
use crate::{Error, maintenance, names};

/// Converts records whose schemas have their positions as ids.
struct Topic {
    schemas: Vec<Arc<Schema>>,
    converter: Converter,
    rows: Rows,
}

impl Topic {
    fn new(settings: &[(&str, &str)], format: Format, schemas: &[&str]) -> Topic {
        let parse = |text: &&str| Arc::new(Schema::parse(format, text, &[], Checks::Stored).unwrap());
        let config =
            TableConfig::resolve(&settings.iter().copied().collect::<std::collections::BTreeMap<_, _>>());
        let converter = Converter::new(&Arc::new(Columns::initial()), config);
        Topic { schemas: schemas.iter().map(parse).collect(), converter, rows: Rows::default() }
    }

    fn encode(&self, id: usize, value: &str) -> Vec<u8> {
        let mut bytes = vec![0, 0, 0, 0, id as u8];
        bytes.extend((self.schemas[id].format() == Format::Protobuf).then_some(0));
        self.schemas[id].encode(&[0], &Json::parse(value).unwrap(), &mut bytes).unwrap();
        bytes
    }

    fn add_bytes(&mut self, value: &[u8]) -> Converted {
        let record = Record {
            offset: Offset(7),
            timestamp: Millis(5),
            key: Some(b"k"),
            value: Some(value),
            headers: Default::default(),
        };
        let schemas = |_, _| Lookup::Found(Arc::clone(&self.schemas[usize::from(value[4])]));
        self.converter.convert(&mut self.rows, (PartitionIndex(0), &record), None, &schemas).unwrap()
    }

    fn add(&mut self, id: usize, value: &str) -> Converted {
        self.add_bytes(&self.encode(id, value))
    }

    /// Describes the columns that are not the same in every table.
    fn columns(&self) -> String {
        fn describe(column: &Column) -> String {
            let parts: Vec<_> = column.children().iter().map(describe).collect();
            let inner = if parts.is_empty() { String::new() } else { format!("<{}>", parts.join(", ")) };
            format!("{} {}{inner}", column.name, column.ty.keyword())
        }
        let initial = Columns::initial();
        let added = self.converter.columns().fields.iter().filter(|field| !initial.fields.contains(field));
        added.map(describe).collect::<Vec<_>>().join(", ")
    }

    fn file(&mut self) -> (Vec<u8>, Written) {
        write(self.converter.columns(), std::mem::take(&mut self.rows))
    }
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn write(columns: &Arc<Columns>, rows: Rows) -> (Vec<u8>, Written) {
    let mut writer = FileWriter::new(columns, &rows).unwrap();
    let first = writer.write(rows).unwrap();
    let (last, written) = writer.finish().unwrap();
    ([first, last].concat(), written)
}

fn read(
    file: &[u8],
    columns: &Columns,
    rows: &mut Rows,
    keep: &mut dyn FnMut() -> bool,
) -> Result<(), Error> {
    let Tail::Footer(footer) = Footer::parse(file, columns, true)? else {
        return Err(Error::malformed("too short"));
    };
    let range = footer.range(0)?;
    let mut reader =
        footer.open(0, Bytes::copy_from_slice(&file[range.start as usize..range.end as usize]))?;
    while reader.read(rows, keep)? > 0 {}
    Ok(())
}

fn assert_same(columns: &Columns, one: &Rows, other: &Rows) {
    assert_eq!(one.count(), other.count());
    for column in columns.all() {
        assert_eq!(one.buffer(column.id), other.buffer(column.id), "{}", column.name);
    }
}

#[test]
fn no_change_of_a_schema_drops_a_column_or_uses_a_name_again() {
    let schemas = [
        r#"{"name":"id","type":"int"},{"name":"price","type":"float"},{"name":"tags","type":{"type":"array","items":"int"}}"#,
        r#"{"name":"id","type":"long"},{"name":"cost","aliases":["price"],"type":"double"},{"name":"ID","type":"int"}"#,
        r#"{"name":"cost","type":"string"},{"name":"price","type":"string"},{"name":"tags","type":{"type":"array","items":"string"}}"#,
        r#"{"name":"_file","type":"int"},{"name":"_kafka_offset","type":"long"},{"name":"u","type":["null","int","string"]}"#,
    ];
    let values = [
        r#"{"id":1,"price":1.5,"tags":[]}"#,
        r#"{"id":1,"cost":1.5,"ID":1}"#,
        r#"{"cost":"a","price":"b","tags":[]}"#,
        r#"{"_file":1,"_kafka_offset":1,"u":null}"#,
    ];
    let schemas = schemas.map(record);
    let mut topic = Topic::new(&[], Format::Avro, &schemas.each_ref().map(String::as_str));
    for id in [0, 1, 2, 3, 0] {
        assert!(!topic.add(id, values[id]).is_bad);
    }
    let expected = "id long, price double, tags list<element int>, ID_1 int, cost string, price__string string, \
        tags__list list<element string>, _file_1 int, _kafka_offset_1 long, u struct<int int, string string>";
    assert_eq!(topic.columns(), expected);
    // Another committer finds the same columns.
    let before = Arc::clone(topic.converter.columns());
    let stored = Columns::parse(&before.to_json(0), before.last_id.0, &before.sources()).unwrap();
    topic.converter = Converter::new(&Arc::new(stored), TableConfig::resolve(&chronik_config::NoOverrides));
    for id in [3, 2, 1, 0] {
        topic.add(id, values[id]);
    }
    assert_eq!(*topic.converter.columns(), before);
}

#[test]
fn a_protobuf_number_keeps_its_column_and_recursion_becomes_json() {
    let message = |fields: &str| format!(r#"syntax = "proto3"; message M {{ {fields} }}"#);
    let schemas =
        [message("int32 a = 1; M next = 3;"), message("int64 b = 1; uint64 a = 2; map<int32, bool> m = 4;")];
    let mut topic = Topic::new(&[], Format::Protobuf, &schemas.each_ref().map(String::as_str));
    topic.add(0, r#"{"next":{"a":1}}"#);
    topic.add(1, r#"{"b":5}"#);
    assert_eq!(topic.columns(), "a long, next string, a__decimal decimal, m map<key int, value boolean>");
    let columns = topic.converter.columns();
    assert_eq!(topic.rows.integers(columns.own("a").unwrap()).collect::<Vec<_>>(), [(0, 0), (1, 5)]);
    assert_eq!(
        topic.rows.slices(columns.own("next").unwrap()).collect::<Vec<_>>(),
        [(0, &br#"{"a":1}"#[..])]
    );
}

#[test]
fn json_is_never_cut_to_fit_and_keeps_its_undeclared_members() {
    let schema = r#"{"properties":{"n":{"type":"integer"},"at":{"type":"string","format":"date-time"}}}"#;
    let mut topic = Topic::new(&[], Format::Json, &[schema]);
    assert!(!topic.add_bytes(b"\0\0\0\0\0{\"n\":2.0,\"at\":\"1970-01-01T01:00:01+01:00\",\"x\":[1]}").is_bad);
    assert!(topic.add_bytes(b"\0\0\0\0\0{\"n\":1.5}").is_bad);
    let id = |name| topic.converter.columns().own(name).unwrap();
    assert_eq!(topic.rows.integers(id("at")).collect::<Vec<_>>(), [(0, 1_000_000)]);
    assert_eq!(topic.rows.slices(id("_kafka_extra")).collect::<Vec<_>>(), [(0, &br#"{"x":[1]}"#[..])]);
    let error = "the value: field n: 1.5 is no integer of 64 bits";
    assert_eq!(topic.rows.slices(id("_kafka_error")).collect::<Vec<_>>(), [(1, error.as_bytes())]);
}

#[test]
fn a_change_event_is_its_row_after_or_a_deletion() {
    let row = r#"{"type":"record","name":"Row","fields":[{"name":"id","type":"int"}]}"#;
    let schema = record(&format!(
        r#"{{"name":"before","type":["null",{row}]}},{{"name":"after","type":["null","Row"]}},{{"name":"op","type":"string"}}"#
    ));
    let mut topic = Topic::new(
        &[("chronik.table", "upsert"), ("chronik.table.unwrap", "debezium")],
        Format::Avro,
        &[&schema],
    );
    assert!(topic.add(0, r#"{"before":{"id":1},"after":{"id":2},"op":"u"}"#).has_row);
    assert_eq!(
        topic.add(0, r#"{"before":{"id":2},"after":null,"op":"d"}"#),
        Converted { has_row: false, is_bad: false }
    );
    assert!(topic.add(0, r#"{"before":null,"after":null,"op":"t"}"#).is_bad);
    assert_eq!((topic.columns().as_str(), topic.rows.count()), ("id int", 2));
}

#[test]
fn items_without_bytes_cannot_fill_the_memory() {
    let mut topic = Topic::new(&[], Format::Avro, &[r#"{"type":"array","items":"null"}"#]);
    assert!(topic.add_bytes(&[0, 0, 0, 0, 0, 0xfe, 0xff, 0xff, 0xff, 0x7f, 0]).is_bad);
    assert_eq!(topic.columns(), "");
}

#[test]
fn names_cannot_fill_the_memory_or_the_metadata() {
    let inner =
        |name: &str| format!(r#"{{"type":"record","name":"I","fields":[{{"name":"{name}","type":"int"}}]}}"#);
    let twice = record(&format!(
        r#"{{"name":"a","type":{}}},{{"name":"b","type":"I"}}"#,
        inner(&"n".repeat(300_000))
    ));
    let others = ["x", "y", "z"].map(|letter| inner(&letter.repeat(400_000)));
    let mut topic = Topic::new(&[], Format::Avro, &[&twice, &others[0], &others[1], &others[2]]);
    assert!(topic.add_bytes(&[0; 7]).is_bad);
    assert_eq!(
        [1, 2, 3, 1].map(|id| topic.add_bytes(&[0, 0, 0, 0, id, 0]).is_bad),
        [false, false, true, false]
    );
}

#[test]
fn an_enum_of_integers_is_a_long_and_undeclared_members_differ() {
    let schema = r#"{"properties":{"a":{"properties":{"n":{"enum":[1,2]}}},"x":{"enum":[1,0.5,2]}}}"#;
    let mut topic = Topic::new(&[], Format::Json, &[schema]);
    topic.add_bytes(b"\0\0\0\0\0{\"a\":{\"b\":1},\"a.b\":2}");
    assert!(
        topic.columns().contains("n long") && topic.columns().contains("x double"),
        "{}",
        topic.columns()
    );
    let extra = topic.rows.slices(topic.converter.columns().own("_kafka_extra").unwrap());
    assert_eq!(extra.collect::<Vec<_>>(), [(0, &br#"{"a.b":1,"\"a.b\"":2}"#[..])]);
}

const NESTED: [&str; 2] = [
    r#"{"name":"l","type":["null",{"type":"array","items":["null",{"type":"record","name":"I","fields":[
        {"name":"a","type":["null","int"]},{"name":"m","type":["null",{"type":"map","values":{"type":"array","items":["null","string"]}}]}]}]}]}"#,
    r#"{"name":"l","type":["null",{"type":"array","items":["null",{"type":"record","name":"I","fields":[
        {"name":"a","type":["null","long"]},{"name":"d","type":["null",{"type":"bytes","logicalType":"decimal","precision":30,"scale":1}]}]}]}]}"#,
];

/// The id of one of [`NESTED`], and a value of it.
fn nested() -> impl Strategy<Value = (usize, String)> {
    fn nullable(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        prop::option::of(value).prop_map(|value| value.unwrap_or_else(|| "null".to_owned()))
    }
    fn list(item: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        prop::collection::vec(item, 0..3).prop_map(|items| format!("[{}]", items.join(",")))
    }
    let number = || nullable(any::<i32>().prop_map(|number| number.to_string()));
    let map = prop::collection::btree_map("[a-c]", list(nullable("\"[a-z]{0,3}\"")), 0..3);
    let map = map.prop_map(|map| {
        format!(
            "{{{}}}",
            map.iter().map(|(key, value)| format!(r#""{key}":{value}"#)).collect::<Vec<_>>().join(",")
        )
    });
    let first = (number(), nullable(map)).prop_map(|(a, m)| format!(r#"{{"a":{a},"m":{m}}}"#));
    let second = (number(), number()).prop_map(|(a, d)| format!(r#"{{"a":{a},"d":{d}}}"#));
    let row = |id| move |items| (id, format!(r#"{{"l":{items}}}"#));
    prop_oneof![
        nullable(list(nullable(first))).prop_map(row(0)),
        nullable(list(nullable(second))).prop_map(row(1))
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Files of older columns are merged without their deleted rows, and records that are cut short leave no trace.
    #[test]
    fn a_merge_gives_the_rows_of_the_kept_records(files in prop::collection::vec(prop::collection::vec((nested(), any::<bool>(), any::<bool>()), 1..6), 1..4)) {
        let schemas = NESTED.map(record);
        let mut topic = Topic::new(&[("chronik.table.bad.records", "skip")], Format::Avro, &schemas.each_ref().map(String::as_str));
        let mut written = Vec::new();
        for records in &files {
            for ((id, value), _, has_bad_twin) in records {
                let bytes = topic.encode(*id, value);
                prop_assert!(topic.add_bytes(&bytes).has_row);
                prop_assert!(!has_bad_twin || topic.add_bytes(&bytes[..bytes.len() - 1]).is_bad);
            }
            written.push(topic.file().0);
        }
        let columns = Arc::clone(topic.converter.columns());
        let mut merged = Rows::default();
        for (file, records) in written.iter().zip(&files) {
            let mut kept = records.iter().map(|(_, is_kept, _)| *is_kept);
            read(file, &columns, &mut merged, &mut || kept.next().unwrap()).unwrap();
        }
        for ((id, value), ..) in files.iter().flatten().filter(|(_, is_kept, _)| *is_kept) {
            topic.add(*id, value);
        }
        assert_same(&columns, &merged, &topic.rows);
    }
}

#[test]
fn no_damaged_byte_is_read_as_a_row() {
    let mut topic = Topic::new(&[], Format::Avro, &[r#""string""#]);
    topic.add(0, r#""text""#);
    let (file, _) = topic.file();
    // The first four bytes are never read.
    for at in (4..file.len()).step_by(3) {
        let mut damaged = file.clone();
        damaged[at] ^= 0x10;
        assert!(
            read(&damaged, topic.converter.columns(), &mut Rows::default(), &mut || true).is_err(),
            "{at}"
        );
    }
    let name = names::Namer::new("s3://b/t", 12, 0).manifest(b"content");
    assert_eq!((names::version(&name), names::check(&name, b"content")), (Some(12), Ok(())));
    assert!(names::check(&name, b"contend").is_err());
}

#[test]
fn bounds_hold_every_value() {
    let schema = record(
        r#"{"name":"s","type":"string"},{"name":"d","type":"double"},{"name":"n","type":"double"},
        {"name":"m","type":{"type":"bytes","logicalType":"decimal","precision":9}}"#,
    );
    let mut topic = Topic::new(&[], Format::Avro, &[&schema]);
    topic.add(0, r#"{"s":"aaaaaaaaaaaaaaaaz","d":-2.0,"n":"NaN","m":-129}"#);
    topic.add(0, r#"{"s":"zzzzzzzzzzzzzzb\udbff\udfffa","d":-1.0,"n":1.0,"m":128}"#);
    let (_, written) = topic.file();
    let bounds = |name| {
        let column = &written.metrics[&topic.converter.columns().own(name).unwrap()];
        column.lower.clone().zip(column.upper.clone())
    };
    assert_eq!(bounds("s"), Some((b"aaaaaaaaaaaaaaaa".into(), b"zzzzzzzzzzzzzzc".into())));
    assert_eq!(bounds("d"), Some(((-2.0_f64).to_le_bytes().into(), (-1.0_f64).to_le_bytes().into())));
    assert_eq!(bounds("m"), Some((vec![0xff, 0x7f], vec![0, 0x80])));
    assert_eq!(bounds("n"), None);
}

/// Commits a change as the built-in catalog does, and checks that the stored manifests say the same.
fn commit(table: &Table, change: Change, now: Millis) -> Table {
    let prepared = table.prepare(change, now, u128::from(table.version() + 1) << 70);
    let metadata = Metadata::parse(&table.metadata.apply(&prepared.updates, None, now).encode()).unwrap();
    let mut next = Table::new(metadata, table.mode).unwrap();
    let (list, manifests) = prepared.objects.split_last().unwrap();
    let listed = manifest::decode_list(&list.1).unwrap();
    assert!(listed.iter().eq(prepared.manifests.iter().map(|manifest| &manifest.listed)));
    for (path, bytes) in manifests {
        let manifest = prepared.manifests.iter().find(|manifest| manifest.listed.path == *path).unwrap();
        assert_eq!(next.decode(manifest.listed.clone(), bytes).unwrap(), **manifest);
    }
    next.manifests = prepared.manifests;
    next
}

#[test]
fn maintenance_bounds_the_files_and_the_snapshots() {
    let metadata = Metadata::new(
        "id".to_owned(),
        "s3://b/t".to_owned(),
        TableMode::Append,
        Properties::new(),
        Millis(0),
    );
    let mut table = Table::new(metadata, TableMode::Append).unwrap();
    let mut topic = Topic::new(&[], Format::Avro, &[r#""int""#]);
    topic.add(0, "1");
    let (_, mut written) = topic.file();
    let mut file = |table: &Table, rows: u64| {
        (written.rows, written.size_bytes) = (rows, rows << 16);
        DataFile::new(Content::Data, table.namer(0).data(), Some(0), &written, table.timestamps)
    };
    for now in (1..=120).map(|second| Millis(second * 1000)) {
        let change = Change {
            added: vec![file(&table, 1)],
            columns: Some(Arc::clone(topic.converter.columns())),
            ..Change::default()
        };
        table = commit(&table, change, now);
        for group in maintenance::merges(&table, &table.deletes().unwrap(), now) {
            let added = vec![file(&table, group.iter().map(|entry| entry.file.rows).sum())];
            let removed = group.iter().map(|entry| entry.file.path.clone()).collect();
            table = commit(&table, Change { added, removed, keeps_rows: true, ..Change::default() }, now);
        }
        let expired =
            crate::metadata::Update::RemoveSnapshots(maintenance::expired(&table.metadata, 8000, now));
        table.metadata = Arc::new(table.metadata.apply(&[expired], None, now));
        assert!(
            table.sums().data_files < 30 && table.metadata.snapshots.len() < 16 && table.manifests.len() == 1
        );
    }
    assert_eq!((table.sums().records, table.metadata.schemas.len()), (120, 2));
    assert!(matches!(table.columns.fields[0].ty, Type::Primitive(columns::Primitive::Int)));
    let deletes = table.deletes().unwrap();
    assert!(maintenance::outdated(&table, &deletes, 1000, Millis(1005)).is_empty());
    assert_eq!(
        maintenance::outdated(&table, &deletes, 1000, Millis(1006)).len() as u64,
        table.sums().data_files
    );
}

#[test]
fn a_table_of_a_newer_release_is_not_written() {
    let newer = Properties::from([("chronik.format-version".to_owned(), "1".to_owned())]);
    let metadata = Metadata::new("id".into(), "s3://b/t".into(), TableMode::Append, newer, Millis(0));
    assert!(
        Table::new(metadata, TableMode::Append)
            .is_err_and(|error| error.to_string().contains("newer Chronik"))
    );
}

#[test]
fn late_records_are_merged_without_the_large_file_of_their_day() {
    let metadata =
        Metadata::new("id".into(), "s3://b/t".into(), TableMode::Append, Properties::new(), Millis(0));
    let table = Table::new(metadata, TableMode::Append).unwrap();
    let mut topic = Topic::new(&[], Format::Avro, &[r#""int""#]);
    topic.add(0, "1");
    let (_, mut written) = topic.file();
    let mut namer = table.namer(0);
    let added = [50 << 20, 900, 1000, 1100, 1200].map(|size_bytes| {
        written.size_bytes = size_bytes;
        DataFile::new(Content::Data, namer.data(), Some(0), &written, table.timestamps)
    });
    let now = Millis(2 * 86_400_000);
    let table = commit(&table, Change { added: added.into(), ..Change::default() }, now);
    let merged = maintenance::merges(&table, &table.deletes().unwrap(), now).concat();
    assert_eq!(merged.iter().map(|entry| entry.file.size_bytes).sum::<u64>(), 4200);
}

#[test]
fn only_the_files_of_decided_commits_are_garbage() {
    let own = |version| names::Namer::new("t", version, 0).data();
    let is_garbage =
        |key: &str, age_days: i64| maintenance::is_garbage(key, Millis(0), 5, Millis(age_days * 86_400_000));
    assert!(is_garbage(&own(5), 0) && !is_garbage(&own(6), 9));
    assert!(is_garbage("t/data/00000-0-a.parquet", 4) && !is_garbage("t/data/00000-0-a.parquet", 2));
    assert!(!is_garbage("t/metadata/partition-stats-1.parquet", 9));
    assert!(!is_garbage("t/metadata/00001-8a7c1d2e-0000-4000-8000-000000000000.metadata.json", 9));
}
