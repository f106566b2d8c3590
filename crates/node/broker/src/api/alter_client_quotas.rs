//! AlterClientQuotas (49), versions 0-1: sets or removes client quotas (KIP-546).
//!
//! v1 is flexible. The controller accepts or rejects each entity separately. Brokers apply a quota as soon as it is in
//! their image.

use std::net::ToSocketAddrs;

use chronik_broker_core::controller::outcome;
use chronik_metadata::cluster::quota::IP;
use chronik_metadata::cluster::{AlterClientQuotas, CommandError, QuotaEntity, QuotaValues};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::messages::alter_client_quotas_request::{EntryData as Wanted, OpData};
use chronik_wire::messages::alter_client_quotas_response::{EntityData, EntryData};

use crate::context::RequestContext;

super::serve!(AlterClientQuotasRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let results = alter(&context, &request).await;
    let results = results.unwrap_or_else(|code| vec![Err(CommandError::code(code)); request.entries.len()]);
    let entries = request.entries.into_iter().zip(&results).map(|(mut entry, result)| {
        // Sort the entity's parts as Kafka does: client-id before user.
        entry.entity.sort_by(|one, other| one.entity_type.cmp(&other.entity_type));
        let (error_code, error_message) = outcome(result);
        let entity = entry
            .entity
            .into_iter()
            .map(|part| EntityData { entity_type: part.entity_type, entity_name: part.entity_name });
        EntryData { error_code, error_message, entity: entity.collect() }
    });
    Response { entries: entries.collect(), ..Default::default() }
}

async fn alter(
    context: &RequestContext,
    request: &Request,
) -> Result<Vec<Result<(), CommandError>>, ErrorCode> {
    context.authorize_cluster(Operation::AlterConfigs)?;
    let entries: Vec<_> = request.entries.iter().map(wanted).collect();
    // A DNS lookup may take seconds, so hosts are resolved here and not under the controller's lock.
    let check = move || entries.into_iter().map(|entry| (check_host(&entry.0), entry)).collect::<Vec<_>>();
    let checked = blocking::run_as(&*context.cluster().env, Urgency::Inline, check).await;
    let valid = checked.iter().filter(|(result, _)| result.is_ok()).map(|(_, entry)| entry.clone());
    let command = AlterClientQuotas { entries: valid.collect(), validate_only: request.validate_only };
    let mut decided = context.cluster().ask_and_load(command).await?.into_iter();
    let results = checked
        .into_iter()
        .map(|(result, _)| result.and_then(|()| decided.next().expect("each entry is decided")));
    Ok(results.collect())
}

fn check_host(entity: &QuotaEntity) -> Result<(), CommandError> {
    match &entity[..] {
        [(kind, Some(name))]
            if &**kind == IP && !name.is_empty() && (&**name, 0).to_socket_addrs().is_err() =>
        {
            Err(CommandError::new(
                ErrorCode::InvalidRequest,
                format!("{name} is neither an address nor a host name that resolves."),
            ))
        }
        _ => Ok(()),
    }
}

fn wanted(entry: &Wanted) -> (QuotaEntity, QuotaValues) {
    let entity = entry.entity.iter();
    let entity = entity.map(|part| (part.entity_type.clone(), part.entity_name.clone()));
    let value = |op: &OpData| (op.key.clone(), (!op.remove).then_some(op.value));
    (entity.collect(), entry.ops.iter().map(value).collect())
}
