//! Decodes the keys and values of records with the schemas that they refer to.
//!
//! Arbitrary bytes can look like a schema identifier. They count as decoded only if the registry has that schema
//! and the payload matches it to the last byte.

use anyhow::Result;
use chronik_records::batch::Record;
use chronik_registry::framing::{Identifier, Part};
use chronik_schema::{Json, Notation, Schema};
use chronik_types::SortedMap;

use super::{Registry, framed};

/// The most unknown identifiers that are remembered. Plain binary data can yield a new one in every record.
const MISSES_MAX: usize = 10_000;

pub struct Decoded {
    pub identifier: Identifier,
    pub data: Json,
    /// Why the data may be shown as the wrong Protobuf message.
    pub doubt: Option<String>,
}

/// Decodes records, and caches the schemas that they refer to.
#[derive(Default)]
pub struct Decoder {
    /// The schemas by topic and identifier, since ids are unique only within a registry context. `None` marks an
    /// unknown identifier.
    schemas: SortedMap<String, SortedMap<Identifier, Option<Schema>>>,
    misses: usize,
}

impl Decoder {
    /// Returns the schema with this identifier, if the registry has it.
    ///
    /// # Errors
    /// The registry fails, or the schema cannot be parsed. Later calls return `None` for that identifier.
    pub fn schema(
        &mut self,
        registry: &mut Registry,
        topic: &str,
        part: Part,
        identifier: Identifier,
    ) -> Result<Option<&Schema>> {
        self.cached(topic, identifier, || {
            let stored = registry.of_record(topic, part, identifier)?;
            stored.map(|stored| registry.parse(&stored.subject, &stored.content)).transpose()
        })
    }

    fn cached(
        &mut self,
        topic: &str,
        identifier: Identifier,
        look_up: impl FnOnce() -> Result<Option<Schema>>,
    ) -> Result<Option<&Schema>> {
        if self.misses > MISSES_MAX {
            self.schemas.values_mut().for_each(|known| known.retain(|_, schema| schema.is_some()));
            self.misses = 0;
        }
        let known = self.schemas.entry(topic.to_owned()).or_default();
        if !known.contains_key(&identifier) {
            known.insert(identifier, None);
            self.misses += 1;
            if let Some(schema) = look_up()? {
                self.misses -= 1;
                known.insert(identifier, Some(schema));
            }
        }
        Ok(known.get(&identifier).and_then(Option::as_ref))
    }

    /// Decodes the key or the value of a record. `None` if it has no schema, or does not match it.
    ///
    /// # Errors
    /// The schema cannot be fetched or parsed. Later records with that schema give `None`.
    pub fn decode(
        &mut self,
        registry: &mut Registry,
        topic: &str,
        part: Part,
        record: &Record<'_>,
        notation: Notation,
    ) -> Result<Option<Decoded>> {
        let Some(framed) = framed(record, part) else { return Ok(None) };
        let schema = self.schema(registry, topic, part, framed.identifier)?;
        let reading = schema.and_then(|schema| framed.decode(schema, notation).ok());
        Ok(reading.map(|reading| Decoded {
            identifier: framed.identifier,
            doubt: reading.doubt(),
            data: reading.data,
        }))
    }
}

#[cfg(test)]
mod tests {
    use chronik_registry::model::SchemaId;
    use chronik_schema::{Checks, Format};

    use super::*;

    #[test]
    fn a_schema_is_found_after_any_number_of_unknown_ids() {
        let mut decoder = Decoder::default();
        let id = |id| Identifier::Id(SchemaId(id));
        for unknown in 1..25_000 {
            assert!(decoder.cached("t", id(unknown), || Ok(None)).unwrap().is_none());
        }
        assert!(decoder.schemas["t"].len() <= MISSES_MAX + 1);
        let schema = Schema::parse(Format::Avro, "\"long\"", &[], Checks::Stored).unwrap();
        assert!(decoder.cached("t", id(0), || Ok(Some(schema))).unwrap().is_some());
        assert!(decoder.cached("t", id(0), || Ok(None)).unwrap().is_some());
    }
}
