//! Turns records into rows.
//!
//! The value's fields are the first columns, and those of [`OWN`] the last. A record that cannot be decoded leaves
//! nothing of its value in any column. A schema adds columns only once a record has matched it.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::{BadRecords, Decoding, TableConfig, TableMode};
use chronik_records::batch::Record;
use chronik_registry::framing::{Framed, Identifier, Part};
use chronik_schema::columns::{Field, Node, NodeId, Shape, Sink, TooLarge, Value};
use chronik_schema::{Plan, Schema};
use chronik_types::{Millis, PartitionIndex};

use crate::columns::{self, Columns, Primitive};
use crate::evolve::{self, Names};
use crate::rows::{RowSink, Rows, Slot};

/// The most plans that are kept.
const PLANS_MAX: usize = 256;
/// The limit on a record's headers: in memory, a header of two bytes takes about a hundred.
const HEADERS_MAX: usize = 10_000;
const ERROR_CHARS_MAX: usize = 1000;
/// The years 1 to 9999, in ms since 1970. Some readers fail on a table with a partition beyond them.
const TIMES: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;
const NOT_WATCHED: [NodeId; 2] = [NodeId::MAX; 2];

/// The columns that every table has, by their nodes in [`own_shape`]. The headers take four nodes.
const OWN: [(&str, Option<Primitive>); 8] = [
    (columns::PARTITION, Some(Primitive::Int)),
    (columns::OFFSET, Some(Primitive::Long)),
    (columns::TIMESTAMP, Some(Primitive::Timestamp { is_utc: true })),
    (columns::KEY, Some(Primitive::Binary)),
    ("_kafka_headers", None),
    ("_kafka_tombstone", Some(Primitive::Boolean)),
    ("_kafka_error", Some(Primitive::String)),
    ("_kafka_value", Some(Primitive::Binary)),
];

/// What a registry knows of the schema that a record names.
pub enum Lookup {
    Found(Arc<Schema>),
    /// Clients transform the payloads after they are serialized, so these stay binary.
    Opaque,
    /// The record is bad, for this reason.
    Unusable(String),
    /// The registry has to catch up before it can tell.
    Unknown,
}

/// Looks up the schema of a key or a value.
pub type Schemas<'a> = &'a dyn Fn(Part, Identifier) -> Lookup;

/// What has become of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Converted {
    pub has_row: bool,
    pub is_bad: bool,
}

/// Why a record was not converted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// See [`Lookup::Unknown`].
    UnknownSchema,
    /// It is bad, and `chronik.table.bad.records` is `stop`.
    Bad(String),
}

/// Converts the records of one topic.
pub struct Converter {
    columns: Arc<Columns>,
    width: usize,
    config: TableConfig,
    own: Vec<Slot>,
    plans: BTreeMap<(Part, Source), Compiled>,
}

/// What decides the columns of a key or a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Binary,
    String,
    /// With the number of the Protobuf message.
    Schema(Identifier, usize),
}

struct Compiled {
    /// `None` for a value that is a column as it is.
    plan: Option<(Arc<Schema>, Plan)>,
    /// `None` until a record has matched.
    binding: Option<Result<Binding, String>>,
}

struct Binding {
    slots: Vec<Option<Slot>>,
    /// The fields `after` and `op` of Debezium's envelope.
    watched: [NodeId; 2],
}

/// A key or a value whose plan is compiled and bound.
#[derive(Clone, Copy)]
struct Payload<'a> {
    plan: (Part, Source),
    bytes: &'a [u8],
}

/// Returns a record's timestamp in microseconds, unless it has none that readers can take.
pub fn micros(timestamp: Millis) -> Option<i64> {
    (timestamp != Millis::NONE && TIMES.contains(&timestamp.0)).then(|| timestamp.0 * 1000)
}

fn own_shape() -> (Shape, Vec<Field>) {
    let header = OWN.len() + 2;
    let mut nodes: Vec<_> =
        OWN.iter().map(|(_, ty)| ty.map_or(Node::List(header), Node::Primitive)).collect();
    nodes.extend([Primitive::String, Primitive::Binary].map(Node::Primitive));
    nodes.push(Node::Struct(vec![Field::new("key", header - 2), Field::new("value", header - 1)]));
    let fields = OWN.iter().enumerate().map(|(node, (name, _))| Field::new(name, node)).collect();
    (Shape { nodes, ..Shape::default() }, fields)
}

fn bind_own(columns: &mut Columns) -> Vec<Slot> {
    let (shape, fields) = own_shape();
    let mut slots = vec![None; shape.nodes.len()];
    evolve::bind(columns, &shape, &fields, Names::Own, &mut slots).expect("own columns are always added");
    slots.into_iter().flatten().collect()
}

impl Columns {
    /// Returns the columns of a table without records.
    pub fn initial() -> Columns {
        let mut columns = Columns::default();
        bind_own(&mut columns);
        columns
    }
}

