//! Turns records into rows.
//!
//! The value's fields are the first columns, and Chronik's own the last. A record that cannot be decoded leaves nothing
//! of its value in any column, and a value that its column cannot hold costs only that field. A schema adds columns
//! only once a record has matched it.

mod carry;
mod payload;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use chronik_config::{BadRecords, Decoding, TableConfig, TableMode};
use chronik_records::batch::Record;
use chronik_registry::framing::{Identifier, Part};
use chronik_schema::columns::{Field, MICROS, Node, NodeId, Shape, TooLarge, Value};
use chronik_schema::json::Nesting;
use chronik_schema::{Json, Schema};
use chronik_types::{Millis, PartitionIndex};

use crate::cell::Cell;
use crate::columns::{self, Column, Columns, Primitive, Type};
use crate::evolve::{Binding, Evolver, MISFIT, Names};
use crate::exclude::{Excluded, TOO_NESTED};
use crate::place::{Placer, SEE_EXTRA};
use crate::rows::{Allowance, Parent, RowSink, Rows, Slot};
pub use carry::RetypeError;
pub(crate) use payload::Signature;
use payload::{Payload, Reader, Readers};

/// The limit on a record's headers: in memory, a header of two bytes takes about a hundred.
const HEADERS_MAX: usize = 10_000;
const ERROR_CHARS_MAX: usize = 1000;
/// The column of a value that is no struct.
pub(crate) const WHOLE: &str = "value";

/// The subject of the warning about values in that column.
pub(crate) const RAW_VALUES: &str = "raw values";

/// The columns that every table has, by their nodes in [`Layout::new`]. The headers take four nodes.
const OWN: [(&str, Option<Primitive>); 8] = [
    (columns::PARTITION, Some(Primitive::Int)),
    (columns::OFFSET, Some(Primitive::Long)),
    (columns::TIMESTAMP, Some(Primitive::Timestamp { is_utc: true })),
    (columns::KEY, Some(Primitive::Binary)),
    (columns::HEADERS, None),
    (columns::TOMBSTONE, Some(Primitive::Boolean)),
    (columns::ERROR, Some(Primitive::String)),
    (columns::VALUE, Some(Primitive::Binary)),
];

/// What a registry is asked for.
#[derive(Clone, Copy)]
pub enum Named<'a> {
    Id(Identifier),
    /// The answer is [`Lookup::Versions`].
    Subject(&'a str),
}

/// What a registry knows of the schema that a record names.
pub enum Lookup {
    Found(Arc<Schema>),
    /// The schemas of a subject, the newest first.
    Versions(Vec<Identifier>),
    /// Clients transform the payloads after they are serialized, so these stay binary.
    Opaque,
    /// The record is bad, for this reason.
    Unusable(String),
    /// The registry has to catch up before it can tell.
    Unknown,
}

/// Looks up the schema of a key or a value.
pub type Schemas<'a> = &'a dyn Fn(Part, Named<'_>) -> Lookup;

/// What has become of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Converted {
    pub has_row: bool,
    pub is_bad: bool,
    /// The first letter of a change event's `op`.
    pub op: Option<u8>,
    /// When Debezium made that event.
    pub event_micros: Option<i64>,
}

/// Why a record was not converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// See [`Lookup::Unknown`].
    UnknownSchema,
    /// The subject that `chronik.table.value.subject` names has no schema that the table may use.
    NoSubject(Arc<str>),
    /// It is bad, and `chronik.table.bad.records` is `stop`.
    Bad(String),
}

/// Converts the records of one topic.
pub struct Converter {
    config: TableConfig,
    keys: Readers,
    values: Readers,
    layout: Layout,
    /// Whether a row has a value that is neither of a schema nor an object of JSON.
    has_raw_values: bool,
}

/// The columns, as they change.
struct Layout {
    top: Vec<Column>,
    evolver: Evolver,
    /// A copy of `top` after the last row.
    columns: Arc<Columns>,
    own: Vec<Slot>,
    excluded: Excluded,
}

/// What is known of a row, and not yet in its columns.
#[derive(Default)]
struct Row {
    /// The value's fields, and Chronik's own. Each is a struct or null.
    fields: Cell,
    own: Cell,
    errors: Vec<String>,
    is_tombstone: bool,
    converted: Converted,
}

/// Returns a record's timestamp in microseconds, unless it has none that readers can take.
pub fn micros(timestamp: Millis) -> Option<i64> {
    timestamp.0.checked_mul(1000).filter(|micros| timestamp != Millis::NONE && MICROS.contains(micros))
}

