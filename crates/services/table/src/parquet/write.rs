//! Writes a Parquet file, one row group at a time.
//!
//! Every field has its Iceberg id. Pages are of version 1, plain or with a dictionary, and compressed with zstd: all
//! readers support these choices.

use std::sync::Arc;

use bytes::Bytes;
use chronik_types::SortedMap;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{ColumnPath, Type as Field, TypePtr};

use super::TRAILER_BYTES;
use super::metrics::{Collector, Metrics};
use crate::columns::{Column, ColumnId, Columns, OWN_PREFIX, Primitive, Type};
use crate::rows::{Buffer, Rows};
use crate::upsert::{Hasher, index};
use crate::{Error, checksum};

/// zstd's default level of 3 is slower, and makes columns of counters and of random ids larger, because it uses short
/// accidental matches.
const ZSTD_LEVEL: i32 = 1;
/// The target size of a page. It is below 256 KiB, since zstd uses fewer accidental matches in smaller inputs. A page
/// may exceed it by a thousand values.
const PAGE_BYTES: usize = 192 << 10;
/// How many of the value's columns have metrics in manifests.
const MEASURED_MAX: usize = 100;
/// How many values are sampled to choose a column's encoding. It gets a dictionary unless over 90% of them are
/// distinct.
const SAMPLE: usize = 4096;

/// A file that is being written.
pub struct FileWriter {
    writer: SerializedFileWriter<Vec<u8>>,
    columns: Arc<Columns>,
    collectors: SortedMap<ColumnId, Collector>,
    checksums: Vec<u8>,
    index: Option<index::Builder>,
    rows: u64,
    /// The bytes that were returned so far.
    size_bytes: u64,
}

/// A finished file.
pub struct Written {
    pub rows: u64,
    pub size_bytes: u64,
    pub metrics: Metrics,
}

/// A value of a column, or a null or an empty list on the way to it.
#[derive(Clone, Copy)]
struct Level {
    repetition: i16,
    definition: i16,
    /// The position of the value in its buffer, or [`MISSING`].
    position: u32,
}

const MISSING: u32 = u32::MAX;

impl FileWriter {
    /// Begins a file with these columns. `first` are its first rows, by which the encodings are chosen.
    ///
    /// # Errors
    /// [`Error::Parquet`] if the columns are no valid Parquet schema.
    pub fn new(columns: &Arc<Columns>, first: &Rows) -> Result<FileWriter, Error> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL)?))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .set_data_page_size_limit(PAGE_BYTES)
            .set_data_page_row_count_limit(usize::MAX);
        let mut collectors = SortedMap::new();
        for column in &columns.fields {
            properties = choose_encodings(properties, column, Vec::new(), first);
            let limit = if column.name.starts_with(OWN_PREFIX) { usize::MAX } else { MEASURED_MAX };
            measure(column, &mut collectors, limit);
        }
        let fields = columns.fields.iter().map(field).collect::<Result<_, _>>()?;
        let schema = Field::group_type_builder("table").with_fields(fields).build()?;
        let writer = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties.build()))?;
        Ok(FileWriter {
            writer,
            columns: Arc::clone(columns),
            collectors,
            checksums: Vec::new(),
            index: None,
            rows: 0,
            size_bytes: 0,
        })
    }

    /// Makes the file include an index of its keys, if there is a `hasher`. Must be called before any row is written.
    pub fn indexed(self, hasher: Option<Hasher>) -> FileWriter {
        assert_eq!(self.rows, 0, "an index has all rows");
        FileWriter { index: hasher.map(index::Builder::new), ..self }
    }

    pub fn columns(&self) -> &Arc<Columns> {
        &self.columns
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Adds a row group, and returns the next bytes of the file.
    ///
    /// # Errors
    /// [`Error::Parquet`] if the rows cannot be encoded. The file is unusable then.
    pub fn write(&mut self, mut rows: Rows) -> Result<Bytes, Error> {
        self.rows += rows.count() as u64;
        if let Some(index) = &mut self.index {
            index.add(&self.columns, &rows);
        }
        self.collectors.iter_mut().for_each(|(id, collector)| collector.add(rows.buffer(*id)));
        let levels: Vec<_> = (0..rows.count() as u32)
            .map(|position| Level { repetition: 0, definition: 0, position })
            .collect();
        let mut group = self.writer.next_row_group()?;
        for column in &self.columns.fields {
            write_column(&mut group, column, &mut rows, &levels, 0)?;
        }
        let group = group.close()?;
        if let Some(index) = self.index.as_mut().filter(|index| index.is_full()) {
            write_segment(&mut self.writer, index)?;
        }
        self.writer.flush().map_err(|error| Error::Parquet(error.to_string()))?;
        let bytes = std::mem::take(self.writer.inner_mut());
        for (start, length) in group.columns().iter().map(|chunk| chunk.byte_range()) {
            let chunk = &bytes[(start - self.size_bytes) as usize..][..length as usize];
            self.checksums.extend(checksum(chunk).to_le_bytes());
        }
        self.size_bytes += bytes.len() as u64;
        Ok(bytes.into())
    }

    /// Returns the last bytes of the file.
    ///
    /// # Errors
    /// [`Error::Parquet`] if the footer cannot be encoded.
    pub fn finish(mut self) -> Result<(Bytes, Written), Error> {
        if let Some(mut index) = self.index {
            write_segment(&mut self.writer, &mut index)?;
            let (key, value) = index.finish();
            self.writer.append_key_value_metadata(KeyValue::new(key, value));
        }
        let mut bytes = self.writer.into_inner()?;
        let end = bytes.len() - TRAILER_BYTES;
        let length = bytes[end..].first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
        let start = end - length as usize;
        self.checksums.extend(checksum(&bytes[start..]).to_le_bytes());
        bytes.splice(start..start, self.checksums);
        let rows = self.rows;
        let metrics =
            self.collectors.into_iter().map(|(id, collector)| (id, collector.finish(id, rows as i64)));
        let written =
            Written { rows, size_bytes: self.size_bytes + bytes.len() as u64, metrics: metrics.collect() };
        Ok((bytes.into(), written))
    }
}

