//! The defaults of fields: whether they fit their types, and their normalized form.

use super::name::{clip, in_field};
use super::number;
use super::types::{Budget, Field, Kind, TypeId, Types};
use crate::json::{DEPTH_MAX, Members};
use crate::{InvalidSchema, Json};

/// The budget for checking all defaults of a schema. Checking a record's default can check its fields' defaults again.
pub(super) const STEPS_MAX: usize = 1_000_000;

/// Checks the defaults in a schema's own text. As in Java, any string passes for an enum or a fixed type.
pub(super) fn check(types: &Types) -> Result<(), InvalidSchema> {
    let mut budget = Budget::new(STEPS_MAX);
    for ty in types.own() {
        let Kind::Record(record) = &ty.kind else { continue };
        for (name, field) in &record.fields {
            check_field(types, field, &mut budget).map_err(|error| in_field(ty.label(), name, error))?;
        }
    }
    Ok(())
}

pub(super) fn check_field(types: &Types, field: &Field, budget: &mut Budget) -> Result<(), InvalidSchema> {
    let Some(default) = &field.default else { return Ok(()) };
    let problem = match check_value(types, field.ty, default, 0, budget) {
        Ok(()) => return Ok(()),
        Err(_) if budget.is_spent() => "takes too long to check".to_owned(),
        Err(Misfit::Type) => format!("is not a value of type {}", types.describe(field.ty)),
        Err(Misfit::OpenRecord(id)) => format!(
            "is read as the enclosing record {}, which is not complete there: choose another \
             default, or reorder the union",
            clip(types[id].label())
        ),
    };
    Err(InvalidSchema(format!("the default {} {problem}", clip(&default.to_string()))))
}

/// Why a default is refused.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Misfit {
    Type,
    /// An object was checked against a record whose definition is not complete yet. Java then tries no other branch of
    /// a union.
    OpenRecord(TypeId),
}

fn check_value(
    types: &Types,
    id: TypeId,
    value: &Json,
    depth: usize,
    budget: &mut Budget,
) -> Result<(), Misfit> {
    if !budget.spend(0) || depth > DEPTH_MAX {
        return Err(Misfit::Type);
    }
    let mut inner = |id: TypeId, value: &Json| check_value(types, id, value, depth + 1, budget);
    match (types.kind(id), value) {
        (Kind::Null, Json::Object(_)) if types[id].named.is_some() => Err(Misfit::OpenRecord(id)),
        (Kind::Null, Json::Null)
        | (Kind::Boolean, Json::Bool(_))
        | (Kind::Float | Kind::Double, Json::Number(_))
        | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_), Json::String(_)) => Ok(()),
        (Kind::Int, Json::Number(text)) if text.parse::<i32>().is_ok() => Ok(()),
        (Kind::Long, Json::Number(text)) if text.parse::<i64>().is_ok() => Ok(()),
        (Kind::Array(item), Json::Array(items)) => items.iter().try_for_each(|value| inner(*item, value)),
        (Kind::Map(item), Json::Object(members)) => {
            members.values().try_for_each(|value| inner(*item, value))
        }
        (Kind::Union(branches), _) => {
            let mut checked = branches.iter().map(|&branch| inner(branch, value));
            checked.find(|checked| *checked != Err(Misfit::Type)).unwrap_or(Err(Misfit::Type))
        }
        (Kind::Record(record), Json::Object(members)) => {
            record.fields.iter().try_for_each(|(name, field)| {
                let value = budget.spend(name.len()).then(|| members.get(name).or(field.default.as_ref()));
                check_value(types, field.ty, value.flatten().ok_or(Misfit::Type)?, depth + 1, budget)
            })
        }
        _ => Err(Misfit::Type),
    }
}

/// Returns a default in the spelling of its type, or `None` where Confluent's normalization drops it.
///
/// Only the first branch of a union counts, and an integer must fit a long.
pub(super) fn normalize(types: &Types, id: TypeId, value: &Json) -> Option<Json> {
    match (types.kind(id), value) {
        (Kind::Union(branches), _) => normalize(types, *branches.first()?, value),
        (_, Json::Null | Json::Bool(_)) | (Kind::String | Kind::Enum(_), Json::String(_)) => {
            Some(value.clone())
        }
        (_, Json::Number(text)) if number::is_integer(text) && value.as_i64().is_none() => None,
        (Kind::Int | Kind::Long, Json::Number(text)) => number::is_integer(text).then(|| value.clone()),
        (Kind::Float, Json::Number(_)) => Some(Json::Number(number::java_text(value.as_f64()? as f32))),
        (Kind::Double, Json::Number(_)) => Some(Json::Number(number::java_text(value.as_f64()?))),
        (Kind::Bytes | Kind::Fixed(_), Json::String(text)) => {
            Some(Json::String(text.chars().map(|c| if c > '\u{ff}' { '?' } else { c }).collect()))
        }
        (Kind::Array(item), Json::Array(items)) => {
            items.iter().map(|value| normalize(types, *item, value)).collect::<Option<_>>().map(Json::Array)
        }
        (kind, Json::Object(members)) => {
            let member = |(name, value): (&String, &Json)| {
                let value = match kind {
                    Kind::Map(item) => normalize(types, *item, value)?,
                    Kind::Record(record) => normalize(types, record.fields.get(name)?.ty, value)?,
                    _ => value.clone(),
                };
                Some((name.clone(), value))
            };
            members.iter().map(member).collect::<Option<Members>>().map(Json::from)
        }
        _ => None,
    }
}
