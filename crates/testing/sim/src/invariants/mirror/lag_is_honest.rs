//! A failover loses no more than the lag that was shown: the copy has all that its source had committed that long before.
//!
//! A mirror cannot know better than the source's leader, which may be deposed or only just elected. Such times are left
//! out, and so is what clocks are wrong by.

use std::time::Duration;

use chronik_metadata::mirror::PartitionStatus;
use chronik_types::{NodeId, PartitionIndex};

use super::{Case, History, Side, TOPIC};
use crate::invariants::Violation;

impl History {
    /// Checks what a broker has answered to a question that was `sent` then.
    ///
    /// # Errors
    /// The lag is too low.
    pub fn check_lag(
        &mut self,
        (side, broker): (Side, NodeId),
        status: &PartitionStatus,
        sent: Duration,
    ) -> Result<(), Violation> {
        let mirrored = self.images.get(&broker).and_then(|image| image.state.mirrored(TOPIC));
        let tip = mirrored
            .and_then(|of| self.tips.get(&(1 - side, of.source_id, PartitionIndex(status.partition))));
        let Some((tip, lag_ms)) = tip.zip(status.lag_ms) else { return Ok(()) };
        let slack = 2 * self.skew + Duration::from_millis(5);
        let as_of = sent.saturating_sub(Duration::from_millis(lag_ms.unsigned_abs()) + slack);
        if tip.stale_at.is_some_and(|at| at >= as_of) || self.may_lose[1 - side] {
            return Ok(());
        }
        self.cases.count(Case::Lag, 1);
        let lacking = self.lineages.back_from(tip.batch).take_while(|(_, batch)| batch.next.0 > status.end);
        let Some((_, first)) = lacking.last() else { return Ok(()) };
        match first.committed[1 - side].filter(|at| *at < as_of) {
            None => Ok(()),
            Some(at) => Err(Violation::new(
                "lag is honest",
                format!("at {sent:?} n{broker} reports {status:?}, and {first} was committed at {at:?}"),
            )),
        }
    }
}
