//! Authorizes and answers the queries about records that wait, which travel in a tagged field of DescribeLogDirs.

use bytes::Bytes;
use chronik_queue_api::{Query, Refusal, decode, encode};
use chronik_types::ErrorCode;

use crate::context::RequestContext;

/// Returns the encoded reply.
pub(super) async fn answer(context: &RequestContext, query: &[u8]) -> Bytes {
    match decode(query) {
        Ok(Query::Schedule(_)) => encode(&Err::<(), Refusal>(ErrorCode::NotLeaderOrFollower.into())),
        Ok(Query::Share(query)) => super::share_query::answer(context, query).await,
        Err(refusal) => encode(&Err::<(), _>(refusal)),
    }
}
