//! Reads another copy of a segment's offsets while that segment's objects are missing or damaged.
//!
//! Finished segments can overlap, and the catalog names the latest. A failure is remembered for a minute, after which
//! the latest segment is tried again. An outage of the store says nothing about a segment, and is not remembered.

use std::time::Duration;

use chronik_types::Offset;

use super::{Failure, Place, Readers, Source};
use crate::bucket::Error;
use crate::{SegmentId, Span};

const AVOIDED_FOR: Duration = Duration::from_mins(1);

impl Readers {
    /// Returns where an offset is read from: where the catalog says, unless that segment is unreadable and another
    /// segment is not.
    pub(super) fn find(&self, source: &dyn Source, offset: Offset) -> Place {
        let is_avoided = |span: &Span| {
            self.unreadable.lock().get(&span.segment.id).is_some_and(|until| self.env.elapsed() < *until)
        };
        match source.find(offset) {
            Place::Remote(span) if is_avoided(&span) => {
                let copy = source.copies(offset).into_iter().find(|copy| !is_avoided(copy));
                let end = span.end;
                Place::Remote(copy.map_or(span, |copy| Span { end: copy.end.min(end), ..copy }))
            }
            place => place,
        }
    }

    /// Whether `offset` is still read from this segment.
    pub(super) fn is_current(&self, source: &dyn Source, segment: SegmentId, offset: Offset) -> bool {
        matches!(self.find(source, offset), Place::Remote(span) if span.segment.id == segment)
    }

    /// Converts the error of a read of `segment`, and avoids the segment if its objects are the cause.
    pub(super) fn failure(&self, segment: SegmentId, error: &Error) -> Failure {
        if matches!(error, Error::Missing(_) | Error::Damaged { .. }) {
            self.avoid(segment);
        }
        Failure::of_store(error)
    }

    pub(super) fn avoid(&self, segment: SegmentId) {
        let now = self.env.elapsed();
        let mut unreadable = self.unreadable.lock();
        unreadable.retain(|_, until| now < *until);
        unreadable.insert(segment, now + AVOIDED_FOR);
    }
}
