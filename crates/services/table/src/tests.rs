//! Tests of columns, files and commits, from records on.

use std::sync::Arc;

use bytes::Bytes;
use chronik_config::{TableConfig, TableMode};
use chronik_records::batch::Record;
use chronik_registry::framing::{Identifier, Part};
use chronik_registry::model::SchemaId;
use chronik_schema::{Checks, Format, Json, Schema};
use chronik_types::{Millis, Offset, PartitionIndex};
use proptest::prelude::*;

use crate::columns::{self, Column, Columns, Type};
use crate::convert::{Converted, Converter, Lookup, Named};
use crate::evolve::Names;
use crate::manifest::{self, Content, DataFile};
use crate::metadata::{Metadata, Properties, Snapshot};
use crate::parquet::{FileWriter, Footer, Tail, Written};
use crate::rows::Rows;
use crate::table::{Change, Table};
use crate::{Error, maintenance, names};

/// A topic for tests, which converts records to rows. A schema's id is its index in `schemas`.
pub(crate) struct Topic {
    pub(crate) schemas: Vec<Arc<Schema>>,
    pub(crate) config: TableConfig,
    pub(crate) converter: Converter,
    pub(crate) rows: Rows,
    pub(crate) values: Vec<Vec<u8>>,
}

pub(crate) fn record_at(offset: usize, value: &[u8]) -> Record<'_> {
    Record {
        offset: Offset(offset as i64),
        timestamp: Millis(5),
        key: Some(b"k"),
        value: Some(value),
        headers: Default::default(),
    }
}

pub(crate) fn config(settings: &[(&str, &str)]) -> TableConfig {
    TableConfig::resolve(&settings.iter().copied().collect::<chronik_types::SortedMap<_, _>>())
}

impl Topic {
    pub(crate) fn new(settings: &[(&str, &str)], format: Format, schemas: &[&str]) -> Topic {
        let parse = |text: &&str| Arc::new(Schema::parse(format, text, &[], Checks::Stored).unwrap());
        let config = config(settings);
        let converter = Converter::new(&Arc::new(Columns::initial()), config.clone()).unwrap();
        Topic {
            schemas: schemas.iter().map(parse).collect(),
            config,
            converter,
            rows: Rows::default(),
            values: Vec::new(),
        }
    }

    pub(crate) fn registry(&self) -> impl Fn(Part, Named) -> Lookup + use<> {
        let schemas = self.schemas.clone();
        move |_, named| match named {
            Named::Id(Identifier::Id(SchemaId(99))) => Lookup::Foreign,
            Named::Id(Identifier::Id(id)) => schemas
                .get(id.0 as usize)
                .cloned()
                .map_or(Lookup::Unusable("it is not registered".into()), Lookup::Found),
            Named::Id(Identifier::Guid(_)) => Lookup::Foreign,
            Named::Own => schemas.first().cloned().map_or(Lookup::Opaque, Lookup::Found),
        }
    }

    pub(crate) fn encode(&self, id: usize, value: &str) -> Vec<u8> {
        let mut bytes = vec![0, 0, 0, 0, id as u8];
        bytes.extend((self.schemas[id].format() == Format::Protobuf).then_some(0));
        self.schemas[id].encode(&[0], &Json::parse(value).unwrap(), &mut bytes).unwrap();
        bytes
    }

    pub(crate) fn add_bytes(&mut self, value: &[u8]) -> Converted {
        let record = record_at(self.values.len(), value);
        let schemas = self.registry();
        self.values.push(value.to_vec());
        self.converter.convert(&mut self.rows, (PartitionIndex(0), &record), None, &schemas).unwrap()
    }

    pub(crate) fn add(&mut self, id: usize, value: &str) -> Converted {
        self.add_bytes(&self.encode(id, value))
    }

