//! WriteTxnMarkers (27), versions 1-2: a transaction coordinator or an administrator writes commit or abort markers to
//! partitions.
//!
//! v1 is flexible, v2 adds the transaction version (KIP-890): in the newer protocol a marker's epoch is above that of
//! the transaction it ends. The response waits until each partition's marker is committed.

use chronik_broker_core::coordinators::markers;
use chronik_coordinator::{Producer, TransactionResult};
use chronik_records::batch::EndTxnMarker;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, TopicPartition};
use chronik_wire::messages::write_txn_markers_request::WritableTxnMarker;
use chronik_wire::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use futures_util::future::join_all;

use crate::context::RequestContext;

super::serve!(WriteTxnMarkersRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    // Brokers have ClusterAction, administrators have Alter.
    let is_permitted = context.may_act_as_broker();
    if let Err(code) = if is_permitted { Ok(()) } else { context.authorize_cluster(Operation::Alter) } {
        let refused = request.markers.into_iter().map(|marker| answer(marker, std::iter::repeat(code)));
        return Response { markers: refused.collect() };
    }
    let written = request.markers.into_iter().map(|marker| write(&context, marker));
    Response { markers: join_all(written).await }
}

/// Builds a marker's result from `codes`, which has one error code per partition, in request order.
fn answer(marker: WritableTxnMarker, mut codes: impl Iterator<Item = ErrorCode>) -> WritableTxnMarkerResult {
    let topics = marker.topics.into_iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().zip(&mut codes).map(|(&index, code)| {
            WritableTxnMarkerPartitionResult { partition_index: index, error_code: code }
        });
        WritableTxnMarkerTopicResult { partitions: partitions.collect(), name: topic.name }
    });
    WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.collect() }
}

async fn write(context: &RequestContext, marker: WritableTxnMarker) -> WritableTxnMarkerResult {
    let producer = Producer { id: marker.producer_id, epoch: marker.producer_epoch };
    let end = EndTxnMarker { commit: marker.transaction_result, coordinator_epoch: marker.coordinator_epoch };
    let ending = TransactionResult { producer, marker: end, raises_epoch: marker.transaction_version >= 2 };
    let mut partitions = Vec::new();
    for of in &marker.topics {
        let topic = of.name.clone();
        let at = |&partition| TopicPartition { topic: topic.clone(), partition };
        partitions.extend(of.partition_indexes.iter().map(at));
    }
    let codes = markers::write(context.coordinators(), &partitions, ending).await;
    answer(marker, codes.into_iter())
}
