//! Reads the columns of a Parquet file into [`Rows`], by their ids, one row group at a time.

use std::io::Cursor;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use chronik_schema::columns::{Value, signed};
use parquet::basic::{ConvertedType, Repetition, Type as Physical};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::Type as Field;

use super::TRAILER_BYTES;
use crate::columns::{Column, ColumnId, Columns, Primitive, Type};
use crate::manifest::DataFile;
use crate::rows::{Parent, Rows};
use crate::upsert::{Hasher, index};
use crate::{Error, checksum, names};

/// How many rows are read at a time.
const BATCH_ROWS: usize = 2048;

/// The result of parsing the last bytes of a file.
pub enum Tail {
    /// The footer is incomplete. This many bytes from the end of the file are needed.
    TooShort(u64),
    Footer(Box<Footer>),
}

/// The footer of a file, and those of its columns that are to be read.
pub struct Footer {
    metadata: ParquetMetaData,
    /// The checksum of each column chunk; empty if they are not verified.
    checksums: Vec<u32>,
    leaves: Vec<Leaf>,
}

/// A primitive column of the file.
#[derive(Clone)]
struct Leaf {
    /// Its index among the file's leaf columns.
    index: usize,
    /// The structs, lists and items that lead to it, and last the column itself.
    path: Vec<Step>,
    is_decimal: bool,
}

/// A part of the path to a column.
#[derive(Clone, Copy)]
struct Step {
    of: Parent,
    /// The lowest definition level at which this step has a value. `repetition` is the highest repetition level that
    /// begins a new value of it.
    definition: i16,
    repetition: i16,
}

/// Reads one row group.
pub struct GroupReader {
    columns: Vec<(Leaf, ColumnReader)>,
    rows_left: usize,
}

/// The part of a file that begins at `start`.
struct Window {
    start: u64,
    bytes: Bytes,
}

/// Runs `read`, and turns a panic into an error: the `parquet` crate panics on some malformed files.
fn guarded<T>(read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| Err(Error::malformed("it is malformed")))
}

impl Footer {
    /// Parses the footer from the last bytes of a file, and selects the columns that are among `wanted`. With
    /// `is_checked`, the file must have correct checksums.
    ///
    /// # Errors
    /// The footer is damaged, or a wanted column is stored in a form that the table's column cannot hold.
    pub fn parse(tail: &[u8], wanted: &Columns, is_checked: bool) -> Result<Tail, Error> {
        let Some((rest, [length @ .., b'P', b'A', b'R', b'1'])) = tail.split_last_chunk::<TRAILER_BYTES>()
        else {
            return Err(Error::malformed("it does not end like a Parquet file"));
        };
        let length = u32::from_le_bytes(*length) as usize;
        // Half the footer's length is enough for the checksums before it: a chunk's entry in the footer is more than
        // twice as long as its checksum.
        let too_short = Tail::TooShort((TRAILER_BYTES + length + length / 2) as u64);
        let Some(start) = rest.len().checked_sub(length) else { return Ok(too_short) };
        let mut sums = rest[..start].as_rchunks().1.iter().rev().map(|sum| u32::from_le_bytes(*sum));
        match sums.next() {
            None if is_checked => return Ok(too_short),
            Some(sum) if is_checked && sum != checksum(&tail[start..]) => {
                return Err(Error::malformed("its footer is damaged"));
            }
            _ => {}
        }
        let metadata = guarded(|| Ok(ParquetMetaDataReader::decode_metadata(&rest[start..])?))?;
        let chunks =
            if is_checked { metadata.row_groups().iter().map(|group| group.num_columns()).sum() } else { 0 };
        let mut checksums: Vec<_> = sums.take(chunks).collect();
        if checksums.len() < chunks {
            return Ok(too_short);
        }
        checksums.reverse();
        let mut search = Search { count: 0, path: Vec::new(), leaves: Vec::new() };
        for field in metadata.file_metadata().schema().get_fields() {
            search.visit(field, Some(&wanted.fields))?;
        }
        Ok(Tail::Footer(Box::new(Footer { metadata, checksums, leaves: search.leaves })))
    }