fn add(shape: &mut Shape, node: Node) -> NodeId {
    shape.nodes.push(node);
    shape.nodes.len() - 1
}

/// Returns the shape of a struct whose only field has this shape.
fn wrapped(mut shape: Shape, name: &str) -> Shape {
    let field = Field::new(name, shape.root);
    shape.root = add(&mut shape, Node::Struct(vec![field]));
    shape
}

impl Columns {
    /// Returns the columns of a table without records.
    pub fn initial() -> Columns {
        Arc::unwrap_or_clone(Layout::new(&Arc::default()).columns)
    }
}

impl Converter {
    pub fn new(columns: &Arc<Columns>, config: TableConfig) -> Converter {
        let mut layout = Layout { excluded: Excluded::new(&config.excluded), ..Layout::new(columns) };
        layout.evolver.follows_source = config.unwraps_debezium && config.mode == Some(TableMode::Upsert);
        let subject = config.value_subject.clone().filter(|subject| !subject.is_empty());
        let mut fields = columns.fields.iter().filter(|column| Names::Writer.has(column));
        let is_raw =
            |column: &Column| column.name == WHOLE && column.ty == Type::Primitive(Primitive::Binary);
        Converter {
            has_raw_values: fields.next().is_some_and(is_raw) && fields.next().is_none(),
            keys: Readers::new(Part::Key, None),
            values: Readers::new(Part::Value, subject),
            config,
            layout,
        }
    }

    /// Returns the columns that all rows so far fit, after [`Rows::settle`]. The pointer changes only if they do.
    pub fn columns(&self) -> &Arc<Columns> {
        &self.layout.columns
    }

