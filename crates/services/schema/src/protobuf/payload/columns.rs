//! Compiles a Protobuf message into a [`crate::Plan`], and uses the plan to read validated payloads into columns.

use chronik_types::SortedMap;

use super::decode::{self, Found, last, values};
use super::scalar::unzigzag;
use super::*;
use crate::columns::{Field, MICROS, Node, NodeId, Primitive, Shape, Sink, TooLarge, TooWide, Value};
use crate::protobuf::wire::{Raw, Reader};

/// Reads the values of one field into a node.
#[derive(Debug)]
pub(crate) struct Step {
    node: NodeId,
    how: How,
}

#[derive(Debug)]
enum How {
    Scalar(Scalar),
    Enum(usize),
    /// A message without fields.
    Present,
    Timestamp(MessageId),
    Wrapper(MessageId, Scalar),
    Json(MessageId),
    /// A message, with a step for each field.
    Message(MessageId, Vec<Step>),
    /// A repeated field, with the wire type of its items if they may be packed.
    List(Option<WireType>, Box<Step>),
    /// The entries' type, and the steps of key and value.
    Map(MessageId, Box<[Step; 2]>),
}

impl From<TooLarge> for Fault {
    fn from(_: TooLarge) -> Fault {
        TooLarge::PROBLEM.into()
    }
}

impl Codec {
    pub(in crate::protobuf) fn message_of(
        &self,
        indexes: &[u32],
        payload: &[u8],
    ) -> Result<usize, InvalidPayload> {
        self.choose(indexes, payload).map_err(|fault| *fault.0)
    }

    pub(in crate::protobuf) fn plan(
        &self,
        message: MessageId,
        depth_max: usize,
    ) -> Result<(Shape, Step), TooWide> {
        let mut compiler = Compiler { codec: self, shape: Shape::default(), open: Vec::new(), depth_max };
        let step = compiler.single(Kind::Message(message), 0)?;
        let name = Some(self.messages[message].name.to_string());
        Ok((Shape { root: step.node, name, ..compiler.shape }, step))
    }

    pub(in crate::protobuf) fn read_columns(
        &self,
        step: &Step,
        payload: &[u8],
        sink: &mut dyn Sink,
    ) -> Result<(), InvalidPayload> {
        let has_unknown_fields = match step.how {
            How::Message(id, _) | How::Timestamp(id) | How::Wrapper(id, _) | How::Json(id) => {
                self.check(id, payload, 1).is_ok_and(|known| known == validate::Known::NotAll)
            }
            How::Present => !payload.is_empty(),
            _ => false,
        };
        if has_unknown_fields {
            sink.omit("the message has fields that its schema does not declare");
        }
        self.read(step, &[(0, Raw::Bytes(payload))], sink).map_err(|fault| *fault.0)
    }

