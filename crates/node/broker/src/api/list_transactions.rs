//! ListTransactions (66), versions 0-2 (KIP-664): the transactional ids that this broker coordinates.
//!
//! v1 adds a duration filter (KIP-994), v2 an id pattern (KIP-1152). The pattern is matched outside the shards' locks,
//! and only against ids that the client may describe.

use chronik_config::re2::Pattern;
use chronik_coordinator::transaction::{List, Listed, Status};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name, ProducerId, SortedSet};
use chronik_wire::messages::list_transactions_response::TransactionState;
use futures_util::future::join_all;

use crate::context::RequestContext;

/// Kafka transaction states that are valid in a filter but never persisted.
const UNWRITTEN: [&str; 2] = ["Dead", "PrepareEpochFence"];

super::serve!(ListTransactionsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let status = |name: &str| Status::ALL.into_iter().find(|status| status.name() == name);
    let statuses: SortedSet<Status> = request.state_filters.iter().filter_map(|name| status(name)).collect();
    let is_unknown = |name: &&Name| status(name).is_none() && !UNWRITTEN.contains(&&***name);
    let unknown = request.state_filters.iter().filter(is_unknown).cloned().collect();
    let answer = Response { unknown_state_filters: unknown, ..Default::default() };
    let pattern = request.transactional_id_pattern.as_ref().filter(|pattern| !pattern.is_empty());
    let Ok(mut pattern) = pattern.map(|pattern| Pattern::new(pattern)).transpose() else {
        return Response { error_code: ErrorCode::InvalidRegularExpression, ..answer };
    };
    let asked = List {
        statuses: (!request.state_filters.is_empty()).then_some(statuses),
        older_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
    };
    let mut states = Vec::new();
    for listed in
        join_all(context.coordinators().list_transactions(&context.client.writes, &context.party(), &asked))
            .await
    {
        match listed {
            Ok(listed) => states.extend(listed),
            // The shard has moved to another broker, which will list its transactions.
            Err(ErrorCode::NotCoordinator) => {}
            Err(code) => return Response { error_code: code, ..answer },
        }
    }
    let producers: SortedSet<ProducerId> = request.producer_id_filters.iter().copied().collect();
    states.retain(|listed: &Listed| {
        (producers.is_empty() || producers.contains(&listed.producer))
            && context.may(Operation::Describe, ResourceType::TransactionalId, &listed.id)
    });
    let mut matching = Vec::new();
    for listed in states {
        match pattern.as_mut().map_or(Ok(true), |pattern| pattern.is_match(&listed.id)) {
            Ok(true) => matching.push(listed),
            Ok(false) => {}
            Err(_) => {
                return Response { error_code: ErrorCode::InvalidRegularExpression, ..answer };
            }
        }
    }
    let states = matching.iter().map(|listed| TransactionState {
        transactional_id: listed.id.clone(),
        producer_id: listed.producer,
        transaction_state: listed.status.name().into(),
    });
    Response { transaction_states: states.collect(), ..answer }
}