    pub fn groups(&self) -> usize {
        self.metadata.num_row_groups()
    }

    pub fn rows(&self, group: usize) -> u64 {
        self.metadata.row_group(group).num_rows().max(0) as u64
    }

    /// Returns the segments of the key index that this footer of `file` lists, if the index was built with `hasher`.
    pub fn key_index(&self, hasher: &Hasher, file: &DataFile) -> Option<Vec<index::Segment>> {
        // Trust only Chronik's own files: another engine may copy the list of segments into a file that it rewrites.
        names::version(&file.path)?;
        let key = index::footer_key(hasher);
        let pair = self.metadata.file_metadata().key_value_metadata()?.iter().find(|pair| pair.key == key)?;
        index::Segment::parse_list(pair.value.as_ref()?, file.rows, file.size_bytes)
    }

    /// Returns the byte range of the file that [`Footer::open`] needs.
    ///
    /// # Errors
    /// The footer's offsets are malformed.
    pub fn range(&self, group: usize) -> Result<Range<u64>, Error> {
        let chunks = self.metadata.row_group(group).columns();
        guarded(|| {
            let ranges = self.leaves.iter().map(|leaf| chunks[leaf.index].byte_range());
            let ranges = ranges.map(|(start, length)| start..start.saturating_add(length));
            Ok(ranges.reduce(|all, one| all.start.min(one.start)..all.end.max(one.end)).unwrap_or_default())
        })
    }

    /// Begins to read a row group from the bytes of its [`Footer::range`].
    ///
    /// # Errors
    /// A column chunk is malformed, or its checksum is wrong.
    pub fn open(&self, group: usize, bytes: Bytes) -> Result<GroupReader, Error> {
        let window = Arc::new(Window { start: self.range(group)?.start, bytes });
        let metadata = self.metadata.row_group(group);
        let rows_left = usize::try_from(metadata.num_rows()).map_err(Error::malformed)?;
        let open = |leaf: &Leaf| {
            let chunk = metadata.column(leaf.index);
            let (start, length) = chunk.byte_range();
            let bytes = window.get_bytes(start, length as usize)?;
            if self
                .checksums
                .get(group * metadata.num_columns() + leaf.index)
                .is_some_and(|sum| *sum != checksum(&bytes))
            {
                return Err(Error::Malformed(format!(
                    "the column {} of row group {group} is damaged",
                    chunk.column_path()
                )));
            }
            let pages = SerializedPageReader::new(Arc::clone(&window), chunk, rows_left, None)?;
            Ok((leaf.clone(), get_column_reader(chunk.column_descr_ptr(), Box::new(pages))))
        };
        guarded(|| {
            Ok(GroupReader { columns: self.leaves.iter().map(open).collect::<Result<_, _>>()?, rows_left })
        })
    }
}

/// Walks the fields of a file beside the columns of the table.
struct Search {
    count: usize,
    path: Vec<Step>,
    leaves: Vec<Leaf>,
}

