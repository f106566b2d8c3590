//! PLACEHOLDER json_schema
#![allow(unused_variables, clippy::all, clippy::pedantic)]
use crate::*;
#[derive(Debug)]
pub(crate) struct Schema;
impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        checks: Checks,
    ) -> Result<Schema, InvalidSchema> {
        Err(InvalidSchema("not built yet".into()))
    }
    pub(crate) fn text(&self) -> String {
        unreachable!()
    }
    pub(crate) fn normalized(&self) -> Result<String, InvalidSchema> {
        unreachable!()
    }
    pub(crate) fn render(&self, rendering: Rendering) -> Result<Option<String>, InvalidSchema> {
        unreachable!()
    }
    pub(crate) fn is_equivalent(&self, other: &Schema) -> bool {
        unreachable!()
    }
    pub(crate) fn incompatibilities(&self, writer: &Schema, policy: Policy) -> Vec<Incompatibility> {
        unreachable!()
    }
    pub(crate) fn hazards(&self, previous: &Schema) -> Vec<Hazard> {
        unreachable!()
    }
    pub(crate) fn has_field(&self, name: &str) -> bool {
        unreachable!()
    }
    pub(crate) fn tags(&self) -> Vec<Tagged> {
        unreachable!()
    }
    pub(crate) fn with_tags(&self, add: &[Tagged], remove: &[Tagged]) -> Result<String, InvalidSchema> {
        unreachable!()
    }

    pub(crate) fn validate(&self, message: &[u32], payload: &[u8]) -> Result<(), InvalidPayload> {
        unreachable!()
    }
    pub(crate) fn decode(&self, message: &[u32], payload: &[u8]) -> Result<Json, InvalidPayload> {
        unreachable!()
    }
    pub(crate) fn encode(
        &self,
        message: &[u32],
        value: &Json,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        unreachable!()
    }
}