fn write_segment(
    writer: &mut SerializedFileWriter<Vec<u8>>,
    index: &mut index::Builder,
) -> Result<(), Error> {
    let segment = index.end_segment(writer.bytes_written() as u64);
    writer.write_all(&segment).map_err(|error| Error::Parquet(error.to_string()))
}

fn measure(column: &Column, collectors: &mut SortedMap<ColumnId, Collector>, limit: usize) {
    match &column.ty {
        Type::Primitive(primitive) if collectors.len() < limit => {
            collectors.insert(column.id, Collector::new(*primitive));
        }
        Type::Struct(fields) => fields.iter().for_each(|field| measure(field, collectors, limit)),
        _ => {}
    }
}

/// Returns the name of the repeated group within a list or a map.
fn repeated_name(ty: &Type) -> Option<&'static str> {
    match ty {
        Type::List(_) => Some("list"),
        Type::Map(_) => Some("key_value"),
        _ => None,
    }
}

fn choose_encodings(
    mut properties: WriterPropertiesBuilder,
    column: &Column,
    mut path: Vec<String>,
    rows: &Rows,
) -> WriterPropertiesBuilder {
    path.push(column.name.clone());
    path.extend(repeated_name(&column.ty).map(str::to_owned));
    for child in column.children() {
        properties = choose_encodings(properties, child, path.clone(), rows);
    }
    let buffer = rows.buffer(column.id);
    let mut sample: Vec<i64> = match column.ty {
        Type::Primitive(Primitive::String | Primitive::Binary | Primitive::Decimal { .. }) => {
            buffer.slices().take(SAMPLE).map(|bytes| checksum(bytes).into()).collect()
        }
        _ => buffer.numbers.iter().take(SAMPLE).copied().collect(),
    };
    let count = sample.len();
    sample.sort_unstable();
    sample.dedup();
    if sample.len() * 10 > count * 9 {
        properties = properties.set_column_dictionary_enabled(ColumnPath::new(path), false);
    }
    properties
}

/// Returns how many bytes a decimal of this precision needs.
fn decimal_bytes(precision: u8) -> usize {
    (129 - (10_u128.pow(precision.into()) - 1).leading_zeros()).div_ceil(8) as usize
}

fn field(column: &Column) -> Result<TypePtr, Error> {
    let repetition = if column.is_required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    let id = Some(column.id.0);
    let Type::Primitive(primitive) = column.ty else {
        let mut fields = column.children().iter().map(field).collect::<Result<_, _>>()?;
        if let Some(name) = repeated_name(&column.ty) {
            let items =
                Field::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(fields);
            fields = vec![Arc::new(items.build()?)];
        }
        let logical = match column.ty {
            Type::List(_) => Some(LogicalType::List),
            Type::Map(_) => Some(LogicalType::Map),
            _ => None,
        };
        let group = Field::group_type_builder(&column.name).with_repetition(repetition).with_id(id);
        return Ok(Arc::new(group.with_logical_type(logical).with_fields(fields).build()?));
    };
    let of =
        |physical, logical| Field::primitive_type_builder(&column.name, physical).with_logical_type(logical);
    let builder = match primitive {
        Primitive::Boolean => of(Physical::BOOLEAN, None),
        Primitive::Int => of(Physical::INT32, None),
        Primitive::Long => of(Physical::INT64, None),
        Primitive::Float => of(Physical::FLOAT, None),
        Primitive::Double => of(Physical::DOUBLE, None),
        Primitive::String => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Primitive::Binary => of(Physical::BYTE_ARRAY, None),
        Primitive::Date => of(Physical::INT32, Some(LogicalType::Date)),
        Primitive::Timestamp { is_utc } => {
            of(Physical::INT64, Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS)))
        }
        Primitive::Decimal { precision, scale } => {
            let logical = Some(LogicalType::decimal(scale.into(), precision.into()));
            let builder = match precision {
                ..=9 => of(Physical::INT32, logical),
                10..=18 => of(Physical::INT64, logical),
                _ => of(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(decimal_bytes(precision) as i32),
            };
            builder.with_precision(precision.into()).with_scale(scale.into())
        }
    };
    Ok(Arc::new(builder.with_repetition(repetition).with_id(id).build()?))
}