    /// Reads the values of a field into the sink. Of several values, the last scalar counts, and messages are merged.
    /// Without any, the default is read.
    fn read(&self, step: &Step, found: &[Found<'_>], sink: &mut dyn Sink) -> Result<(), Fault> {
        let node = step.node;
        let text;
        let value = match &step.how {
            How::Scalar(scalar) => {
                let Ok(value) = scalar_value(*scalar, last(found)) else {
                    sink.omit("a string is not UTF-8");
                    return Ok(());
                };
                value
            }
            How::Enum(index) => {
                let number = last(found).bits() as i32;
                let name = self.enums[*index].names.get(&number);
                text = if name.is_some() { String::new() } else { number.to_string() };
                Value::Bytes(name.unwrap_or(&text).as_bytes())
            }
            How::Present => Value::Integer(1),
            How::Timestamp(id) => {
                let message = &self.messages[*id];
                let parts = decode::read(message, found)?;
                let [seconds, nanos] =
                    [1, 2].map(|number| last(values(message, &parts, number)).bits() as i64);
                let micros = seconds.saturating_mul(1_000_000).saturating_add(nanos / 1000);
                if !MICROS.contains(&micros) || nanos % 1000 != 0 || !(0..1_000_000_000).contains(&nanos) {
                    return Ok(sink.json(node, decode::merged(self, *id, found)?)?);
                }
                Value::Integer(micros)
            }
            How::Wrapper(id, scalar) => {
                let message = &self.messages[*id];
                scalar_value(*scalar, last(values(message, &decode::read(message, found)?, 1)))?
            }
            How::Json(id) => return Ok(sink.json(node, decode::merged(self, *id, found)?)?),
            How::Message(id, steps) => {
                return self.read_message(node, &self.messages[*id], steps, found, sink);
            }
            How::List(packed, item) => return self.read_list(node, *packed, item, found, sink),
            How::Map(entry, steps) => return self.read_map(node, &self.messages[*entry], steps, found, sink),
        };
        Ok(sink.value(node, value)?)
    }

    fn read_message(
        &self,
        node: NodeId,
        message: &MessageType,
        steps: &[Step],
        parts: &[Found<'_>],
        sink: &mut dyn Sink,
    ) -> Result<(), Fault> {
        sink.open(node)?;
        let found = decode::read(message, parts)?;
        let mut rest = found.as_slice();
        for (position, (field, step)) in message.fields.iter().zip(steps).enumerate() {
            let own;
            (own, rest) = rest.split_at(rest.iter().take_while(|(of, _)| *of == position).count());
            if !own.is_empty() || field.cardinality != Cardinality::Explicit {
                self.read(step, own, sink).map_err(|fault| fault.within(&field.name))?;
            }
        }
        Ok(())
    }

    fn read_list(
        &self,
        node: NodeId,
        packed: Option<WireType>,
        step: &Step,
        found: &[Found<'_>],
        sink: &mut dyn Sink,
    ) -> Result<(), Fault> {
        sink.open(node)?;
        let mut item = |raw: Raw<'_>| {
            sink.item(node)?;
            self.read(step, &[(0, raw)], sink)
        };
        for (_, raw) in found {
            let (Raw::Bytes(bytes), Some(wire_type)) = (raw, packed) else {
                item(*raw)?;
                continue;
            };
            let mut reader = Reader(bytes);
            while !reader.is_empty() {
                item(reader.value(1, wire_type)?)?;
            }
        }
        Ok(())
    }

    /// Reads a map into the sink. Of entries with the same key, the last counts.
    fn read_map(
        &self,
        node: NodeId,
        entry: &MessageType,
        [key, value]: &[Step; 2],
        found: &[Found<'_>],
        sink: &mut dyn Sink,
    ) -> Result<(), Fault> {
        sink.open(node)?;
        let How::Scalar(scalar) = key.how else { unreachable!("only a scalar is planned as a key") };
        let mut entries = SortedMap::new();
        for part in found {
            let parts = decode::read(entry, &[*part])?;
            let own = match scalar_value(scalar, last(values(entry, &parts, 1)))? {
                Value::Bytes(bytes) => (0, bytes),
                Value::Integer(number) => (number.into(), &[][..]),
                Value::Decimal(number) => (number, &[][..]),
                Value::Real(real) => (real.to_bits().into(), &[][..]),
            };
            entries.insert(own, parts);
        }
        for parts in entries.values() {
            sink.item(node)?;
            self.read(key, values(entry, parts, 1), sink)?;
            self.read(value, values(entry, parts, 2), sink)?;
        }
        Ok(())
    }
}

fn primitive(scalar: Scalar) -> Primitive {
    match scalar {
        Scalar::Bool => Primitive::Boolean,
        Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32 => Primitive::Int,
        Scalar::Uint32 | Scalar::Fixed32 | Scalar::Int64 | Scalar::Sint64 | Scalar::Sfixed64 => {
            Primitive::Long
        }
        Scalar::Uint64 | Scalar::Fixed64 => Primitive::Decimal { precision: 20, scale: 0 },
        Scalar::Float => Primitive::Float,
        Scalar::Double => Primitive::Double,
        Scalar::String => Primitive::String,
        Scalar::Bytes => Primitive::Binary,
    }
}

fn scalar_value(scalar: Scalar, raw: Raw<'_>) -> Result<Value<'_>, Fault> {
    let bits = raw.bits();
    Ok(match scalar {
        Scalar::Bool => Value::Integer((bits != 0).into()),
        Scalar::Int32 | Scalar::Sfixed32 => Value::Integer((bits as i32).into()),
        Scalar::Uint32 | Scalar::Fixed32 => Value::Integer((bits as u32).into()),
        Scalar::Sint32 => Value::Integer(unzigzag((bits as u32).into())),
        Scalar::Int64 | Scalar::Sfixed64 => Value::Integer(bits as i64),
        Scalar::Sint64 => Value::Integer(unzigzag(bits)),
        Scalar::Uint64 | Scalar::Fixed64 => Value::Decimal(bits.into()),
        Scalar::Float => Value::Real(f32::from_bits(bits as u32).into()),
        Scalar::Double => Value::Real(f64::from_bits(bits)),
        Scalar::String if str::from_utf8(raw.bytes()).is_err() => return Err("a string is not UTF-8".into()),
        Scalar::String | Scalar::Bytes => Value::Bytes(raw.bytes()),
    })
}

struct Compiler<'a> {
    codec: &'a Codec,
    shape: Shape,
    /// The messages around the current field.
    open: Vec<MessageId>,
    depth_max: usize,
}

impl Compiler<'_> {
    fn leaf(&mut self, primitive: Primitive, how: How) -> Result<Step, TooWide> {
        Ok(Step { node: self.shape.leaf(primitive)?, how })
    }

    fn single(&mut self, kind: Kind, depth: usize) -> Result<Step, TooWide> {
        let id = match kind {
            Kind::Scalar(scalar) => return self.leaf(primitive(scalar), How::Scalar(scalar)),
            Kind::Enum(index) => return self.leaf(Primitive::String, How::Enum(index)),
            Kind::Message(id) => id,
        };
        let message = &self.codec.messages[id];
        match (message.well_known, message.fields.as_slice()) {
            (Some(WellKnown::Timestamp), _) => {
                self.leaf(Primitive::Timestamp { is_utc: true }, How::Timestamp(id))
            }
            (Some(WellKnown::Wrapper), [FieldType { kind: Kind::Scalar(scalar), .. }]) => {
                self.leaf(primitive(*scalar), How::Wrapper(id, *scalar))
            }
            (Some(WellKnown::Wrapper | WellKnown::Any | WellKnown::Value), _) => {
                self.leaf(Primitive::String, How::Json(id))
            }
            (_, []) => self.leaf(Primitive::Boolean, How::Present),
            _ if depth >= self.depth_max || self.open.contains(&id) => {
                self.leaf(Primitive::String, How::Json(id))
            }
            (_, declared) => {
                self.open.push(id);
                let steps: Vec<_> =
                    declared.iter().map(|field| self.field(field, depth + 1)).collect::<Result<_, _>>()?;
                self.open.pop();
                let field =
                    |(field, step): (&FieldType, &Step)| self.shape.field(Field::new(&field.name, step.node));
                let fields = declared.iter().zip(&steps).map(field).collect::<Result<_, _>>()?;
                Ok(Step { node: self.shape.add(Node::Struct(fields))?, how: How::Message(id, steps) })
            }
        }
    }

    fn field(&mut self, field: &FieldType, depth: usize) -> Result<Step, TooWide> {
        if let (Cardinality::Map, Kind::Message(entry)) = (field.cardinality, field.kind)
            && let [
                key @ FieldType { number: 1, kind: Kind::Scalar(_), .. },
                value @ FieldType { number: 2, .. },
            ] = self.codec.messages[entry].fields.as_slice()
        {
            let steps = [self.single(key.kind, depth + 1)?, self.single(value.kind, depth + 1)?];
            let node = self.shape.add(Node::Map(steps[0].node, steps[1].node))?;
            return Ok(Step { node, how: How::Map(entry, Box::new(steps)) });
        }
        if matches!(field.cardinality, Cardinality::Implicit | Cardinality::Explicit) {
            return self.single(field.kind, depth);
        }
        let item = self.single(field.kind, depth + 1)?;
        let node = self.shape.add(Node::List(item.node))?;
        Ok(Step { node, how: How::List(field.is_packable().then_some(field.wire_type), Box::new(item)) })
    }
}
