//! Decodes a payload into Avro's JSON encoding, as Java's `JsonEncoder` writes it.
//!
//! A union's value other than null is an object with the name of its branch as the only key. Bytes are a string
//! of the characters U+0000 to U+00FF. A float is printed as the double of the same value. Logical types
//! are not applied.

use super::Schema;
use super::binary::{Fault, Input};
use super::number;
use super::types::{Budget, Kind, Record, TypeId, Types};
use crate::json::{DEPTH_MAX, Members};
use crate::{InvalidPayload, Json};

/// The most values and field names in a result: some for any payload, more for each byte, and a ceiling.
const STEPS_BASE: usize = 50_000;
const STEPS_PER_BYTE: usize = 16;
const STEPS_MAX: usize = 200_000;
/// What printing a float or a double costs, as the bytes of a name that cost as much.
const REAL_BYTES: usize = 64;

pub(super) fn decode(schema: &Schema, payload: &[u8]) -> Result<Json, InvalidPayload> {
    if schema.is_bare_bytes() {
        return Ok(latin1(payload));
    }
    let steps = payload.len().saturating_mul(STEPS_PER_BYTE).saturating_add(STEPS_BASE).min(STEPS_MAX);
    let mut decoder = Decoder { types: &schema.types, input: Input(payload), budget: Budget::new(steps) };
    let value = decoder.value(schema.root, 0)?;
    decoder.input.end()?;
    Ok(value)
}

fn latin1(bytes: &[u8]) -> Json {
    Json::String(bytes.iter().copied().map(char::from).collect())
}

struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    budget: Budget,
}

impl Decoder<'_> {
    fn spend(&mut self, bytes: usize) -> Result<(), Fault> {
        if self.budget.spend(bytes) {
            Ok(())
        } else {
            Err(Fault::new("the value is too large to show as JSON"))
        }
    }

    /// Copies a name from the schema into the result.
    fn name(&mut self, name: &str) -> Result<String, Fault> {
        self.spend(name.len()).map(|()| name.to_owned())
    }

    fn real(&mut self, value: f64) -> Result<Json, Fault> {
        self.spend(REAL_BYTES).map(|()| number::to_json(number::java_text(value)))
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<Json, Fault> {
        self.spend(0)?;
        Ok(match self.types.kind(id) {
            Kind::Null => Json::Null,
            Kind::Boolean => self.input.boolean()?.into(),
            Kind::Int => self.input.int()?.into(),
            Kind::Long => self.input.long()?.into(),
            Kind::Float => {
                self.input.array().and_then(|bytes| self.real(f32::from_le_bytes(bytes).into()))?
            }
            Kind::Double => self.input.array().and_then(|bytes| self.real(f64::from_le_bytes(bytes)))?,
            Kind::Bytes => latin1(self.input.bytes()?),
            Kind::Fixed(size) => latin1(self.input.take(*size)?),
            Kind::String => self.input.string()?.into(),
            Kind::Enum(values) => {
                let index = self.input.index(values.symbols.len(), "symbol")?;
                self.name(&values.symbols[index])?.into()
            }
            _ if depth == DEPTH_MAX => {
                return Err(Fault::new("the value is nested more than 200 levels deep"));
            }
            Kind::Array(item) => self.array(*item, depth + 1)?,
            Kind::Map(value) => self.map(*value, depth + 1)?,
            Kind::Union(branches) => self.union(branches, depth + 1)?,
            Kind::Record(record) => self.record(record, depth + 1)?,
        })
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> Result<Json, Fault> {
        let branch = branches[self.input.index(branches.len(), "union branch")?];
        Ok(match self.value(branch, depth)? {
            Json::Null => Json::Null,
            value => Json::from(Members::from([(self.name(self.types[branch].label())?, value)])),
        })
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<Json, Fault> {
        // Paid first, so that a record which contains itself does not reserve its fields again and again.
        record.fields.keys().try_for_each(|name| self.spend(name.len()))?;
        let mut members = Members::with_capacity(record.fields.len());
        for (name, field) in &record.fields {
            members.insert(name.clone(), self.value(field.ty, depth).map_err(|fault| fault.in_field(name))?);
        }
        Ok(Json::from(members))
    }

    fn array(&mut self, item: TypeId, depth: usize) -> Result<Json, Fault> {
        let mut items = Vec::new();
        while let Some(block) = self.input.block()? {
            for _ in 0..block.count {
                items.push(self.value(item, depth).map_err(|fault| fault.in_item(items.len()))?);
            }
            self.input.end_block(&block)?;
        }
        Ok(Json::Array(items))
    }

    fn map(&mut self, value: TypeId, depth: usize) -> Result<Json, Fault> {
        let mut members = Members::new();
        while let Some(block) = self.input.block()? {
            for _ in 0..block.count {
                self.spend(0)?;
                let key = self.input.string()?;
                members
                    .insert(key.to_owned(), self.value(value, depth).map_err(|fault| fault.in_entry(key))?);
            }
            self.input.end_block(&block)?;
        }
        Ok(Json::from(members))
    }
}
