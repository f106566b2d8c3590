//! One node's clock is wrong by days, and is then corrected. As long as another node has the right time, this must have
//! no effect: no record or committed offset expires, and no transaction times out.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_types::{ErrorCode, NodeId};

use crate::ledger::Failure;
use crate::operator::Operator;

const DAY_MS: i64 = 86_400_000;
/// Long enough for the nodes to compare their clocks, and for their periodic expiry checks to run.
const NOTICING_TIME: Duration = Duration::from_secs(3);

impl Operator {
    pub(crate) fn wrong_clock(&mut self, node: NodeId, days: i64) -> Result<()> {
        self.check(false)?;
        let began = self.now();
        for by_ms in [days * DAY_MS, -days * DAY_MS] {
            // Stop the group members, because only the offsets of an empty group can expire.
            self.stop_clients(|job| !job.group.is_empty())?;
            self.site.move_clock(node, by_ms)?;
            self.client.sleep(NOTICING_TIME);
            for client in &self.ledger.lock().clients {
                if let Some((at, failure @ Failure::Refused(_, code))) = &client.failure
                    && *at >= began
                    && matches!(
                        code,
                        ErrorCode::ProducerFenced
                            | ErrorCode::InvalidProducerEpoch
                            | ErrorCode::InvalidTxnState
                    )
                {
                    bail!("aborted by a clock: {}: {failure}", client.job);
                }
            }
            self.resume_clients();
            self.client.sleep(NOTICING_TIME);
        }
        self.check(false)
    }
}
