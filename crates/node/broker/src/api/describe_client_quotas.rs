//! DescribeClientQuotas (48), versions 0-1: lists the quotas that match a filter (KIP-546).
//!
//! v1 is flexible. Each filter component matches one entity type: by exact name, the default entity, or either. With
//! `strict`, entities that have further types do not match.

use chronik_metadata::cluster::quota::{CLIENT_ID, IP, USER};
use chronik_metadata::cluster::{CommandError, QuotaEntity};
use chronik_types::ErrorCode;
use chronik_wire::messages::describe_client_quotas_request::ComponentData;
use chronik_wire::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};

use crate::context::RequestContext;
use crate::reply::Refused;

/// The match types of a filter component (`DescribeClientQuotasRequest.MATCH_TYPE_*`).
const NAMED: i8 = 0;
const DEFAULT: i8 = 1;
const EITHER: i8 = 2;

super::serve!(DescribeClientQuotasRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Response {
    if let Err(refused) = check(&request.components) {
        let Refused { error_code, error_message } = refused.into();
        return Response { error_code, error_message, entries: None, ..Default::default() };
    }
    let image = context.image();
    let is_meant = |entity: &QuotaEntity| {
        let others = entity.len() > request.components.len();
        request.components.iter().all(|component| matches(component, entity)) && !(request.strict && others)
    };
    let meant = image.state.quotas().filter(|(entity, _)| is_meant(entity));
    let entries = meant.map(|(entity, quotas)| {
        let entity = entity
            .iter()
            .map(|(kind, name)| EntityData { entity_type: kind.clone(), entity_name: name.clone() });
        let values = quotas.iter().map(|(key, value)| ValueData { key: key.clone(), value: *value });
        EntryData { entity: entity.collect(), values: values.collect() }
    });
    Response { entries: Some(entries.collect()), ..Default::default() }
}

fn matches(component: &ComponentData, entity: &QuotaEntity) -> bool {
    let Some((_, name)) = entity.iter().find(|(kind, _)| **kind == *component.entity_type) else {
        return false;
    };
    match component.match_type {
        NAMED => name.as_deref() == component._match.as_deref(),
        DEFAULT => name.is_none(),
        _ => true,
    }
}

fn check(components: &[ComponentData]) -> Result<(), CommandError> {
    let invalid = |message: String| Err(CommandError::new(ErrorCode::InvalidRequest, message));
    for (at, component) in components.iter().enumerate() {
        let kind = &component.entity_type;
        if kind.is_empty() {
            return invalid("A part of the filter has no entity type.".to_owned());
        }
        if ![USER, CLIENT_ID, IP].contains(&&**kind) {
            let message = format!("`{}` cannot have quotas. Use user, client-id or ip.", &**kind);
            return Err(CommandError::new(ErrorCode::UnsupportedVersion, message));
        }
        if components[..at].iter().any(|other| other.entity_type == *kind) {
            return invalid(format!("The filter has two parts of type {}.", &**kind));
        }
        let is_valid = match component.match_type {
            NAMED => component._match.is_some(),
            DEFAULT | EITHER => component._match.is_none(),
            _ => false,
        };
        if !is_valid {
            let message = format!(
                "The part for {} has the match type {}, which is unknown or does not fit its name.",
                &**kind, component.match_type
            );
            return invalid(message);
        }
    }
    let has = |wanted: &str| components.iter().any(|component| &*component.entity_type == wanted);
    if has(IP) && (has(USER) || has(CLIENT_ID)) {
        return invalid("Filter either by ip, or by user and client-id.".to_owned());
    }
    Ok(())
}