impl Converter {
    pub fn new(columns: &Arc<Columns>, config: TableConfig) -> Converter {
        let mut converter = Converter {
            columns: Arc::clone(columns),
            width: 0,
            config,
            own: Vec::new(),
            plans: BTreeMap::new(),
        };
        let mut columns = Columns::clone(columns);
        converter.own = bind_own(&mut columns);
        converter.set_columns(columns);
        converter
    }

    /// Returns the columns that all rows so far fit. The pointer changes only if they do.
    pub fn columns(&self) -> &Arc<Columns> {
        &self.columns
    }

    fn set_columns(&mut self, columns: Columns) {
        self.width = columns.width();
        if columns != *self.columns {
            self.columns = Arc::new(columns);
        }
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
        let is_upsert = self.config.mode == Some(TableMode::Upsert);
        let outcome = match damage {
            Some(damage) => Err(Halt::Bad(damage)),
            None if is_upsert && record.key.is_none() => Err(Halt::Bad("the record has no key".to_owned())),
            None if is_upsert && record.value.is_none() => {
                return Ok(Converted { has_row: false, is_bad: false });
            }
            None if record.headers.len() > HEADERS_MAX => {
                Err(Halt::Bad(format!("the record has more than {HEADERS_MAX} headers")))
            }
            None => self.decode(rows, record, schemas),
        };
        let (is_tombstone, error) = match (outcome, self.config.bad_records) {
            (Ok(true), _) if is_upsert => return Ok(Converted { has_row: false, is_bad: false }),
            (Ok(is_tombstone), _) => (is_tombstone, None),
            (Err(Halt::Bad(_)), BadRecords::Skip) => return Ok(Converted { has_row: false, is_bad: true }),
            (Err(Halt::Bad(error)), BadRecords::Row) => {
                rows.add_rows(1, self.width);
                (record.value.is_none(), Some(format!("{error:.ERROR_CHARS_MAX$}")))
            }
            (Err(halt), _) => return Err(halt),
        };
        self.add_own(rows, (partition, record), is_tombstone, error.as_deref());
        Ok(Converted { has_row: true, is_bad: error.is_some() })
    }

    /// Begins a row with the decoded key and value, and returns whether it is a tombstone. After an error, and for a
    /// tombstone of an upsert table, there is no row.
    fn decode(&mut self, rows: &mut Rows, record: &Record<'_>, schemas: Schemas<'_>) -> Result<bool, Halt> {
        if self.plans.len() >= PLANS_MAX {
            self.plans.clear();
        }
        let key = match self.config.key {
            Decoding::Binary => None,
            decoding => self.prepare(Part::Key, decoding, record, schemas)?,
        };
        let value = self.prepare(Part::Value, self.config.value, record, schemas)?;
        rows.add_rows(1, self.width);
        let outcome = key.map_or(Ok(false), |key| self.read(rows, key));
        let outcome = outcome.and_then(|_| value.map_or(Ok(true), |value| self.read(rows, value)));
        if outcome.is_err() || (outcome == Ok(true) && self.config.mode == Some(TableMode::Upsert)) {
            let slots =
                [key, value].map(|payload| payload.map_or(&[][..], |payload| &self.bound(payload).1.slots));
            rows.pop(&slots);
        }
        outcome.map_err(Halt::Bad)
    }