    /// Returns the subjects and texts of the warnings about the rows so far.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = (&str, &str)> {
        let has_fields =
            self.layout.top.iter().any(|column| Names::Writer.has(column) && column.name != WHOLE);
        let raw = "some records are neither of a schema nor an object of JSON, so their fields are null, and their bytes \
                   are in the column value; have their producer send objects";
        let of_columns = self.layout.evolver.warnings.iter().map(|(subject, text)| (&**subject, &**text));
        of_columns.chain((self.has_raw_values && has_fields).then_some((RAW_VALUES, raw)))
    }

    /// Decodes a record's key, whatever `chronik.table.key` is. One that cannot be decoded is [`Cell::Binary`].
    ///
    /// # Errors
    /// Its schema is not known yet.
    pub(crate) fn key(
        &mut self,
        record: &Record<'_>,
        schemas: Schemas<'_>,
    ) -> Result<(Cell, Signature), Halt> {
        let found = self.keys.find(Decoding::Schema, record, schemas);
        match found.and_then(|key| key.map(|mut key| Ok((key.cell()?, key.reader.signature))).transpose()) {
            Ok(Some(((cell, None), signature))) => Ok((cell, signature)),
            Ok(_) | Err(Halt::Bad(_)) => Ok((
                record.key.map_or(Cell::Null, |bytes| Cell::Binary(bytes.to_vec())),
                Signature::default(),
            )),
            Err(halt) => Err(halt),
        }
    }

    /// Sets one of Chronik's own columns in the last row, and adds that column if the table lacks it.
    pub fn annotate(&mut self, rows: &mut Rows, name: &'static str, ty: Primitive, value: Value<'_>) {
        self.layout.annotate(rows, name, ty, value);
        self.layout.publish();
    }

    /// Adds a record's row to `rows`, if it has one. With `damage` the record counts as bad for that reason.
    ///
    /// # Errors
    /// The record's schema is not known yet, or the record is bad and the table is to stop. No row is added.
    pub fn convert(
        &mut self,
        rows: &mut Rows,
        (partition, record): (PartitionIndex, &Record<'_>),
        damage: Option<String>,
        schemas: Schemas<'_>,
    ) -> Result<Converted, Halt> {
        let outcome =
            damage.map_or_else(|| self.decode(rows, record, schemas), |damage| Err(Halt::Bad(damage)));
        let layout = &mut self.layout;
        layout.publish();
        let row = match (outcome, self.config.bad_records) {
            (Ok(row), _) => row,
            (Err(Halt::Bad(error)), BadRecords::Row | BadRecords::Skip) => {
                let has_row = self.config.bad_records == BadRecords::Row;
                rows.add_rows(has_row.into(), layout.evolver.width);
                let converted = Converted { has_row, is_bad: true, ..Converted::default() };
                Row { errors: vec![error], is_tombstone: record.value.is_none(), converted, ..Row::default() }
            }
            (Err(halt), _) => return Err(halt),
        };
        if row.converted.has_row {
            layout.add_own(rows, (partition, record), row.is_tombstone);
            layout.add_errors(rows, &row.errors, record.value);
        }
        Ok(row.converted)
    }

    /// Begins a row with the decoded key and value. After an error there is none.
    fn decode(&mut self, rows: &mut Rows, record: &Record<'_>, schemas: Schemas<'_>) -> Result<Row, Halt> {
        let Converter { config, keys, values, layout, has_raw_values } = self;
        let is_upsert = config.mode == Some(TableMode::Upsert);
        let mut value = values.find(config.value, record, schemas)?;
        let mut row = Row { is_tombstone: value.is_none(), ..Row::default() };
        let mut event = Cell::Null;
        if let Some(value) = value.as_mut().filter(|_| config.unwraps_debezium) {
            event = row.read_event(value)?;
        }
        match row.converted.op {
            Some(b't' | b'm') if is_upsert => return Ok(row),
            _ if is_upsert && record.key.is_none() => {
                return Err(Halt::Bad("the record has no key".to_owned()));
            }
            _ if is_upsert && row.is_tombstone => return Ok(row),
            _ if record.headers.len() > HEADERS_MAX => {
                return Err(Halt::Bad(format!("the record has more than {HEADERS_MAX} headers")));
            }
            _ => {}
        }
        if config.key != Decoding::Binary
            && let Some(mut key) = keys.find(config.key, record, schemas)?
        {
            let cell = key.cell()?.0;
            layout.bind(key.reader, |layout, shape, age| {
                layout.declare(wrapped(shape, columns::DECODED_KEY), age, Names::Own)
            });
            layout.grow_own(&mut row, columns::DECODED_KEY, cell, key.reader);
        }
        match &mut value {
            Some(value) if config.unwraps_debezium => {
                layout.bind(value.reader, |layout, shape, age| layout.declare_event(shape, age, !is_upsert));
                layout.grow(&mut row, Names::Writer, value.reader.shape().is_none());
                if !is_upsert {
                    layout.grow_own(&mut row, columns::EVENT, event, value.reader);
                }
                rows.add_rows(1, layout.evolver.width);
            }
            Some(value) => layout.begin_row(rows, &mut row, value)?,
            None => rows.add_rows(1, layout.evolver.width),
        }
        let bytes = record.key.unwrap_or_default().len() + record.value.unwrap_or_default().len();
        if layout.place(rows, &mut row, Allowance::of(bytes)).is_err() {
            rows.pop(&layout.top);
            return Err(Halt::Bad(TooLarge::PROBLEM.to_owned()));
        }
        *has_raw_values |=
            value.as_ref().is_some_and(|value| value.reader.is_raw() && !value.bytes.is_empty());
        if let Some(name) = value.and_then(|value| value.reader.name.as_ref()) {
            layout.annotate(rows, columns::SCHEMA, Primitive::String, Value::Bytes(name.as_bytes()));
        }
        row.converted.has_row = true;
        Ok(row)
    }
}

impl Row {
    fn read(&mut self, value: &mut Payload<'_>) -> Result<Cell, Halt> {
        let (cell, omitted) = value.cell()?;
        self.errors.extend(omitted.map(str::to_owned));
        Ok(cell)
    }

    /// Takes the row out of a change event, and returns the rest.
    fn read_event(&mut self, value: &mut Payload<'_>) -> Result<Cell, Halt> {
        let bad = |problem: &str| Err(Halt::Bad(problem.to_owned()));
        let mut event = self.read(value)?;
        let Some(Cell::String(op)) = event.get("op") else {
            return bad("the value is no change event of Debezium, which has the fields after and op");
        };
        let time = |name, unit| {
            if let Some(Cell::Integer(count)) = event.get(name) { count.checked_mul(unit) } else { None }
        };
        self.converted.op = op.bytes().next();
        self.converted.event_micros = time("ts_us", 1).or_else(|| time("ts_ms", 1000));
        self.is_tombstone = self.converted.op == Some(b'd');
        self.fields = event.take("after");
        match (&self.fields, self.converted.op) {
            (Cell::Struct(_), _) | (Cell::Null, Some(b'd' | b't' | b'm')) => Ok(event),
            _ => bad("the change event is no deletion, and has no row in its field after"),
        }
    }
}

