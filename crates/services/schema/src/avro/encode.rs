//! Encodes a JSON value as an Avro payload.
//!
//! It takes Avro's JSON encoding, and also what a person would write: a field that has a default may be left out, a
//! union's value needs no branch name if it fits exactly one branch, and a logical type may be written in its readable
//! form, such as a date string. Unknown fields are refused unless the caller says otherwise, because a misspelled one
//! would silently get its default.

use super::Schema;
use super::binary::Fault;
use super::logical::Logical;
use super::name::clip;
use super::number;
use super::packed;
use super::types::{Budget, Kind, Record, Type, TypeId, Types};
use crate::json::{DEPTH_MAX, Members};
use crate::number::{is_special, real};
use crate::{InvalidPayload, Json, Notation, UnknownMembers};

/// The most work for one value. Branches are tried one after the other, and defaults contain defaults.
const STEPS_MAX: usize = 500_000;
/// The budget cost of trying a union branch that does not fit, in bytes as `Budget::spend` counts them.
const MISFIT_BYTES: usize = 512;

pub(super) fn encode(
    schema: &Schema,
    value: &Json,
    expected: Notation,
    unknown: UnknownMembers,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    if schema.is_bare_bytes() {
        let stored = stored(&schema.types[schema.root], value, Some(expected))?;
        if let Some(bytes) = stored.as_ref().unwrap_or(value).as_str().and_then(latin1) {
            out.extend(bytes);
            return Ok(());
        }
    }
    let start = out.len();
    let mut encoder = Encoder {
        types: &schema.types,
        out,
        budget: Budget::new(STEPS_MAX),
        expected,
        unknown,
        in_default: false,
    };
    encoder.value(schema.root, value, 0).map_err(|fault| {
        out.truncate(start);
        fault.into()
    })
}

/// Converts a value from the readable form of its logical type, such as a date string, to Avro's JSON encoding. Returns
/// `None` if it is not in that form. `expected` is `None` for a default, in which a decimal's string is always bytes.
fn stored(ty: &Type, value: &Json, expected: Option<Notation>) -> Result<Option<Json>, Fault> {
    let Some(logical) = Logical::shown_like(ty, value) else {
        return match (&ty.kind, value, expected) {
            (Kind::Bytes | Kind::Fixed(_), Json::String(text), Some(expected)) => {
                packed::read(ty, text, expected)
            }
            _ => Ok(None),
        };
    };
    let misfit = || Fault::new(format!("expected {logical}, found {}", clip(&value.to_string())));
    logical.store(value).map(Some).ok_or_else(misfit)
}

pub(super) fn latin1(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|char| u8::try_from(char).ok()).collect()
}

struct Encoder<'a> {
    types: &'a Types,
    out: &'a mut Vec<u8>,
    budget: Budget,
    /// The notation that the sender is likely to use.
    expected: Notation,
    unknown: UnknownMembers,
    /// Whether a default is being encoded. In a default, a union's value is never wrapped, and belongs to the first
    /// branch that it fits.
    in_default: bool,
}

