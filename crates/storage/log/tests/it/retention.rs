//! The steps of retention, in the order in which a broker takes them.

use chronik_log::{Log, LogError, RemovalJob};
use chronik_types::permit::{Permit, Reason};
use chronik_types::{Millis, Offset};

pub(crate) trait Retention {
    /// Raises the start past the expired segments.
    fn expire_local(&mut self, now: Millis, high_watermark: Offset) -> Result<(), LogError>;

    /// Removes the segments below the start, and those of an untiered log that have expired.
    fn apply_retention(
        &mut self,
        now: Millis,
        high_watermark: Offset,
    ) -> Result<Option<RemovalJob>, LogError>;
}

impl Retention for Log {
    fn expire_local(&mut self, now: Millis, high_watermark: Offset) -> Result<(), LogError> {
        for reason in [Reason::RetentionSize, Reason::RetentionTime] {
            if let Some(offsets) = self.expired(reason, now, high_watermark.min(self.retained_from()))? {
                self.expire(offsets.end, now, &Permit::for_own_log())?;
            }
        }
        Ok(())
    }

    fn apply_retention(
        &mut self,
        now: Millis,
        high_watermark: Offset,
    ) -> Result<Option<RemovalJob>, LogError> {
        if !self.is_tiered() {
            self.expire_local(now, high_watermark)?;
        }
        self.remove_below(self.start_offset())
    }
}
