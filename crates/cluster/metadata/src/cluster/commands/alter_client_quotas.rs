//! AlterClientQuotas (49): sets and removes client quotas (`ClientQuotaControlManager`, KIP-546).
//!
//! Each entity's changes succeed or fail together, independently of other entities. An unchanged value writes no
//! record.

use chronik_types::ErrorCode;

use super::{Change, CommandError, Context, Decision};
use crate::cluster::QuotaEntity;
use crate::cluster::quota::{CLIENT_ID, IP, QuotaKey, USER};
use crate::records::{ClientQuotaRecord, Name, QuotaEntityRecord};

/// Quota keys with their new values; `None` removes the quota.
pub type QuotaValues = Vec<(Name, Option<f64>)>;

/// Set and remove quotas.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterClientQuotas {
    /// The entities, and their changes.
    pub entries: Vec<(QuotaEntity, QuotaValues)>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: AlterClientQuotas,
) -> Decision<Change, Vec<Result<(), CommandError>>> {
    let mut changes = Vec::new();
    let mut alter = |(mut entity, values): (QuotaEntity, QuotaValues)| {
        check_entity(&entity)?;
        entity.sort_unstable();
        let known = context.state.quotas_of(&entity);
        let mut own = Vec::new();
        for (key, value) in values {
            let old = known.and_then(|known| known.get(&key).copied());
            if let Some(value) = value {
                check_value(&entity, &key, value)?;
            }
            if old != value {
                own.push(Change::new(record(&entity, key, value)));
            }
        }
        changes.append(&mut own);
        Ok(())
    };
    let reply = command.entries.into_iter().map(&mut alter).collect();
    if command.validate_only {
        changes.clear();
    }
    Decision { changes, reply }
}

fn record(entity: &QuotaEntity, key: Name, value: Option<f64>) -> ClientQuotaRecord {
    let parts = entity.iter().map(|(entity_type, entity_name)| QuotaEntityRecord {
        entity_type: entity_type.clone(),
        entity_name: entity_name.clone(),
        ..Default::default()
    });
    ClientQuotaRecord {
        entity: parts.collect(),
        key,
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, CommandError> {
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

fn check_entity(entity: &QuotaEntity) -> Result<(), CommandError> {
    if entity.is_empty() {
        return invalid("A quota needs an entity: a user, a client-id or an ip.");
    }
    for (at, (kind, name)) in entity.iter().enumerate() {
        if ![USER, CLIENT_ID, IP].contains(&&**kind) {
            return invalid(format!("`{kind}` cannot have quotas. Use user, client-id or ip."));
        }
        if entity[..at].iter().any(|(other, _)| other == kind) {
            return invalid(format!("The entity has two parts of type {kind}."));
        }
        if name.as_ref().is_some_and(|name| name.is_empty()) {
            return invalid(format!("The name of the {kind} is empty. For the default, send null."));
        }
    }
    if entity.len() > 1 && entity.iter().any(|(kind, _)| &**kind == IP) {
        return invalid("A quota is either for an ip, or for users and client ids.");
    }
    Ok(())
}

fn check_value(entity: &QuotaEntity, key: &str, value: f64) -> Result<(), CommandError> {
    let is_ip_quota = entity.iter().any(|(kind, _)| &**kind == IP);
    let known = QuotaKey::from_name(key).filter(|key| key.is_ip_quota() == is_ip_quota);
    let Some(key) = known else { return invalid(format!("This kind of entity has no quota {key}.")) };
    if value.is_nan() || value <= 0.0 {
        return invalid(format!("{} needs a positive value. To lift the limit, remove the key.", key.name()));
    }
    let max = if key == QuotaKey::Connection { i64::from(i32::MAX) } else { i64::MAX };
    if !key.may_be_fraction() && value > max as f64 {
        return invalid(format!("{} can be at most {max}.", key.name()));
    }
    if !key.may_be_fraction() && value.fract() > 1e-6 {
        return invalid(format!("{} takes whole numbers only.", key.name()));
    }
    Ok(())
}