impl Encoder<'_> {
    fn spend(&mut self, bytes: usize) -> Result<(), Fault> {
        if self.budget.spend(bytes) { Ok(()) } else { Err(Fault::new("the value is too large to encode")) }
    }

    fn long(&mut self, value: i64) {
        let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
        while zigzag >= 0x80 {
            self.out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        self.out.push(zigzag as u8);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<(), Fault> {
        self.spend(if let Json::String(text) | Json::Number(text) = value { text.len() } else { 0 })?;
        // Allow twice the depth of JSON, since a union without a branch name adds a level that the JSON value does not
        // have.
        if depth > 2 * DEPTH_MAX {
            return Err(Fault::new("the value is nested more than 400 levels deep"));
        }
        let stored = stored(&self.types[id], value, (!self.in_default).then_some(self.expected))?;
        let value = stored.as_ref().unwrap_or(value);
        match (self.types.kind(id), value) {
            (Kind::Union(branches), _) => self.union(id, branches, value, depth + 1),
            (Kind::Record(record), Json::Object(members)) => self.record(record, members, depth + 1),
            (Kind::Array(item), Json::Array(items)) => {
                self.block(items.iter().enumerate(), |this, (index, value)| {
                    this.value(*item, value, depth + 1).map_err(|fault| fault.in_item(index))
                })
            }
            (Kind::Map(item), Json::Object(members)) => self.block(members.iter(), |this, (key, value)| {
                this.spend(key.len())?;
                this.bytes(key.as_bytes());
                this.value(*item, value, depth + 1).map_err(|fault| fault.in_entry(key))
            }),
            (kind, _) => self.scalar(kind, value).ok_or_else(|| self.misfit(id, value)),
        }
    }

    fn scalar(&mut self, kind: &Kind, value: &Json) -> Option<()> {
        let spelled = match value {
            Json::Number(text) => Some(text.as_str()),
            other => other.as_str().filter(|text| is_special(text)),
        };
        match (kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push(u8::from(*value)),
            (Kind::Int, _) => self.long(i32::try_from(value.as_whole()?).ok()?.into()),
            (Kind::Long, _) => self.long(value.as_whole()?),
            // A default is rounded as every reader of the schema rounds it.
            (Kind::Float, _) if self.in_default => {
                self.out.extend(spelled?.parse::<f32>().ok()?.to_le_bytes());
            }
            (Kind::Double, _) if self.in_default => {
                self.out.extend(spelled?.parse::<f64>().ok()?.to_le_bytes());
            }
            (Kind::Float, _) => self.out.extend(real::<f32>(spelled?)?.to_le_bytes()),
            (Kind::Double, _) => self.out.extend(real::<f64>(spelled?)?.to_le_bytes()),
            (Kind::String, Json::String(text)) => self.bytes(text.as_bytes()),
            (Kind::Bytes, Json::String(text)) => self.bytes(&latin1(text)?),
            (Kind::Fixed(size), Json::String(text)) => {
                self.out.extend(latin1(text).filter(|bytes| bytes.len() == *size)?);
            }
            (Kind::Enum(values), Json::String(text)) => self.long(values.symbols.get_index_of(text)? as i64),
            _ => return None,
        }
        Some(())
    }

    fn misfit(&self, id: TypeId, value: &Json) -> Fault {
        let found = match value {
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            Json::String(text) => format!("{:?}", clip(text)),
            Json::Number(text) => clip(text).into_owned(),
            scalar => scalar.to_string(),
        };
        let hint = match (self.types.kind(id), value) {
            (Kind::Fixed(size), _) => format!(" (a string of {size} characters up to U+00FF)"),
            (Kind::Bytes, _) => " (a string of characters up to U+00FF)".to_owned(),
            (Kind::Enum(_), Json::String(_)) => ", which is not one of its symbols".to_owned(),
            (Kind::Int | Kind::Long, Json::Number(text)) if number::is_integer(text) => {
                " (out of range)".to_owned()
            }
            (Kind::Float | Kind::Double, Json::Number(_)) => {
                ", which it would store as another number: round the value, or use a wider type".to_owned()
            }
            _ => String::new(),
        };
        let expected = self.types.describe(id);
        Fault::new(match self.types.kind(id) {
            Kind::Fixed(_) | Kind::Bytes => format!("expected {expected}{hint}, found {found}"),
            _ => format!("expected {expected}, found {found}{hint}"),
        })
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        if items.len() > 0 {
            self.long(items.len() as i64);
            items.try_for_each(|item| write(self, item))?;
        }
        self.long(0);
        Ok(())
    }

    fn record(&mut self, record: &Record, members: &Members, depth: usize) -> Result<(), Fault> {
        if !self.in_default && self.unknown == UnknownMembers::Refuse {
            for name in members.keys() {
                self.spend(name.len())?;
                if !record.fields.contains_key(name) {
                    return Err(Fault::new("the schema has no such field").in_field(name));
                }
            }
        }
        for (name, field) in &record.fields {
            self.spend(name.len())?;
            let written = match (members.get(name), &field.default) {
                (Some(value), _) => self.value(field.ty, value, depth),
                (None, Some(default)) => {
                    let was_in_default = std::mem::replace(&mut self.in_default, true);
                    let written = self.value(field.ty, default, depth);
                    self.in_default = was_in_default;
                    written
                }
                (None, None) => Err(Fault::new("it is missing, and has no default")),
            };
            written.map_err(|fault| fault.in_field(name))?;
        }
        Ok(())
    }

    /// Writes a value as one branch, or nothing if it does not fit.
    fn branch(&mut self, index: usize, branch: TypeId, value: &Json, depth: usize) -> Result<(), Fault> {
        let start = self.out.len();
        self.long(index as i64);
        self.value(branch, value, depth).inspect_err(|_| {
            self.out.truncate(start);
            self.budget.spend(MISFIT_BYTES);
        })
    }

    fn union(&mut self, id: TypeId, branches: &[TypeId], value: &Json, depth: usize) -> Result<(), Fault> {
        let types = self.types;
        let wrapper = value.as_object().filter(|members| members.len() == 1 && !self.in_default);
        if let Some((label, inner)) = wrapper.and_then(Members::first) {
            self.spend(branches.len().saturating_mul(8 + label.len() / 4))?;
            if let Some(index) = branches.iter().position(|&branch| types[branch].label() == label) {
                // If that fails, the value may be a record or a map whose only key happens to name a branch. Refuse
                // unknown fields in that attempt, or a record would drop the key and hide the error.
                return self.branch(index, branches[index], inner, depth).or_else(|fault| {
                    let unknown = std::mem::replace(&mut self.unknown, UnknownMembers::Refuse);
                    let written = self.unwrapped(id, branches, value, depth);
                    self.unknown = unknown;
                    written.map_err(|_| fault)
                });
            }
        }
        self.unwrapped(id, branches, value, depth)
    }

    fn unwrapped(
        &mut self,
        id: TypeId,
        branches: &[TypeId],
        value: &Json,
        depth: usize,
    ) -> Result<(), Fault> {
        let types = self.types;
        let mut fitting = None;
        let mut faults = Vec::new();
        // Prefer Avro's standard encoding: in a union with a string, a date string must be wrapped in its branch name.
        let is_standard = branches.iter().any(|&branch| has_json_type_of(types.kind(branch), value));
        // `1.0` is an integer only if no branch takes fractions.
        let is_real = value.as_i64().is_none()
            && matches!(value, Json::Number(_))
            && branches.iter().any(|&branch| matches!(types.kind(branch), Kind::Float | Kind::Double));
        for (index, &branch) in branches.iter().enumerate() {
            self.spend(0)?;
            if is_real && matches!(types.kind(branch), Kind::Int | Kind::Long) {
                continue;
            }
            let is_shown = !is_standard && has_other_form_of(&types[branch], value);
            if !is_shown && !has_json_type_of(types.kind(branch), value) {
                continue;
            }
            match (self.branch(index, branch, value, depth), fitting) {
                (Ok(()), _) if self.in_default => return Ok(()),
                (Ok(()), None) => fitting = Some(branch),
                (Ok(()), Some(first)) => {
                    let first = clip(types[first].label());
                    let second = clip(types[branch].label());
                    let problem =
                        format!("the value fits both {first} and {second}: write {{\"{first}\": ...}}");
                    return Err(Fault::new(problem));
                }
                (Err(fault), _) => faults.push(fault),
            }
        }
        self.spend(0)?;
        match (fitting, faults.pop()) {
            (Some(_), _) => Ok(()),
            (None, Some(only)) if faults.is_empty() => Err(only),
            (None, _) => Err(self.misfit(id, value)),
        }
    }
}

/// Returns whether `value` looks like a value of `ty` that has another JSON type than usual: the shown form of a
/// logical type, or a float for which JSON has no number.
pub(super) fn has_other_form_of(ty: &Type, value: &Json) -> bool {
    Logical::shown_like(ty, value).is_some()
        || (matches!(ty.kind, Kind::Float | Kind::Double) && value.as_str().is_some_and(is_special))
}

/// Returns whether `value` has the JSON type that values of `kind` have in Avro's JSON encoding.
pub(super) fn has_json_type_of(kind: &Kind, value: &Json) -> bool {
    matches!(
        (kind, value),
        (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Int | Kind::Long | Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::String | Kind::Bytes | Kind::Fixed(_) | Kind::Enum(_), Json::String(_))
            | (Kind::Array(_), Json::Array(_))
            | (Kind::Map(_) | Kind::Record(_), Json::Object(_))
    )
}
