//! What planted faults make a partition do, for the simulation to find. Left out of release builds.

use chronik_runtime::PlantedFault;
use chronik_types::{Millis, Offset};

use super::{Role, State};

impl State {
    /// [`PlantedFault::TruncateToHighWatermark`].
    pub(super) fn truncate_if_planted(&mut self) {
        if self.settings.planted == Some(PlantedFault::TruncateToHighWatermark)
            && let Some(log) = &mut self.log
            && self.high_watermark < log.end_offset()
        {
            let _ = log.truncate_to(self.high_watermark, Millis(0));
        }
    }

    /// Returns the wrong high watermark that [`PlantedFault::HighWatermarkAlone`] or [`PlantedFault::TrustProposedIsr`]
    /// produces. `own` is the leader's own end offset.
    pub(super) fn planted_high_watermark(&self, own: Offset) -> Option<Offset> {
        let Role::Leader(leading) = &self.role else { return None };
        match self.settings.planted? {
            PlantedFault::HighWatermarkAlone => Some(own),
            PlantedFault::TrustProposedIsr => {
                let isr = leading.proposed.as_ref().unwrap_or(&leading.isr);
                let others = leading.others.iter().filter(|replica| isr.contains(&replica.id));
                Some(others.fold(own, |least, replica| least.min(replica.end)))
            }
            _ => None,
        }
    }
}
