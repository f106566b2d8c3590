//! Producer ids for InitProducerId: taken one by one from a block that the controller gave this broker (KIP-730).

use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_metadata::cluster::ProducerIdBlock;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, ProducerId};
use chronik_wire::messages::AllocateProducerIdsRequest;

use super::Coordinators;

/// The timeout for an AllocateProducerIds request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The unused ids of the current block.
#[derive(Default)]
pub(crate) struct ProducerIds {
    left: Mutex<Option<ProducerIdBlock>>,
}

impl ProducerIds {
    /// Takes the next id of the current block. Discards the block if it starts below `lowest`, which happens when the
    /// minimum producer id was raised after the block was allocated.
    fn take(&self, lowest: ProducerId) -> Option<ProducerId> {
        let mut left = self.left.lock();
        left.take_if(|block| block.first < lowest);
        let block = left.as_mut().filter(|block| block.count > 0)?;
        let id = block.first;
        block.first = ProducerId(id.0 + 1);
        block.count -= 1;
        Some(id)
    }
}

impl Coordinators {
    /// Returns an unused producer id, fetching a new block if needed. If two requests fetch at the same time, one block
    /// is discarded, which only skips ids.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while no controller gives a block, so that the client retries.
    pub async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        loop {
            let lowest = self.cluster.config.load().transactions.producer_id_min;
            if let Some(id) = self.producer_ids.take(lowest) {
                return Ok(id);
            }
            let request = AllocateProducerIdsRequest {
                broker_id: self.cluster.node_id(),
                broker_epoch: self.cluster.broker_epoch(),
            };
            let answer = self.cluster.ask_controller(Purpose::Forwarding, TIMEOUT, request).await;
            let answer = answer.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
            // Do not pass the error on. It concerns this broker's request, but a producer would take it as fatal and
            // give up.
            if answer.error_code != ErrorCode::None {
                tracing::debug!(code = %answer.error_code, "the controller gave no producer ids");
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            let first = answer.producer_id_start;
            // A Kafka controller does not know the minimum producer id, so asking it again would not help.
            if first < lowest {
                return Ok(first);
            }
            let mut left = self.producer_ids.left.lock();
            if left.is_none_or(|left| left.count == 0) {
                *left = Some(ProducerIdBlock { first, count: answer.producer_id_len });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_used_up_and_no_id_twice() {
        let ids = ProducerIds::default();
        let take = |lowest| ids.take(ProducerId(lowest)).map(|id| id.0);
        assert_eq!(take(0), None);
        *ids.left.lock() = Some(ProducerIdBlock { first: ProducerId(7), count: 2 });
        assert_eq!([take(0), take(0), take(0)], [Some(7), Some(8), None]);
        *ids.left.lock() = Some(ProducerIdBlock { first: ProducerId(7), count: 2 });
        assert_eq!([take(100), take(0)], [None, None]);
    }
}
