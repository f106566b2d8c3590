//! Avro, as Apache Avro's Java library 1.12 parses, prints and compares it.
//!
//! A schema is a table of types that refer to each other by index, so recursive types need no cycles of
//! pointers. Named types can be used many times, which makes a small schema describe an exponentially large
//! tree: every walk either visits a type once, or has a budget.

mod binary;
pub(crate) mod columns;
mod compatibility;
mod decode;
mod defaults;
mod encode;
mod example;
mod explain;
mod hazards;
mod logical;
mod name;
mod number;
mod packed;
mod parse;
mod print;
mod tags;
#[cfg(test)]
mod tests;
mod types;
mod validate;

use self::print::Style;
use self::types::{Kind, TypeId, Types};
use crate::{
    Checks, Dependency, Hazard, Incompatibility, InvalidPayload, InvalidSchema, Json, Notation, Policy,
    Rendering, Tagged, UnknownMembers,
};

pub use self::logical::decimal;
pub use self::number::respell_as_java;

#[derive(Debug)]
pub(crate) struct Schema {
    types: Types,
    root: TypeId,
    /// The stored text. It is printed while parsing, because a schema that is too deep to print must be refused.
    text: String,
    layout: validate::Layout,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        checks: Checks,
    ) -> Result<Schema, InvalidSchema> {
        let mut parser = parse::Parser::new();
        for dependency in dependencies {
            parser.parse(dependency.text, Checks::Stored).map_err(|problem| {
                InvalidSchema(format!("referenced schema {}: {problem}", name::clip(dependency.name)))
            })?;
        }
        Schema::parse_after(parser, text, checks)
    }

    /// Parses a text that may use the types which `parser` already has.
    fn parse_after(mut parser: parse::Parser, text: &str, checks: Checks) -> Result<Schema, InvalidSchema> {
        let root = parser.parse(text, checks)?;
        let types = parser.finish();
        if checks == Checks::New {
            defaults::check(&types)?;
        }
        let text = print::print(&types, root, Style::Stored)?;
        Ok(Schema { layout: validate::Layout::of(&types), types, root, text })
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn normalized(&self) -> Result<String, InvalidSchema> {
        // Like Confluent, parse the normalized text again. This moves types without a namespace into the enclosing one.
        let sorted = print::print(&self.types, self.root, Style::Normalized)?;
        let parser = parse::Parser::with_dependencies_of(&self.types);
        Ok(Schema::parse_after(parser, &sorted, Checks::Stored)?.text)
    }

    pub(crate) fn render(&self, rendering: Rendering) -> Result<Option<String>, InvalidSchema> {
        match rendering {
            Rendering::Resolved => print::print(&self.types, self.root, Style::Resolved).map(Some),
            Rendering::Serialized | Rendering::IgnoreExtensions => Ok(None),
        }
    }

    /// Returns whether two schemas are equal, even if a type is written out in one and comes from a dependency in the
    /// other. With equal texts the dependencies are not compared, since the registry compares the references.
    pub(crate) fn is_equivalent(&self, other: &Schema) -> bool {
        let key = |schema: &Schema| print::print(&schema.types, schema.root, Style::Comparable);
        self.text == other.text || matches!((key(self), key(other)), (Ok(a), Ok(b)) if a == b)
    }

    pub(crate) fn incompatibilities(&self, writer: &Schema, _: Policy) -> Vec<Incompatibility> {
        explain::incompatibilities(self, writer)
    }

    pub(crate) fn unit_changes(&self, previous: &Schema) -> Vec<Hazard> {
        hazards::unit_changes(self, previous)
    }

    pub(crate) fn hazards(&self, previous: &Schema) -> Vec<Hazard> {
        hazards::find(self, previous)
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        matches!(self.types.kind(self.root), Kind::Record(record) if record.fields.contains_key(name))
    }

    pub(crate) fn tags(&self) -> Vec<Tagged> {
        tags::list(&self.types)
    }

    pub(crate) fn with_tags(&self, add: &[Tagged], remove: &[Tagged]) -> Result<String, InvalidSchema> {
        print::print(&tags::edit(&self.types, add, remove)?, self.root, Style::Stored)
    }

    /// Returns whether a payload is the value itself: for the schema `bytes`, serializers write no length.
    fn is_bare_bytes(&self) -> bool {
        matches!(self.types.kind(self.root), Kind::Bytes)
    }

    /// Returns whether payloads and their JSON values correspond one to one. That rules out arrays and maps, which can
    /// be split into blocks in many ways, and floats and logical types, which have several spellings. The only unions
    /// allowed are those of null and at most one other type that is not a record.
    pub(crate) fn has_one_encoding(&self) -> bool {
        let is_null = |id: &TypeId| matches!(self.types.kind(*id), Kind::Null);
        let is_record = |id: &TypeId| matches!(self.types.kind(*id), Kind::Record(_));
        self.types.all.iter().all(|ty| match &ty.kind {
            Kind::Float | Kind::Double | Kind::Array(_) | Kind::Map(_) => false,
            Kind::Union(branches) => {
                branches.len() <= 2 && branches.iter().any(is_null) && !branches.iter().any(is_record)
            }
            _ => logical::Logical::of(ty).is_none(),
        })
    }

    pub(crate) fn validate(&self, _: &[u32], payload: &[u8]) -> Result<(), InvalidPayload> {
        if self.is_bare_bytes() { Ok(()) } else { validate::validate(self, payload) }
    }

    pub(crate) fn decode(&self, _: &[u32], payload: &[u8]) -> Result<Json, InvalidPayload> {
        self.decode_as(payload, Notation::Standard)
    }

    pub(crate) fn decode_as(&self, payload: &[u8], notation: Notation) -> Result<Json, InvalidPayload> {
        decode::decode(self, payload, notation)
    }

    pub(crate) fn decode_next(&self, bytes: &mut &[u8]) -> Result<Json, InvalidPayload> {
        let mut input = binary::Input(bytes);
        let (value, _) = decode::next(&self.types, self.root, &mut input, Notation::Standard)?;
        *bytes = input.0;
        Ok(value)
    }

    pub(crate) fn encode(
        &self,
        value: &Json,
        expected: Notation,
        unknown: UnknownMembers,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        encode::encode(self, value, expected, unknown, out)
    }
}
