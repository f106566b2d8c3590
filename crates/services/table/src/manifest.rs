//! Manifests, which name data files and delete files, and the list of a snapshot's manifests.
//!
//! The numbers in this file are the ids that Iceberg's specification gives their fields.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::Error;
use crate::avro::{self, Encoder, Record};
use crate::columns::ColumnId;
use crate::parquet::{ColumnMetrics, Metrics, Written};
use crate::upsert::DELETED_PATH;

/// The value of a table's one partition field: a day since 1970, or a Kafka partition.
pub type PartitionValue = Option<i32>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Data = 0,
    PositionDeletes = 1,
    /// Only other engines write these.
    EqualityDeletes = 2,
}

/// A file of rows or of deletes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataFile {
    pub content: Content,
    pub path: String,
    /// Iceberg's name for the file format, such as `PARQUET`.
    pub format: String,
    pub partition: PartitionValue,
    pub rows: u64,
    pub size_bytes: u64,
    /// The data file that a delete file applies to, if there is only one.
    pub target: Option<String>,
    /// The upper bound of the records' timestamps, in microseconds.
    pub newest: Option<i64>,
    /// The five maps of column metrics, kept Avro-encoded, in which form they take a quarter of the memory.
    metrics: Bytes,
    /// The ids of the columns by which equality deletes match, also Avro-encoded.
    equality_ids: Bytes,
}

/// A file in a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub file: DataFile,
    /// The snapshot that added the file.
    pub snapshot_id: i64,
    /// The data sequence number. A delete file applies to the data files whose number is no higher than its own.
    pub sequence: i64,
    pub file_sequence: i64,
}

/// What the snapshot that writes a manifest does with an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

/// A manifest as the list of a snapshot describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listed {
    pub path: String,
    pub(crate) size_bytes: i64,
    pub(crate) spec_id: i64,
    pub(crate) has_deletes: bool,
    pub(crate) sequence: i64,
    pub(crate) sequence_min: i64,
    pub(crate) snapshot_id: i64,
    /// The numbers of files, then of rows: added, existing and deleted.
    pub(crate) counts: [i64; 6],
    pub(crate) partitions: Vec<Summary>,
}

/// The values of one partition field in a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) has_null: bool,
    pub(crate) has_nan: Option<bool>,
    pub(crate) lower: Option<Vec<u8>>,
    pub(crate) upper: Option<Vec<u8>>,
}

/// A manifest, with the entries that are not deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub listed: Listed,
    pub entries: Vec<Arc<Entry>>,
}

/// A table's one partition field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spec {
    pub(crate) id: i64,
    /// The partition field, as JSON of Iceberg's metadata.
    pub(crate) field: Value,
}

/// The maps of column metrics: each map's field id, its name, and the field id of its keys. The field id of its values
/// is one higher than that of its keys.
const METRICS: [(i64, &str, i64); 5] = [
    (109, "value_counts", 119),
    (110, "null_value_counts", 121),
    (137, "nan_value_counts", 138),
    (125, "lower_bounds", 126),
    (128, "upper_bounds", 129),
];

const COUNTS: [(i64, &str); 6] = [
    (504, "added_files_count"),
    (505, "existing_files_count"),
    (506, "deleted_files_count"),
    (512, "added_rows_count"),
    (513, "existing_rows_count"),
    (514, "deleted_rows_count"),
];

impl DataFile {
    /// Describes a Parquet file that was written at `path`. `timestamps` is the column of the records' timestamps.
    pub fn new(
        content: Content,
        path: String,
        partition: PartitionValue,
        written: &Written,
        timestamps: ColumnId,
    ) -> DataFile {
        let Written { rows, size_bytes, metrics } = written;
        let bounds = metrics.get(&DELETED_PATH).filter(|path| path.lower == path.upper);
        let newest = metrics.get(&timestamps).and_then(|column| column.upper.as_ref()?.first_chunk());
        let mut encoded = Encoder::default();
        let counts: [fn(&ColumnMetrics) -> Option<i64>; 3] =
            [|one| one.values, |one| one.nulls, |one| one.nans];
        for count in counts {
            let items = metrics.iter().filter_map(|(id, column)| Some((id.0, count(column)?))).collect();
            encoded.long(1).items(items, |out, (id, count)| out.long(id).long(count));
        }
        for is_upper in [false, true] {
            let ends = metrics
                .iter()
                .map(|(id, column)| (id.0, if is_upper { &column.upper } else { &column.lower }));
            let items = ends.filter_map(|(id, bound)| Some((id, bound.as_ref()?))).collect();
            encoded.long(1).items(items, |out, (id, bound)| out.long(id).bytes(bound));
        }
        DataFile {
            content,
            path,
            format: "PARQUET".to_owned(),
            partition,
            rows: *rows,
            size_bytes: *size_bytes,
            target: bounds.and_then(|path| String::from_utf8(path.lower.clone()?).ok()),
            newest: newest.map(|bytes| i64::from_le_bytes(*bytes)),
            metrics: Bytes::copy_from_slice(&encoded.0),
            equality_ids: Bytes::from_static(&[0]),
        }
    }