impl Search {
    /// Collects the wanted leaves of `field`. `siblings` are the table's columns among which it is looked up, or `None`
    /// inside a field that is not wanted.
    fn visit(&mut self, field: &Field, siblings: Option<&[Column]>) -> Result<(), Error> {
        let info = field.get_basic_info();
        let unusable = |what: &str| Error::Malformed(format!("its column {} {what}", info.name()));
        let above =
            self.path.last().copied().unwrap_or(Step { of: Parent::Row, definition: 0, repetition: 0 });
        let repetition = if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED };
        let definition = above.definition + i16::from(repetition != Repetition::REQUIRED);
        let (step, column, inner) = match (repetition, above.of, siblings) {
            (_, _, None) => (above, None, None),
            (Repetition::REPEATED, Parent::Struct(id), _) if field.is_group() => {
                (Step { of: Parent::Item(id), definition, repetition: above.repetition + 1 }, None, siblings)
            }
            (Repetition::REPEATED, ..) => return Err(unusable("is repeated outside of a list or a map")),
            _ if !info.has_id() => return Err(unusable("has no id")),
            (.., Some(siblings)) => {
                let column = siblings.iter().find(|column| column.id.0 == info.id());
                let step = Step {
                    of: Parent::Struct(column.map_or(ColumnId(info.id()), |column| column.id)),
                    definition,
                    ..above
                };
                (step, column, column.map(Column::children))
            }
        };
        self.path.push(step);
        if field.is_primitive() {
            if let Some(column) = column {
                let is_decimal = info.converted_type() == ConvertedType::DECIMAL;
                let own = if let Type::Primitive(own) = column.ty { Some(own) } else { None };
                if !holds(own, field.get_physical_type(), is_decimal) {
                    return Err(unusable("has another type than in the table"));
                }
                self.leaves.push(Leaf { index: self.count, path: self.path.clone(), is_decimal });
            }
            self.count += 1;
        } else {
            let has_items = field.get_fields().iter().any(|one| {
                one.get_basic_info().has_repetition()
                    && one.get_basic_info().repetition() == Repetition::REPEATED
            });
            let expects_items =
                column.is_some_and(|column| matches!(column.ty, Type::List(_) | Type::Map(_)));
            if inner.is_some() && has_items != expects_items {
                return Err(unusable("has another type than in the table"));
            }
            field.get_fields().iter().try_for_each(|child| self.visit(child, inner))?;
        }
        self.path.pop();
        Ok(())
    }
}

/// Whether a table's column of the type `ty` can hold values of this physical type.
fn holds(ty: Option<Primitive>, physical: Physical, is_decimal: bool) -> bool {
    let Some(primitive) = ty else { return false };
    match primitive {
        Primitive::Decimal { .. } => is_decimal,
        _ if is_decimal => false,
        Primitive::Boolean => physical == Physical::BOOLEAN,
        Primitive::Int | Primitive::Date => physical == Physical::INT32,
        Primitive::Long | Primitive::Timestamp { .. } => {
            matches!(physical, Physical::INT32 | Physical::INT64)
        }
        Primitive::Float | Primitive::Double => matches!(physical, Physical::FLOAT | Physical::DOUBLE),
        Primitive::String | Primitive::Binary => physical == Physical::BYTE_ARRAY,
    }
}

impl GroupReader {
    /// Reads the next rows, and adds those to `rows` that `keep` accepts. `keep` is called once for each row. Returns
    /// how many rows were read, which is 0 at the end. After an error, `rows` must be discarded.
    ///
    /// # Errors
    /// A page cannot be decoded, or a column has fewer rows than its row group.
    pub fn read(&mut self, rows: &mut Rows, keep: &mut dyn FnMut() -> bool) -> Result<usize, Error> {
        let count = self.rows_left.min(BATCH_ROWS);
        self.rows_left -= count;
        let kept: Vec<bool> = (0..count).map(|_| keep()).collect();
        // The levels of every leaf describe the structs and lists above it. The first leaf adds those to `rows`, and
        // the others find them there, so note where each leaf starts before any is read.
        let sizes = |leaf: &Leaf| leaf.path.iter().map(|step| rows.count_of(step.of)).collect();
        let starts: Vec<Vec<u32>> = self.columns.iter().map(|(leaf, _)| sizes(leaf)).collect();
        let first_row = rows.count() as u32;
        rows.add_rows(kept.iter().filter(|is_kept| **is_kept).count(), self.columns.len());
        if count == 0 {
            return Ok(0);
        }
        for ((leaf, reader), next) in self.columns.iter_mut().zip(starts) {
            let is_decimal = leaf.is_decimal;
            let integer = move |value: i64| {
                Some(if is_decimal { Value::Decimal(value.into()) } else { Value::Integer(value) })
            };
            let mut loader = Loader { rows, path: &leaf.path, next, next_row: first_row, kept: &kept };
            guarded(|| match reader {
                ColumnReader::BoolColumnReader(reader) => {
                    loader.load(reader, |value| integer((*value).into()))
                }
                ColumnReader::Int32ColumnReader(reader) => {
                    loader.load(reader, |value| integer((*value).into()))
                }
                ColumnReader::Int64ColumnReader(reader) => loader.load(reader, |value| integer(*value)),
                ColumnReader::FloatColumnReader(reader) => {
                    loader.load(reader, |value| Some(Value::Real((*value).into())))
                }
                ColumnReader::DoubleColumnReader(reader) => {
                    loader.load(reader, |value| Some(Value::Real(*value)))
                }
                ColumnReader::ByteArrayColumnReader(reader) if !is_decimal => {
                    loader.load(reader, |value| Some(Value::Bytes(value.data())))
                }
                ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                    loader.load(reader, |value| signed(value.data()).map(Value::Decimal))
                }
                _ => Err(Error::malformed("a column has a type that Iceberg does not use")),
            })?;
        }
        Ok(count)
    }
}