/// Computes the levels of a column from `above`, the levels of its parent. `parents` has the position of each value's
/// parent. The second and later values of one parent get the repetition level `repetition`.
fn descend(above: &[Level], parents: &[u32], is_optional: bool, repetition: i16) -> Vec<Level> {
    let mut below = Vec::with_capacity(above.len().max(parents.len()));
    let mut next = 0;
    for level in above {
        let first = next;
        while parents.get(next) == Some(&level.position) {
            let repetition = if next == first { level.repetition } else { repetition };
            below.push(Level {
                repetition,
                definition: level.definition + i16::from(is_optional),
                position: next as u32,
            });
            next += 1;
        }
        if next == first {
            below.push(Level { position: MISSING, ..*level });
        }
    }
    assert_eq!(next, parents.len(), "each value has a parent");
    below
}

/// Writes the primitive columns of `column`, which is in `depth` lists and maps, and frees their buffers.
fn write_column(
    group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
    column: &Column,
    rows: &mut Rows,
    above: &[Level],
    mut depth: i16,
) -> Result<(), Error> {
    let buffer = std::mem::take(rows.buffer_mut(column.id));
    let mut levels = descend(above, &buffer.parents, !column.is_required, depth);
    if repeated_name(&column.ty).is_some() {
        depth += 1;
        levels = descend(&levels, &buffer.items, true, depth);
    }
    let Type::Primitive(primitive) = column.ty else {
        return column
            .children()
            .iter()
            .try_for_each(|child| write_column(group, child, rows, &levels, depth));
    };
    let mut writer = group.next_column()?.expect("the file has each primitive column");
    write_values(writer.untyped(), primitive, buffer, &levels, depth > 0)?;
    Ok(writer.close()?)
}

pub(super) fn unscaled(bytes: &[u8]) -> i128 {
    bytes.first_chunk().map_or(0, |bytes| i128::from_be_bytes(*bytes))
}

fn write_values(
    writer: &mut ColumnWriter<'_>,
    primitive: Primitive,
    buffer: Buffer,
    levels: &[Level],
    is_repeated: bool,
) -> Result<(), Error> {
    let definitions: Vec<_> = levels.iter().map(|level| level.definition).collect();
    let repetitions: Option<Vec<_>> =
        is_repeated.then(|| levels.iter().map(|level| level.repetition).collect());
    let (numbers, precision) = match primitive {
        Primitive::Decimal { precision: ..=18, .. } => {
            (buffer.slices().map(|bytes| unscaled(bytes) as i64).collect(), 0)
        }
        Primitive::Decimal { precision, .. } => (buffer.numbers, precision),
        _ => (buffer.numbers, 0),
    };
    let bytes = Bytes::from(buffer.bytes);
    let real = |bits: &i64| f64::from_bits(*bits as u64);
    macro_rules! write {
        ($writer:ident, $convert:expr) => {{
            let values: Vec<_> = numbers.iter().map($convert).collect();
            $writer.write_batch(&values, Some(&definitions), repetitions.as_deref())?
        }};
    }
    let mut start = 0;
    match writer {
        ColumnWriter::BoolColumnWriter(writer) => write!(writer, |number| *number != 0),
        ColumnWriter::Int32ColumnWriter(writer) => write!(writer, |number| *number as i32),
        ColumnWriter::Int64ColumnWriter(writer) => write!(writer, |number| *number),
        ColumnWriter::FloatColumnWriter(writer) => write!(writer, |bits| real(bits) as f32),
        ColumnWriter::DoubleColumnWriter(writer) => write!(writer, real),
        ColumnWriter::ByteArrayColumnWriter(writer) => write!(writer, |end| {
            ByteArray::from(bytes.slice(std::mem::replace(&mut start, *end as usize)..*end as usize))
        }),
        ColumnWriter::FixedLenByteArrayColumnWriter(writer) => write!(writer, |end| {
            FixedLenByteArray::from(ByteArray::from(
                bytes.slice(*end as usize - decimal_bytes(precision)..*end as usize),
            ))
        }),
        ColumnWriter::Int96ColumnWriter(_) => unreachable!("no type is written as INT96"),
    };
    Ok(())
}