    /// Finds the plan for a key or a value, and gives the table its columns. Returns `None` if it is null.
    fn prepare<'a>(
        &mut self,
        part: Part,
        decoding: Decoding,
        record: &Record<'a>,
        schemas: Schemas<'_>,
    ) -> Result<Option<Payload<'a>>, Halt> {
        let Some(mut bytes) = part.of(record.key, record.value) else { return Ok(None) };
        let bad = |problem: &dyn std::fmt::Display| Halt::Bad(format!("the {}: {problem}", part.name()));
        let headers = record.headers.iter().map(|header| (header.key, header.value));
        let framed =
            Framed::of(part, record.key, record.value, headers).filter(|_| decoding == Decoding::Schema);
        let mut source = if decoding == Decoding::String { Source::String } else { Source::Binary };
        if let Some(framed) = framed
            && let Some(schema) = self.schema(part, framed.identifier, schemas)?
        {
            let found = framed.read_with(&schema, |schema, indexes, payload| {
                Ok((schema.message_of(indexes, payload)?, payload.len()))
            });
            let (message, length) = found.map_err(|error| bad(&error))?;
            bytes = &bytes[bytes.len() - length..];
            source = Source::Schema(framed.identifier, message);
            self.plans.entry((part, source)).or_insert_with(|| match schema.plan(message) {
                Ok(plan) => Compiled { plan: Some((schema, plan)), binding: None },
                Err(error) => Compiled { plan: None, binding: Some(Err(error.to_string())) },
            });
        }
        let compiled = self.plans.entry((part, source)).or_insert(Compiled { plan: None, binding: None });
        let mut changed = None;
        if compiled.binding.is_none() {
            compiled
                .read(source, bytes, &mut RowSink::new(&mut Rows::default(), &[], NOT_WATCHED, bytes))
                .map_err(|error| bad(&error))?;
            let plain =
                Shape::of(if source == Source::String { Primitive::String } else { Primitive::Binary });
            let shape = compiled.plan.as_ref().map_or(&plain, |(_, plan)| &plan.shape);
            let columns = changed.insert(Columns::clone(&self.columns));
            compiled.binding = Some(bind(columns, shape, part, self.config.unwraps_debezium));
        }
        if let Some(Err(error)) = &compiled.binding {
            return Err(bad(error));
        }
        if let Some(columns) = changed {
            self.set_columns(columns);
        }
        Ok(Some(Payload { plan: (part, source), bytes }))
    }

    /// Returns `None` if the payloads stay binary.
    fn schema(
        &self,
        part: Part,
        identifier: Identifier,
        schemas: Schemas<'_>,
    ) -> Result<Option<Arc<Schema>>, Halt> {
        let of = |message| (part, Source::Schema(identifier, message));
        if let Some((schema, _)) =
            self.plans.range(of(0)..=of(usize::MAX)).find_map(|(_, known)| known.plan.as_ref())
        {
            return Ok(Some(Arc::clone(schema)));
        }
        match schemas(part, identifier) {
            Lookup::Found(schema) => Ok(Some(schema)),
            Lookup::Opaque => Ok(None),
            Lookup::Unusable(why) => {
                Err(Halt::Bad(format!("the {} names the schema {identifier}: {why}", part.name())))
            }
            Lookup::Unknown => Err(Halt::UnknownSchema),
        }
    }

    fn bound(&self, payload: Payload<'_>) -> (&Compiled, &Binding) {
        let compiled = &self.plans[&payload.plan];
        let Some(Ok(binding)) = &compiled.binding else { unreachable!("a payload's plan is bound") };
        (compiled, binding)
    }

    /// Adds a key or a value to the last row. Returns whether it says that its row was deleted.
    fn read(&self, rows: &mut Rows, payload: Payload<'_>) -> Result<bool, String> {
        let (compiled, binding) = self.bound(payload);
        let (part, source) = payload.plan;
        let mut sink = RowSink::new(rows, &binding.slots, binding.watched, payload.bytes);
        compiled
            .read(source, payload.bytes, &mut sink)
            .map_err(|error| format!("the {}: {error}", part.name()))?;
        match sink.watched.map(|(_, seen)| seen) {
            _ if binding.watched == NOT_WATCHED => Ok(false),
            [_, Some(b'd')] => Ok(true),
            [Some(_), _] => Ok(false),
            [None, _] => Err("the change event is no deletion, and has no row in its field after".to_owned()),
        }
    }

    fn add_own(
        &self,
        rows: &mut Rows,
        (partition, record): (PartitionIndex, &Record<'_>),
        is_tombstone: bool,
        error: Option<&str>,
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
            error.map(|error| Value::Bytes(error.as_bytes())),
            error.and(record.value).map(Value::Bytes),
        ];
        for (slot, value) in self.own.iter().zip(values).filter(|(_, value)| value.is_some()) {
            rows.push(*slot, value);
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

impl Compiled {
    fn read(&self, source: Source, bytes: &[u8], sink: &mut RowSink<'_>) -> Result<(), String> {
        match &self.plan {
            Some((schema, plan)) => schema.read_columns(plan, bytes, sink).map_err(|error| error.to_string()),
            None if source == Source::String && str::from_utf8(bytes).is_err() => {
                Err("it is not UTF-8".to_owned())
            }
            None => sink.value(0, Value::Bytes(bytes)).map_err(|_| TooLarge::PROBLEM.to_owned()),
        }
    }
}

fn bind(columns: &mut Columns, shape: &Shape, part: Part, unwraps: bool) -> Result<Binding, String> {
    let mut binding = Binding { slots: vec![None; shape.nodes.len()], watched: NOT_WATCHED };
    let fields_of =
        |node: NodeId| if let Node::Struct(fields) = &shape.nodes[node] { Some(fields) } else { None };
    if part == Part::Key {
        let field = Field::new("_kafka_decoded_key", shape.root);
        return evolve::bind(columns, shape, &[field], Names::Own, &mut binding.slots).map(|()| binding);
    }
    let mut root = shape.root;
    if unwraps {
        let field = |name: &str| Some(fields_of(root)?.iter().find(|field| field.name == name)?.node);
        let found = field("after").filter(|after| fields_of(*after).is_some()).zip(field("op"));
        binding.watched =
            found.ok_or("it is no change event of Debezium, which has the fields after and op")?.into();
        root = binding.watched[0];
    }
    let whole = vec![Field::new("value", root)];
    evolve::bind(columns, shape, fields_of(root).unwrap_or(&whole), Names::Writer, &mut binding.slots)?;
    let extra = shape.extra.map(|node| Field::new("_kafka_extra", node));
    evolve::bind(columns, shape, extra.as_slice(), Names::Own, &mut binding.slots).map(|()| binding)
}