impl Layout {
    fn new(columns: &Arc<Columns>) -> Layout {
        let header = OWN.len() + 2;
        let mut nodes: Vec<_> =
            OWN.iter().map(|(_, ty)| ty.map_or(Node::List(header), Node::Primitive)).collect();
        nodes.extend([Primitive::String, Primitive::Binary].map(Node::Primitive));
        nodes.push(Node::Struct(vec![Field::new("key", header - 2), Field::new("value", header - 1)]));
        nodes.push(Node::Struct(
            OWN.iter().enumerate().map(|(node, (name, _))| Field::new(name, node)).collect(),
        ));
        let mut top = columns.fields.clone();
        let mut evolver = Evolver::new(columns);
        let binding =
            evolver.declare(&mut top, &Shape { nodes, root: header + 1, ..Shape::default() }, 0, Names::Own);
        let own = binding.slots.into_iter().flatten().collect();
        let mut layout =
            Layout { top, evolver, columns: Arc::clone(columns), own, excluded: Excluded::default() };
        layout.publish();
        layout
    }

    fn publish(&mut self) {
        if std::mem::take(&mut self.evolver.has_changed) {
            self.columns = Arc::new(Columns { fields: self.top.clone(), last_id: self.evolver.last_id });
        }
    }

    /// Has `declare` give the table the columns of a reader's schema, unless it has them.
    fn bind(&mut self, reader: &mut Reader, declare: impl FnOnce(&mut Layout, Shape, i32) -> Binding) {
        if reader.binding.as_ref().is_none_or(|(generation, _)| *generation != self.evolver.generation)
            && let Some(shape) = reader.shape()
        {
            // A schema that was seen before is not the newest, whether or not it has an id.
            let binding =
                declare(self, shape.clone(), if reader.binding.is_some() { 1 } else { reader.age() });
            reader.binding = Some((self.evolver.generation, binding));
        }
    }

    fn declare(&mut self, mut shape: Shape, age: i32, names: Names) -> Binding {
        let root = shape.root;
        self.excluded.prune_shape(&mut shape, root);
        let binding = self.evolver.declare(&mut self.top, &shape, age, names);
        Binding { is_direct: binding.is_direct && self.excluded.is_empty(), ..binding }
    }

    fn declare_event(&mut self, mut event: Shape, age: i32, keeps_rest: bool) -> Binding {
        let mut row = event.clone();
        row.root = add(&mut row, Node::Struct(Vec::new()));
        if let Node::Struct(fields) = &mut event.nodes[event.root]
            && let Some(at) = fields
                .iter()
                .position(|one| one.name == "after" && matches!(row.nodes[one.node], Node::Struct(_)))
        {
            row.root = fields.remove(at).node;
        }
        let binding = self.declare(row, age, Names::Writer);
        if keeps_rest {
            self.declare(wrapped(event, columns::EVENT), age, Names::Own);
        }
        binding
    }

    /// Removes what is left out from a row's fields, and makes the columns hold the rest.
    fn grow(&mut self, row: &mut Row, names: Names, infers: bool) {
        let cell = if names == Names::Own { &mut row.own } else { &mut row.fields };
        if self.excluded.prune(cell, Nesting::default()).is_err() {
            row.errors.push(TOO_NESTED.to_owned());
        }
        if let Cell::Struct(fields) = cell {
            self.evolver.grow(&mut self.top, fields, names, infers);
        }
    }

    fn grow_own(&mut self, row: &mut Row, name: &str, cell: Cell, reader: &Reader) {
        let mut fields =
            if let Cell::Struct(fields) = std::mem::take(&mut row.own) { fields } else { Vec::new() };
        fields.push((name.to_owned(), cell));
        row.own = Cell::Struct(fields);
        self.grow(row, Names::Own, reader.shape().is_none());
    }

