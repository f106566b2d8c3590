//! Decodes a payload into Avro's JSON encoding, as Java's `JsonEncoder` writes it.
//!
//! A union's value other than null is an object with the name of its branch as the only key. Bytes are a string
//! of the characters U+0000 to U+00FF. A float is printed as the double of the same value. Logical types
//! are not applied, but a decimal's bytes never look like text (see `packed`). [`Notation::Plain`] instead unwraps
//! unambiguous unions, prints floats as floats, and applies logical types.

use std::fmt::LowerExp;

use super::Schema;
use super::binary::{Fault, Input};
use super::encode::{has_json_type_of, has_other_form_of};
use super::logical::Logical;
use super::number;
use super::packed;
use super::types::{Budget, Kind, Record, TypeId, Types};
use crate::json::{DEPTH_MAX, Members};
use crate::{InvalidPayload, Json, Notation};

/// The budget for the values and field names of a result: a base amount, an amount per byte of payload, and a ceiling.
const STEPS_BASE: usize = 50_000;
const STEPS_PER_BYTE: usize = 16;
const STEPS_MAX: usize = 200_000;
/// The budget cost of printing a float or a double, in bytes as `Budget::spend` counts them.
const REAL_BYTES: usize = 64;
/// The budget cost of converting the value of a logical type, in the same unit.
const LOGICAL_BYTES: usize = 256;

pub(super) fn decode(schema: &Schema, payload: &[u8], notation: Notation) -> Result<Json, InvalidPayload> {
    let mut input = Input(payload);
    if schema.is_bare_bytes() {
        return Ok(Decoder::new(&schema.types, input, notation).shown(schema.root, latin1(payload))?);
    }
    let (value, _) = next(&schema.types, schema.root, &mut input, notation)?;
    input.end()?;
    Ok(value)
}

/// Returns the steps that a payload may take, without the ceiling.
pub(super) fn steps_for(payload: &[u8]) -> usize {
    payload.len().saturating_mul(STEPS_PER_BYTE).saturating_add(STEPS_BASE)
}

/// Decodes the value at the start of `input`. Returns the value, and the steps of the budget that were spent on it.
pub(super) fn next(
    types: &Types,
    id: TypeId,
    input: &mut Input<'_>,
    notation: Notation,
) -> Result<(Json, usize), Fault> {
    let mut decoder = Decoder::new(types, Input(input.0), notation);
    let before = decoder.budget.left();
    let value = decoder.value(id, 0)?;
    input.take(input.0.len() - decoder.input.0.len())?;
    Ok((value, before - decoder.budget.left()))
}

pub(super) fn latin1(bytes: &[u8]) -> Json {
    Json::String(bytes.iter().copied().map(char::from).collect())
}

struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    budget: Budget,
    is_plain: bool,
}

impl<'a> Decoder<'a> {
    fn new(types: &'a Types, input: Input<'a>, notation: Notation) -> Decoder<'a> {
        let steps = steps_for(input.0).min(STEPS_MAX);
        Decoder { types, input, budget: Budget::new(steps), is_plain: notation == Notation::Plain }
    }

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

    fn real<F: LowerExp + Copy + Into<f64>>(&mut self, value: F) -> Result<Json, Fault> {
        self.spend(REAL_BYTES)?;
        let text =
            if self.is_plain { number::java_text(value) } else { number::java_text::<f64>(value.into()) };
        Ok(number::to_json(text))
    }

    /// Converts a value by its logical type, in the plain notation only. A value that is out of the type's range stays
    /// as it is.
    fn shown(&mut self, id: TypeId, stored: Json) -> Result<Json, Fault> {
        let Some(logical) = Logical::of(&self.types[id]) else { return Ok(stored) };
        if self.is_plain {
            self.spend(LOGICAL_BYTES)?;
            if let Some(shown) = logical.show(&stored) {
                return Ok(shown);
            }
        }
        Ok(packed::printed(logical, stored))
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<Json, Fault> {
        self.spend(0)?;
        let stored = match self.types.kind(id) {
            Kind::Null => Json::Null,
            Kind::Boolean => self.input.boolean()?.into(),
            Kind::Int => self.input.int()?.into(),
            Kind::Long => self.input.long()?.into(),
            Kind::Float => self.input.array().and_then(|bytes| self.real(f32::from_le_bytes(bytes)))?,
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
        };
        self.shown(id, stored)
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> Result<Json, Fault> {
        let branch = branches[self.input.index(branches.len(), "union branch")?];
        let value = self.value(branch, depth)?;
        if value.is_null() || (self.is_plain && !self.fits_another(branches, branch, &value)?) {
            return Ok(value);
        }
        Ok(Json::from(Members::from([(self.name(self.types[branch].label())?, value)])))
    }

    /// Returns whether `value`, which belongs to the branch `own`, could be mistaken for a value of another branch,
    /// or for a value that is wrapped in the name of a branch.
    fn fits_another(&mut self, branches: &[TypeId], own: TypeId, value: &Json) -> Result<bool, Fault> {
        self.spend(8 * branches.len())?;
        let only_key = value.as_object().filter(|members| members.len() == 1).and_then(Members::first);
        if let Some((key, _)) = only_key
            && branches.iter().any(|branch| self.types[*branch].label() == key)
        {
            return Ok(true);
        }
        let mut others = branches.iter().filter(|branch| **branch != own).map(|branch| &self.types[*branch]);
        Ok(others.any(|other| has_json_type_of(&other.kind, value) || has_other_form_of(other, value)))
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<Json, Fault> {
        // Charge for all field names first, so that a recursive record cannot allocate its members again and again for
        // free.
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
