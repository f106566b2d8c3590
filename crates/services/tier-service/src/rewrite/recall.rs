//! `chronik tier recall` on a replica: puts the remote segments in front of the local log, newest first.

use chronik_config::TopicConfig;
use chronik_tier::{Lineage, Span};
use chronik_types::TopicId;

use crate::job::Job;
use crate::{Failure, Tiering};

impl Tiering {
    /// Whether a topic's replicas are to copy its remote part back. Uploads must be disabled, or local retention would
    /// delete the copies again.
    pub(crate) fn is_to_recall(&self, id: TopicId, topic: &TopicConfig) -> bool {
        topic.remote_copy_disabled && self.setting(|tier| tier.recalled.0.contains(&id))
    }
}

impl Job {
    /// Recalls one segment, if any is left.
    pub(crate) async fn recall(&mut self) -> Result<(), Failure> {
        let (lineage, end) = self.with_log(|log, _| Ok((Lineage::of(log), log.recall_end()))).await?;
        let Some(end) = end else { return Ok(()) };
        self.wish.has_long_work = true;
        if !self.may_rewrite {
            return Ok(());
        }
        let span = self.segments(|segments| {
            let holder = segments.find(&lineage, end.plus(-1))?.segment;
            let last = segments.spans(&lineage, holder.start).take_while(|span| span.start < end).last()?;
            // The log may start within a batch, so recall its first segment from that segment's own start.
            Some(Span {
                start: if last.start == lineage.start { last.segment.start } else { last.start },
                end,
                ..last
            })
        })?;
        let span =
            span.ok_or_else(|| Failure::Other(format!("no remote segment has the offset {}", end.plus(-1))))?;
        let (staging, _) = self.stage_copy(&[span]).await?;
        let recalled = staging.finish(|staging| staging.sync(&[])).await?;
        let prepend = move |log: &mut chronik_log::Log, _| Ok(!log.is_offloaded() && log.prepend(recalled)?);
        if self.with_log(prepend).await? { Ok(()) } else { Err(Failure::Stale) }
    }
}
