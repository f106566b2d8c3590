//! Checks that a payload is one value of a schema, on the broker's produce path.
//!
//! It allocates nothing and builds no value. Types that take no bytes are left out when the schema is parsed,
//! so every visited value uses up some of the payload, and the time is linear in its length.

use super::Schema;
use super::binary::{Fault, Input};
use super::types::{Kind, TypeId, Types};
use crate::InvalidPayload;

/// The deepest nesting of records, arrays, maps and unions.
const DEPTH_MAX: usize = 1000;
/// The most records for each byte of a payload, beyond a base allowance of 65,536. Records take no bytes of their own.
const RECORDS_PER_BYTE_MAX: usize = 2;
/// The maximum number of zero-byte array items in a payload. They are free to validate, but a consumer must build them.
const EMPTY_ITEMS_MAX: usize = 1 << 16;

/// How the values of a type are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// A fixed number of bytes, which need no check.
    Skip(usize),
    Boolean,
    Int,
    Long,
    Bytes,
    String,
    Enum(usize),
    /// An array, with the type of its items. The type ids in this and the following variants index the [`Layout`].
    Array(TypeId),
    Map(TypeId),
    Union(TypeId),
    Record(TypeId),
}

const EMPTY: Shape = Shape::Skip(0);

/// The shapes of a schema's types, by their ids.
#[derive(Debug)]
pub(super) struct Layout {
    shapes: Vec<Shape>,
    /// The branches of a union, or the fields of a record that take bytes, each with its position.
    parts: Vec<Box<[(Shape, usize)]>>,
}

impl Layout {
    pub(super) fn of(types: &Types) -> Layout {
        let mut shapes: Vec<_> = (0..types.all.len()).map(|id| shape(types, TypeId(id))).collect();
        mark_empty_records(types, &mut shapes);
        let parts = types.all.iter().map(|ty| match &ty.kind {
            Kind::Union(branches) => branches.iter().map(|branch| shapes[branch.0]).zip(0..).collect(),
            Kind::Record(record) => {
                let fields = record.fields.values().map(|field| shapes[field.ty.0]).zip(0..);
                fields.filter(|&(shape, _)| shape != EMPTY).collect()
            }
            _ => Box::default(),
        });
        Layout { parts: parts.collect(), shapes }
    }
}

fn shape(types: &Types, id: TypeId) -> Shape {
    match types.kind(id) {
        Kind::Null => EMPTY,
        Kind::Boolean => Shape::Boolean,
        Kind::Int => Shape::Int,
        Kind::Long => Shape::Long,
        Kind::Float => Shape::Skip(4),
        Kind::Double => Shape::Skip(8),
        Kind::Bytes => Shape::Bytes,
        Kind::String => Shape::String,
        Kind::Fixed(size) => Shape::Skip(*size),
        Kind::Enum(values) => Shape::Enum(values.symbols.len()),
        Kind::Array(item) => Shape::Array(*item),
        Kind::Map(value) => Shape::Map(*value),
        Kind::Union(_) => Shape::Union(id),
        Kind::Record(_) => Shape::Record(id),
    }
}

/// Finds the records whose fields all take no bytes, from the innermost outwards.
fn mark_empty_records(types: &Types, shapes: &mut [Shape]) {
    let mut users = vec![Vec::new(); shapes.len()];
    let mut other_fields = vec![0; shapes.len()];
    let mut empty: Vec<_> = (0..shapes.len()).filter(|&id| shapes[id] == EMPTY).collect();
    for (id, ty) in types.all.iter().enumerate() {
        if let Kind::Record(record) = &ty.kind {
            other_fields[id] = record.fields.len();
            record.fields.values().for_each(|field| users[field.ty.0].push(id));
            empty.extend(record.fields.is_empty().then_some(id));
        }
    }
    while let Some(id) = empty.pop() {
        shapes[id] = EMPTY;
        for &user in &users[id] {
            other_fields[user] -= 1;
            empty.extend((other_fields[user] == 0).then_some(user));
        }
    }
}

pub(super) fn validate(schema: &Schema, payload: &[u8]) -> Result<(), InvalidPayload> {
    let mut validator = Validator {
        schema,
        input: Input(payload),
        records_left: payload.len().saturating_mul(RECORDS_PER_BYTE_MAX).saturating_add(1 << 16),
        empty_items_left: EMPTY_ITEMS_MAX,
    };
    validator.value(schema.layout.shapes[schema.root.0], 0)?;
    Ok(validator.input.end()?)
}

struct Validator<'a> {
    schema: &'a Schema,
    input: Input<'a>,
    records_left: usize,
    empty_items_left: usize,
}

impl Validator<'_> {
    /// Checks one value. It is inlined, so that only nested values cost a call.
    #[inline(always)]
    fn value(&mut self, shape: Shape, depth: usize) -> Result<(), Fault> {
        match shape {
            Shape::Skip(count) => self.input.take(count).map(drop),
            Shape::Boolean => self.input.boolean().map(drop),
            Shape::Int => self.input.int().map(drop),
            Shape::Long => self.input.long().map(drop),
            Shape::Bytes => self.input.bytes().map(drop),
            Shape::String => self.input.string_bytes().map(drop),
            Shape::Enum(count) => self.input.index(count, "symbol").map(drop),
            _ if depth == DEPTH_MAX => Err(Fault::new("the value is nested more than 1000 levels deep")),
            Shape::Array(item) => self.array(self.schema.layout.shapes[item.0], depth + 1),
            Shape::Map(value) => self.map(self.schema.layout.shapes[value.0], depth + 1),
            Shape::Union(id) => self.union(id, depth + 1),
            Shape::Record(id) => self.record(id, depth + 1),
        }
    }

    fn union(&mut self, id: TypeId, depth: usize) -> Result<(), Fault> {
        let branches = &self.schema.layout.parts[id.0];
        let (shape, _) = branches[self.input.index(branches.len(), "union branch")?];
        self.value(shape, depth)
    }

    fn record(&mut self, id: TypeId, depth: usize) -> Result<(), Fault> {
        let left = self.records_left.checked_sub(1);
        self.records_left = left.ok_or_else(|| Fault::new("the value has too many records for its size"))?;
        let schema = self.schema;
        for &(shape, position) in &schema.layout.parts[id.0] {
            self.value(shape, depth)
                .map_err(|fault| fault.in_field(field_name(&schema.types, id, position)))?;
        }
        Ok(())
    }

    fn array(&mut self, item: Shape, depth: usize) -> Result<(), Fault> {
        let mut index = 0;
        while let Some(block) = self.input.block()? {
            if item == EMPTY {
                let left = self.empty_items_left.checked_sub(block.count);
                self.empty_items_left =
                    left.ok_or_else(|| Fault::new("more than 65536 items take no bytes"))?;
            } else {
                for _ in 0..block.count {
                    self.value(item, depth).map_err(|fault| fault.in_item(index))?;
                    index += 1;
                }
            }
            self.input.end_block(&block)?;
        }
        Ok(())
    }

    fn map(&mut self, value: Shape, depth: usize) -> Result<(), Fault> {
        while let Some(block) = self.input.block()? {
            for _ in 0..block.count {
                let key = self.input.string_bytes()?;
                self.value(value, depth).map_err(|fault| fault.in_entry(&String::from_utf8_lossy(key)))?;
            }
            self.input.end_block(&block)?;
        }
        Ok(())
    }
}

#[cold]
fn field_name(types: &Types, record: TypeId, position: usize) -> &str {
    let Kind::Record(record) = types.kind(record) else { return "" };
    record.fields.get_index(position).map_or("", |(name, _)| name)
}