    fn parse(record: Record<'_>, partition_id: i64, timestamps: ColumnId) -> Option<DataFile> {
        let mut metrics = Metrics::new();
        for (at, (id, _, key)) in METRICS.into_iter().enumerate() {
            for item in record.items(id) {
                let column = metrics.entry(ColumnId(item.long(key)? as i32)).or_default();
                match at {
                    0 => column.values = item.long(key + 1),
                    1 => column.nulls = item.long(key + 1),
                    2 => column.nans = item.long(key + 1),
                    3 => column.lower = item.bytes(key + 1),
                    _ => column.upper = item.bytes(key + 1),
                }
            }
        }
        let count = |id| u64::try_from(record.long(id)?).ok();
        let written = Written { rows: count(103)?, size_bytes: count(104)?, metrics };
        let content = [Content::Data, Content::PositionDeletes, Content::EqualityDeletes];
        let content = *content.get(record.long(134).unwrap_or(0) as usize)?;
        let partition = record.get(102)?.long(partition_id).map(|value| value as i32);
        let file = DataFile::new(content, record.text(100)?.to_owned(), partition, &written, timestamps);
        let mut ids = Encoder::default();
        ids.optional(record.get(135), |out, _| out.items(record.longs(135), |out, id| out.long(id)));
        Some(DataFile {
            format: record.text(101)?.to_owned(),
            target: record.text(143).map(str::to_owned).or(file.target),
            equality_ids: ids.0.into(),
            ..file
        })
    }
}

fn field(id: i64, name: &str, ty: impl Into<Value>) -> Value {
    json!({"name": name, "type": ty.into(), "field-id": id})
}

fn optional(id: i64, name: &str, ty: impl Into<Value>) -> Value {
    json!({"name": name, "type": ["null", ty.into()], "default": null, "field-id": id})
}

fn record(name: &str, fields: Vec<Value>) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

impl Spec {
    fn field_id(&self) -> i64 {
        self.field["field-id"].as_i64().unwrap_or_default()
    }

    fn entry_schema(&self) -> String {
        let is_day = self.field["transform"] == "day";
        let value = if is_day { json!({"type": "int", "logicalType": "date"}) } else { json!("int") };
        let partition = optional(self.field_id(), self.field["name"].as_str().unwrap_or_default(), value);
        let mut file = vec![
            field(134, "content", "int"),
            field(100, "file_path", "string"),
            field(101, "file_format", "string"),
            field(102, "partition", record("r102", vec![partition])),
            field(103, "record_count", "long"),
            field(104, "file_size_in_bytes", "long"),
        ];
        for (id, name, key) in METRICS {
            let value = if name.ends_with("bounds") { "bytes" } else { "long" };
            let pair = record(
                &format!("k{key}_v{}", key + 1),
                vec![field(key, "key", "int"), field(key + 1, "value", value)],
            );
            file.push(optional(id, name, json!({"type": "array", "logicalType": "map", "items": pair})));
        }
        file.push(optional(135, "equality_ids", json!({"type": "array", "items": "int", "element-id": 136})));
        file.push(optional(143, "referenced_data_file", "string"));
        let entry = vec![
            field(0, "status", "int"),
            optional(1, "snapshot_id", "long"),
            optional(3, "sequence_number", "long"),
            optional(4, "file_sequence_number", "long"),
            field(2, "data_file", record("r2", file)),
        ];
        record("manifest_entry", entry).to_string()
    }

    /// Encodes a manifest for the snapshot in `listed`, and fills in the size, spec id, counts, lowest sequence number
    /// and partition summary of `listed`. `schema` is the table's schema.
    pub(crate) fn encode(
        &self,
        listed: &mut Listed,
        entries: &[(Status, Arc<Entry>)],
        schema: &Value,
    ) -> Vec<u8> {
        let mut out = Encoder::default();
        for (status, entry) in entries {
            let file = &entry.file;
            let snapshot_id =
                if *status == Status::Existing { entry.snapshot_id } else { listed.snapshot_id };
            out.long(*status as i64)
                .long(1)
                .long(snapshot_id)
                .long(1)
                .long(entry.sequence)
                .long(1)
                .long(entry.file_sequence);
            out.long(file.content as i64)
                .bytes(&file.path)
                .bytes(&file.format)
                .optional(file.partition, Encoder::long);
            out.long(file.rows as i64).long(file.size_bytes as i64);
            // Leave out the metrics of a removed file: its bounds are values of rows, which may just have been erased.
            let metrics = if *status == Status::Deleted { &[0; METRICS.len()] } else { &file.metrics[..] };
            out.0.extend(metrics.iter().chain(&file.equality_ids));
            out.optional(file.target.as_ref(), Encoder::bytes);
            let at = match status {
                Status::Added => 0,
                Status::Existing => 1,
                Status::Deleted => 2,
            };
            listed.counts[at] += 1;
            listed.counts[at + 3] = listed.counts[at + 3].saturating_add_unsigned(file.rows);
        }
        let live = entries.iter().filter(|(status, _)| *status != Status::Deleted);
        listed.sequence_min = live.map(|(_, entry)| entry.sequence).min().unwrap_or(listed.sequence);
        let values = entries.iter().map(|(_, entry)| entry.file.partition);
        let bound = |value: Option<i32>| value.map(|value| value.to_le_bytes().to_vec());
        listed.partitions = vec![Summary {
            has_null: values.clone().any(|value| value.is_none()),
            has_nan: Some(false),
            lower: bound(values.clone().flatten().min()),
            upper: bound(values.flatten().max()),
        }];
        listed.spec_id = self.id;
        let properties = [
            ("schema", &*schema.to_string()),
            ("schema-id", &schema["schema-id"].to_string()),
            ("partition-spec", &json!([self.field]).to_string()),
            ("partition-spec-id", &self.id.to_string()),
            ("format-version", "2"),
            ("content", if listed.has_deletes { "deletes" } else { "data" }),
        ];
        let bytes = avro::write(&self.entry_schema(), &properties, entries.len(), &out);
        listed.size_bytes = bytes.len() as i64;
        bytes
    }