    /// Begins a row. The value goes straight into the columns if they take it as it is, and otherwise into `row`.
    fn begin_row(&mut self, rows: &mut Rows, row: &mut Row, value: &mut Payload<'_>) -> Result<(), Halt> {
        if let Some(binding) = value.direct(self.evolver.generation) {
            rows.add_rows(1, self.evolver.width);
            let mut sink = RowSink::new(rows, binding, value.bytes);
            let read = value.read(&mut sink);
            if sink.is_whole {
                return read.inspect_err(|_| rows.pop(&self.top));
            }
            rows.pop(&self.top);
            value.reader.binding.iter_mut().for_each(|(_, binding)| binding.is_direct = false);
        }
        let has_fields =
            value.reader.shape().is_none_or(|shape| matches!(shape.nodes[shape.root], Node::Struct(_)));
        row.fields = match row.read(value)? {
            Cell::Struct(fields) if has_fields => Cell::Struct(fields),
            Cell::Branch(branch) => Cell::Struct(vec![*branch]),
            whole => Cell::Struct(vec![(WHOLE.to_owned(), whole)]),
        };
        self.bind(value.reader, |layout, shape, age| {
            layout.declare(if has_fields { shape } else { wrapped(shape, WHOLE) }, age, Names::Writer)
        });
        self.grow(row, Names::Writer, value.reader.shape().is_none());
        for error in &row.errors {
            let text =
                format!("some rows lack a part of their record, because {error}: find them by _kafka_error");
            self.evolver.warn(error.clone(), text);
        }
        rows.add_rows(1, self.evolver.width);
        Ok(())
    }

    /// Puts the cells of `row` into the last row, and adds an error for those that do not fit.
    fn place(&mut self, rows: &mut Rows, row: &mut Row, allowance: Allowance) -> Result<(), TooLarge> {
        if matches!((&row.fields, &row.own), (Cell::Null, Cell::Null)) {
            return Ok(());
        }
        let mut placer = Placer::new(rows, allowance);
        for (cell, names) in [(&row.fields, Names::Writer), (&row.own, Names::Own)] {
            if let Cell::Struct(fields) = cell {
                placer.fields(&self.top, fields, Parent::Row, names)?;
            }
        }
        let (extra, misfits) = placer.finish();
        for (name, why) in misfits {
            row.errors.push(format!("{name} {why}: {SEE_EXTRA}"));
            let text = format!(
                "the column {name} is null where its value {why}: those rows have _kafka_error, and the value in \
                 _kafka_extra; if the field has another type now, run `chronik table rebuild --retype {}`",
                name.split('.').next().unwrap_or_default()
            );
            self.evolver.warn(format!("{MISFIT}{name}"), text);
        }
        if !extra.is_empty() {
            let text = Json::from(extra).to_string();
            self.annotate(rows, columns::EXTRA, Primitive::String, Value::Bytes(text.as_bytes()));
        }
        Ok(())
    }

    fn annotate(&mut self, rows: &mut Rows, name: &str, ty: Primitive, value: Value<'_>) {
        let known = self.top.iter().rfind(|column| column.name == name).map(|column| column.id);
        let id = known.unwrap_or_else(|| {
            let binding = self.evolver.declare(&mut self.top, &wrapped(Shape::of(ty), name), 0, Names::Own);
            binding.slots[0].expect("own columns are always added").id
        });
        rows.push_at(id, rows.count() as u32 - 1, Some(value));
    }

    /// The record's value is kept with its errors, unless it may have a field that is left out.
    fn add_errors(&mut self, rows: &mut Rows, errors: &[String], value: Option<&[u8]>) {
        if !errors.is_empty() {
            let text = format!("{:.ERROR_CHARS_MAX$}", errors.join("; "));
            self.annotate(rows, columns::ERROR, Primitive::String, Value::Bytes(text.as_bytes()));
            if let Some(value) = value.filter(|_| self.excluded.is_empty()) {
                self.annotate(rows, columns::VALUE, Primitive::Binary, Value::Bytes(value));
            }
        }
    }

    fn add_own(
        &self,
        rows: &mut Rows,
        (partition, record): (PartitionIndex, &Record<'_>),
        is_tombstone: bool,
    ) {
        let &[.., headers, _, _, _, header_key, header_value, header] = self.own.as_slice() else {
            unreachable!("all own nodes are bound")
        };
        let values = [
            Some(Value::Integer(partition.0.into())),
            Some(Value::Integer(record.offset.0)),
            micros(record.timestamp).map(Value::Integer),
            record.key.map(Value::Bytes),
            None,
            Some(Value::Integer(is_tombstone.into())),
        ];
        for (slot, value) in self.own.iter().zip(values).filter(|(_, value)| value.is_some()) {
            rows.push(*slot, value);
        }
        if self.excluded.within(columns::HEADERS, false).is_none() {
            return;
        }
        rows.push(headers, None);
        for one in record.headers.iter().take(HEADERS_MAX) {
            rows.push_item(headers);
            rows.push(header, None);
            rows.push(header_key, Some(Value::Bytes(String::from_utf8_lossy(one.key).as_bytes())));
            if let Some(value) = one.value {
                rows.push(header_value, Some(Value::Bytes(value)));
            }
        }
    }
}