    /// Describes the columns of the values.
    pub(crate) fn columns(&self) -> String {
        fn describe(column: &Column) -> String {
            let parts: Vec<_> = column.children().iter().map(describe).collect();
            let inner = if parts.is_empty() { String::new() } else { format!("<{}>", parts.join(", ")) };
            format!("{} {}{inner}", column.name, column.ty.keyword())
        }
        let added = self.converter.columns().fields.iter().filter(|field| Names::Writer.has(field));
        added.map(describe).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn file(&mut self) -> (Vec<u8>, Written) {
        write(self.converter.columns(), std::mem::take(&mut self.rows))
    }
}

pub(crate) fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn write(columns: &Arc<Columns>, rows: Rows) -> (Vec<u8>, Written) {
    let mut writer = FileWriter::new(columns, &rows).unwrap();
    let first = writer.write(rows).unwrap();
    let (last, written) = writer.finish().unwrap();
    ([first, last].concat(), written)
}

pub(crate) fn read(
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
    for column in columns.all().into_iter().filter(|column| column.name != columns::OFFSET) {
        assert_eq!(one.buffer(column.id), other.buffer(column.id), "{}", column.name);
    }
}

#[test]
fn items_without_bytes_cannot_fill_the_memory() {
    let mut topic = Topic::new(&[], Format::Avro, &[r#"{"type":"array","items":"null"}"#]);
    assert!(topic.add_bytes(&[0, 0, 0, 0, 0, 0xfe, 0xff, 0xff, 0xff, 0x7f, 0]).is_bad);
    assert_eq!(topic.columns(), "");
}

#[test]
fn names_cannot_fill_the_memory_or_the_metadata() {
    let inner = |name: &str| {
        format!(r#"{{"type":"record","name":"I","fields":[{{"name":"{name}","type":"string"}}]}}"#)
    };
    let twice = record(&format!(
        r#"{{"name":"a","type":{}}},{{"name":"b","type":"I"}}"#,
        inner(&"n".repeat(300_000))
    ));
    let others = ["x", "y", "z"].map(|letter| inner(&letter.repeat(400_000)));
    let mut topic = Topic::new(&[], Format::Avro, &[&twice, &others[0], &others[1], &others[2]]);
    assert!(topic.add_bytes(&[0; 7]).is_bad);
    for id in [1, 2, 3] {
        topic.add_bytes(&[[0, 0, 0, 0, id, 0xd0, 0x0f].as_slice(), &[b'a'; 1000]].concat());
    }
    assert_eq!(topic.columns().matches("string").count(), 2);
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
        for group in maintenance::merges(&table, &table.deletes().unwrap(), None, now) {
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
    let merged = maintenance::merges(&table, &table.deletes().unwrap(), None, now).concat();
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

#[test]
fn a_rollback_is_told_from_the_commits_of_other_engines() {
    let metadata =
        Metadata::new(String::new(), "s3://b/t".into(), TableMode::Append, Properties::new(), Millis(0));
    let mut table = Table::new(metadata, TableMode::Append).unwrap();
    assert!(!table.is_rolled_back());
    for number in 1..=2 {
        let updates = table.prepare(Change::default(), Millis(0), number << 70).updates;
        table = Table::new(table.metadata.apply(&updates, None, Millis(0)), table.mode).unwrap();
    }
    let [first, last] = [0, 1].map(|at| table.metadata.snapshots[at].snapshot_id);
    // Each case is the current snapshot, and the parent of snapshot 7, which another engine has written.
    let cases = [
        (last, None, false),
        (first, None, true),
        (-1, None, true),
        (7, Some(last), false),
        (7, Some(first), true),
        (7, None, true),
        (7, Some(8), false),
    ];
    for case @ (current, parent_snapshot_id, expected) in cases {
        let mut metadata =
            Metadata { current_snapshot_id: Some(current), ..Metadata::clone(&table.metadata) };
        metadata.snapshots.push(Snapshot { snapshot_id: 7, parent_snapshot_id, ..Snapshot::default() });
        assert_eq!(Table::new(metadata, table.mode).unwrap().is_rolled_back(), expected, "{case:?}");
    }
}
