//! Checks that records exported with `consume -o json` decode to the same data in the cluster to which they are
//! written.
//!
//! A record refers to its schema by id, and the same id may mean a different schema in this cluster's registry. The
//! export includes each record's decoded form, so this module decodes the record again and compares the two results.

use anyhow::{Result, bail};
use chronik_admin::schemas::{Decoder, Registry};
use chronik_registry::framing::{Framed, Part};
use chronik_schema::{Json, Schema};

use super::Arguments;
use super::json::Parts;

const ADVICE: &str = "If this registry does not use those ids, copy the schemas first, with `chronik schema export` \
                      and `chronik schema import`. Otherwise register the schema here, and encode the records anew \
                      with --value-schema latest (--key-schema for keys). --skip-schema-check writes the bytes as \
                      they are";

pub struct Check<'a> {
    arguments: &'a Arguments,
    /// The registry, which is looked up when the first record needs it.
    registry: Option<Registry>,
    decoder: Decoder,
}

impl<'a> Check<'a> {
    pub fn new(arguments: &'a Arguments) -> Check<'a> {
        Check { arguments, registry: None, decoder: Decoder::default() }
    }

    /// Checks the record that was read from the line `exported`.
    ///
    /// # Errors
    /// This cluster's registry would decode the record differently, or not at all.
    pub fn run(&mut self, exported: &Json, record: &Parts) -> Result<()> {
        if self.arguments.skip_schema_check {
            return Ok(());
        }
        for part in [Part::Key, Part::Value] {
            let is_encoded_anew = part.of(&self.arguments.key_schema, &self.arguments.value_schema).is_some();
            if !is_encoded_anew && let Some(before) = exported.get(part.of("decodedKey", "decodedValue")) {
                self.compare(part, record, before)?;
            }
        }
        Ok(())
    }

    fn compare(&mut self, part: Part, record: &Parts, before: &Json) -> Result<()> {
        let headers = record.headers.iter().map(|(key, value)| (key.as_slice(), value.as_deref()));
        let Some(framed) = Framed::of(part, record.key.as_deref(), record.value.as_deref(), headers) else {
            return Ok(());
        };
        let Arguments { location, connect, topic, .. } = self.arguments;
        if self.registry.is_none() {
            self.registry = location.find(connect)?;
        }
        let schema = match &mut self.registry {
            Some(registry) => self.decoder.schema(registry, topic, part, framed.identifier)?,
            None => None,
        };
        let named = format!("the {} names the schema {}", part.name(), framed.identifier);
        let Some(schema) = schema else { bail!("{named}, which this cluster does not have. {ADVICE}") };
        // Round-trip the result through JSON text, like `before`, so that both are in the same form.
        let after = framed
            .read_with(schema, Schema::decode)
            .ok()
            .and_then(|data| Json::parse(&data.to_string()).ok());
        if after.is_none_or(|after| after.to_string() != before.to_string()) {
            bail!("{named}, and would be decoded as something else here. {ADVICE}");
        }
        Ok(())
    }
}