/// Turns the levels of one column into the positions of [`Rows`].
struct Loader<'a> {
    rows: &'a mut Rows,
    path: &'a [Step],
    /// The position of the next value of each step.
    next: Vec<u32>,
    next_row: u32,
    kept: &'a [bool],
}

impl Loader<'_> {
    fn load<T: DataType>(
        &mut self,
        reader: &mut ColumnReaderImpl<T>,
        convert: impl for<'v> Fn(&'v T::T) -> Option<Value<'v>>,
    ) -> Result<(), Error> {
        let mut definitions = Vec::new();
        let mut repetitions = Vec::new();
        let mut values = Vec::new();
        let (records, _, levels) = reader.read_records(
            self.kept.len(),
            Some(&mut definitions),
            Some(&mut repetitions),
            &mut values,
        )?;
        if records != self.kept.len() {
            return Err(Error::malformed("a column has fewer rows than its row group"));
        }
        let mut values = values.iter().map(convert);
        self.add(levels, (&definitions, &repetitions), &mut values)
            .ok_or_else(|| Error::malformed("a column is malformed"))
    }

    fn add(
        &mut self,
        levels: usize,
        (definitions, repetitions): (&[i16], &[i16]),
        values: &mut dyn Iterator<Item = Option<Value<'_>>>,
    ) -> Option<()> {
        let last = self.path.len() - 1;
        let mut kept = self.kept.iter();
        let mut is_kept = false;
        for at in 0..levels {
            let definition = definitions.get(at).copied().unwrap_or(0);
            let repetition = repetitions.get(at).copied().unwrap_or(0);
            if repetition == 0 {
                is_kept = *kept.next()?;
                self.next_row += u32::from(is_kept);
            }
            let value = if definition >= self.path[last].definition { Some(values.next()??) } else { None };
            if !is_kept {
                continue;
            }
            let mut parent = self.next_row - 1;
            for (depth, step) in
                self.path.iter().enumerate().take_while(|(_, step)| definition >= step.definition)
            {
                if repetition <= step.repetition {
                    match step.of {
                        _ if self.next[depth] < self.rows.count_of(step.of) => {}
                        Parent::Item(id) => self.rows.push_item_at(id, parent, 1),
                        Parent::Struct(id) if depth == last => self.rows.push_at(id, parent, value),
                        Parent::Struct(id) => self.rows.push_at(id, parent, None),
                        Parent::Row => unreachable!("the row is no step"),
                    }
                    self.next[depth] += 1;
                }
                parent = self.next[depth].checked_sub(1)?;
            }
        }
        Some(())
    }
}

impl Length for Window {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Window {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Cursor<Bytes>, ParquetError> {
        self.get_bytes(start, self.len().saturating_sub(start) as usize).map(Cursor::new)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let at = start.checked_sub(self.start).map(|at| at as usize);
        let range = at.map(|at| at..at.saturating_add(length)).filter(|range| range.end <= self.bytes.len());
        range
            .map(|range| self.bytes.slice(range))
            .ok_or_else(|| ParquetError::EOF("a column is incomplete".to_owned()))
    }
}
