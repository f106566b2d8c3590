//! Avro, Protobuf and JSON Schema: parse, print, compare, decode and encode.
//!
//! The registry, the validation of produced records, the console and the commands share this crate. It does
//! no I/O: the schemas that a schema refers to are passed in, and nothing is fetched from a file or a URL.
//! Texts and verdicts are those of Confluent Schema Registry, because the stored text is a schema's identity.
//!
//! Schemas and payloads come from clients. No input causes a panic, and the time, stack and memory that it
//! takes are bounded.

mod avro;
pub mod columns;
mod findings;
pub mod json;
mod json_schema;
mod number;
mod protobuf;
mod schema;
#[cfg(test)]
mod tests;
mod time;
mod unit;
mod verdict;

pub use avro::{decimal, respell_as_java};
pub use json::Json;
pub use json_schema::Allowance;
pub use protobuf::wire as protobuf_wire;
pub use schema::{
    Checks, Dependency, Entity, EntityKind, Format, InvalidPayload, InvalidSchema, Notation, Payloads, Plan,
    Policy, Rendering, Schema, Tagged, UnknownMembers,
};
pub use verdict::{Hazard, Incompatibility};