    /// Reads a manifest, which may have been written for another partition spec.
    pub(crate) fn decode(
        &self,
        listed: Listed,
        bytes: &[u8],
        timestamps: ColumnId,
    ) -> Result<Manifest, Error> {
        let mut entries = Vec::new();
        avro::read(bytes, &mut |record| {
            if record.long(0)? != Status::Deleted as i64 {
                entries.push(Arc::new(Entry {
                    file: DataFile::parse(record.get(2)?, self.field_id(), timestamps)?,
                    snapshot_id: record.long(1).unwrap_or(listed.snapshot_id),
                    sequence: record.long(3).unwrap_or(listed.sequence),
                    file_sequence: record.long(4).unwrap_or(listed.sequence),
                }));
            }
            Some(())
        })?;
        // Count the entries, because a file that is truncated between two blocks is still valid Avro.
        if entries.len() as i64 != listed.counts[0].saturating_add(listed.counts[1]) {
            return Err(Error::malformed("it has another number of entries than its list says"));
        }
        Ok(Manifest { listed, entries })
    }
}

/// Encodes the list of a snapshot's manifests.
pub(crate) fn encode_list(manifests: &[Arc<Manifest>]) -> Vec<u8> {
    let summary = vec![
        field(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let mut fields = vec![
        field(500, "manifest_path", "string"),
        field(501, "manifest_length", "long"),
        field(502, "partition_spec_id", "int"),
        field(517, "content", "int"),
        field(515, "sequence_number", "long"),
        field(516, "min_sequence_number", "long"),
        field(503, "added_snapshot_id", "long"),
    ];
    fields.extend(
        COUNTS.map(|(id, name)| field(id, name, if name.contains("files") { "int" } else { "long" })),
    );
    fields.push(optional(
        507,
        "partitions",
        json!({"type": "array", "items": record("r508", summary), "element-id": 508}),
    ));
    let mut out = Encoder::default();
    for Manifest { listed, .. } in manifests.iter().map(|manifest| &**manifest) {
        out.bytes(&listed.path).long(listed.size_bytes).long(listed.spec_id).long(listed.has_deletes);
        for number in
            [listed.sequence, listed.sequence_min, listed.snapshot_id].into_iter().chain(listed.counts)
        {
            out.long(number);
        }
        out.long(1).items(listed.partitions.iter().collect(), |out, summary| {
            out.boolean(summary.has_null).optional(summary.has_nan, Encoder::boolean);
            out.optional(summary.lower.as_ref(), Encoder::bytes)
                .optional(summary.upper.as_ref(), Encoder::bytes)
        });
    }
    avro::write(
        &record("manifest_file", fields).to_string(),
        &[("format-version", "2")],
        manifests.len(),
        &out,
    )
}

/// Reads the list of a snapshot's manifests.
///
/// # Errors
/// [`Error::Malformed`] unless the bytes are a complete manifest list.
pub fn decode_list(bytes: &[u8]) -> Result<Vec<Listed>, Error> {
    let mut all = Vec::new();
    avro::read(bytes, &mut |record| {
        let summary = |one: Record<'_>| Summary {
            has_null: one.boolean(509).unwrap_or(true),
            has_nan: one.boolean(518),
            lower: one.bytes(510),
            upper: one.bytes(511),
        };
        let counts: Vec<i64> = COUNTS.iter().map(|(id, _)| record.long(*id)).collect::<Option<_>>()?;
        all.push(Listed {
            path: record.text(500)?.to_owned(),
            size_bytes: record.long(501)?,
            spec_id: record.long(502)?,
            has_deletes: record.long(517)? == 1,
            sequence: record.long(515)?,
            sequence_min: record.long(516)?,
            snapshot_id: record.long(503)?,
            counts: counts.try_into().ok()?,
            partitions: record.items(507).map(summary).collect(),
        });
        Some(())
    })?;
    Ok(all)
}
