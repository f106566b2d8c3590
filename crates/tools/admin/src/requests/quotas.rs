//! DescribeClientQuotas (48) and AlterClientQuotas (49).

use chronik_types::Name;
use chronik_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use chronik_wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::{Client, Error};

const VERSION_MAX: i16 = 1;

/// A quota entity: pairs of type (`user`, `client-id`, `ip`) and name. The name `None` is the default entity of that
/// type.
pub type Entity = Vec<(String, Option<String>)>;

/// One quota value of an entity.
#[derive(Debug, Clone, PartialEq)]
pub struct Quota {
    pub entity: Entity,
    /// The quota key, such as `producer_byte_rate`.
    pub key: String,
    pub value: f64,
}

impl Client {
    /// Returns all quotas.
    ///
    /// # Errors
    /// No broker answers, or the cluster refuses the request.
    pub fn quotas(&mut self) -> Result<Vec<Quota>, Error> {
        self.retry(|client| {
            let response = client.call_any(VERSION_MAX, |_| DescribeClientQuotasRequest::default())?;
            Error::check("quotas", response.error_code, response.error_message.as_deref())?;
            let quotas = response.entries.unwrap_or_default().into_iter().flat_map(|entry| {
                let name = |name: &Name| name.to_string();
                let entity = entry.entity.iter();
                let entity: Entity = entity
                    .map(|part| (part.entity_type.to_string(), part.entity_name.as_ref().map(name)))
                    .collect();
                let quota = move |(key, value)| Quota { entity: entity.clone(), key, value };
                entry.values.into_iter().map(|value| (value.key.to_string(), value.value)).map(quota)
            });
            Ok(quotas.collect())
        })
    }

    /// Atomically sets an entity's quotas, and removes those whose value is `None`.
    ///
    /// # Errors
    /// No broker answers, or the cluster refuses the change as invalid or unauthorized.
    pub fn alter_quotas(&mut self, entity: &Entity, limits: &[(&str, Option<f64>)]) -> Result<(), Error> {
        let text = |text: &str| text.into();
        self.retry(|client| {
            let parts = entity.iter().map(|(kind, name)| EntityData {
                entity_type: text(kind),
                entity_name: name.as_deref().map(text),
            });
            let changes = limits.iter().map(|(key, value)| OpData {
                key: text(key),
                value: value.unwrap_or_default(),
                remove: value.is_none(),
            });
            let entry = EntryData { entity: parts.collect(), ops: changes.collect() };
            let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
            let response = client.call_any(VERSION_MAX, |_| request)?;
            let result = response.entries.into_iter().next().unwrap_or_default();
            Error::check("the quota", result.error_code, result.error_message.as_deref())
        })
    }
}
