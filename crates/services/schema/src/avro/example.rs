//! Makes small values of a type, in Avro's JSON encoding, for the messages about incompatible schemas.
//!
//! Every function returns `None` if the value would be too large to read in a message, or if the type has no values,
//! like an enum without symbols.

use super::types::{Budget, Kind, TypeId, Types};
use crate::Json;
use crate::json::Members;

/// The approximate limit on the number of values in an example. It also bounds the example's depth.
const STEPS_MAX: usize = 150;

pub(super) struct Examples<'a> {
    types: &'a Types,
    budget: Budget,
}

impl<'a> Examples<'a> {
    pub(super) fn of(types: &'a Types) -> Examples<'a> {
        Examples { types, budget: Budget::new(STEPS_MAX) }
    }

    pub(super) fn value(&mut self, id: TypeId) -> Option<Json> {
        let types = self.types;
        self.spend(0)?;
        match types.kind(id) {
            Kind::Null => Some(Json::Null),
            Kind::Boolean => Some(Json::Bool(true)),
            Kind::Int => Some(Json::from(1)),
            Kind::Long => Some(Json::from(5_000_000_000_i64)),
            Kind::Float | Kind::Double => Some(Json::Number("1.5".to_owned())),
            Kind::Bytes | Kind::String => Some(Json::from("text")),
            Kind::Array(_) => Some(Json::Array(Vec::new())),
            Kind::Map(_) => Some(Json::from(Members::new())),
            Kind::Fixed(size) => self.spend(*size).map(|()| Json::String("x".repeat(*size))),
            Kind::Enum(values) => self.string(values.symbols.first()?),
            Kind::Record(_) => self.record(id, None),
            Kind::Union(branches) => {
                // Prefer a branch that is not a record, since a record may be recursive.
                let is_plain = |branch: &&TypeId| !matches!(types.kind(**branch), Kind::Record(_));
                let &branch = branches.iter().take(STEPS_MAX).find(is_plain).or(branches.first())?;
                let value = self.value(branch)?;
                self.branch(branch, value)
            }
        }
    }

    /// Returns an example of a record. If `given` is set, the field that it names gets that value.
    pub(super) fn record(&mut self, id: TypeId, mut given: Option<(&str, Json)>) -> Option<Json> {
        let Kind::Record(record) = self.types.kind(id) else { return None };
        let mut members = Members::new();
        for (name, field) in &record.fields {
            self.spend(name.len())?;
            let value = match given.take_if(|(given, _)| given == name) {
                Some((_, value)) => value,
                None => self.value(field.ty)?,
            };
            members.insert(name.clone(), value);
        }
        Some(Json::from(members))
    }

    /// Returns a union's value from the value of its branch.
    pub(super) fn branch(&mut self, branch: TypeId, value: Json) -> Option<Json> {
        let label = self.types[branch].label();
        self.spend(label.len())?;
        Some(if value.is_null() { value } else { Json::object([(label, value)]) })
    }

    pub(super) fn string(&mut self, text: &str) -> Option<Json> {
        self.spend(text.len()).map(|()| Json::from(text))
    }

    /// Counts an array or a map that the caller has put around a value.
    pub(super) fn nest(&mut self, value: Json) -> Option<Json> {
        self.spend(0).map(|()| value)
    }

    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.budget.spend(bytes).then_some(())
    }
}
