//! A reader's download task. It plans the byte ranges that follow the reader's last batch, across segments, downloads
//! them in parallel, and verifies them in order. After a failure it resumes from the last batch when a client retries.

use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::Urgency;
use chronik_types::Offset;
use futures_util::future::join;
use futures_util::{FutureExt, StreamExt, stream};

use super::memory::Memory;
use super::split::{Piece, Splitter};
use super::{Failure, Place, Readers, Source};
use crate::bucket::{IndexKind, OpenSegment};
use crate::{SegmentId, Span};

/// The maximum number of concurrent requests per reader. With large ranges, the read-ahead window allows fewer.
const DOWNLOADS_MAX: usize = 16;
/// The minimum memory that a request reserves, so that the memory limit also bounds the number of requests.
const COST_BYTES_MIN: u64 = 64 << 10;
/// The first and the longest pause after a failure.
pub(super) const BACKOFF: Backoff = Backoff::from_millis(100, 5000);

pub(super) struct Task {
    pub(super) readers: Arc<Readers>,
    pub(super) source: Arc<dyn Source>,
    pub(super) id: u64,
}

/// The position at which the next range to download begins.
struct Cursor {
    span: Span,
    position: u64,
    /// The least size of the next range.
    needed: u64,
    open: Option<OpenSegment>,
}

/// A range to download, for which memory is reserved.
struct Job {
    span: Span,
    range: Range<u64>,
    cost: u64,
    open: Option<OpenSegment>,
}

/// A failure, with the span that it concerns.
type Failed = (Span, Failure);

pub(super) async fn run(readers: Arc<Readers>, source: Arc<dyn Source>, id: u64) {
    let task = Task { readers, source, id };
    let mut work = pin!(join(task.download(), task.search_aborted()));
    poll_fn(|cx| {
        let register = |memory: &mut Memory| memory.change(id, |it| it.task = Some(cx.waker().clone()));
        match task.readers.with(register) {
            Some(()) => work.as_mut().poll(cx).map(drop),
            None => Poll::Ready(()),
        }
    })
    .await;
}

impl Task {
    /// Waits until `look` finds something. This registers no waker, so code that changes what `look` reads must wake
    /// the task.
    pub(super) async fn until<T>(&self, mut look: impl FnMut(&mut Memory) -> Option<T>) -> T {
        poll_fn(|_| self.readers.with(&mut look).map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Pauses after a failure, and waits for a client that asks again.
    pub(super) async fn back_off(&self, backoff: &mut Backoff) {
        backoff.sleep(&*self.readers.env).await;
        self.until(|memory| memory.readers.get(&self.id).filter(|it| !it.waiters.is_empty()).map(drop)).await;
    }

    /// Whether `offset` is still read from this segment.
    pub(super) fn is_current(&self, segment: SegmentId, offset: Offset) -> bool {
        self.readers.is_current(&*self.source, segment, offset)
    }

    async fn download(&self) {
        let id = self.id;
        let mut backoff = BACKOFF;
        let mut splitter: Option<Splitter> = None;
        loop {
            let before = self.until(|memory| Some(memory.readers.get(&id)?.end)).await;
            splitter.take_if(|it| it.is_done() || !self.is_current(it.span.segment.id, before));
            let result = self.download_from(before, &mut splitter).await;
            self.readers.with(|memory| memory.cancel(id));
            let end = self.until(|memory| Some(memory.readers.get(&id)?.end)).await;
            let Err((span, failure)) = result else { continue };
            // The objects of a segment that was replaced or deleted meanwhile may be gone.
            if !self.is_current(span.segment.id, end.max(span.start)) {
                continue;
            }
            if let Some(splitter) = &mut splitter {
                splitter.rewind();
            }
            let code = self.readers.report(&*self.source, &failure);
            self.readers.with(|memory| {
                memory.announce(id, |it| (it.failure, it.is_awaited, it.progress) = (Some(code), false, 0));
            });
            if end > before {
                backoff.reset();
            }
            self.back_off(&mut backoff).await;
        }
    }

    /// Downloads from `offset` on. Returns when the planned ranges are no longer usable, so that the caller plans
    /// again.
    async fn download_from(&self, offset: Offset, splitter: &mut Option<Splitter>) -> Result<(), Failed> {
        let cursor = splitter.as_mut().map(|splitter| {
            let needed = splitter.rewind();
            Cursor { span: splitter.span.clone(), position: splitter.position, needed, open: None }
        });
        let jobs = stream::unfold(Some((offset, cursor)), |plan| async move {
            let (mut offset, mut cursor) = plan?;
            let job = self.plan(&mut offset, &mut cursor).await;
            let next = job.is_ok().then_some((offset, cursor));
            Some((job, next))
        });
        let mut downloads = jobs.boxed().map(|job| self.get(job).boxed()).buffered(DOWNLOADS_MAX).boxed();
        while let Some(download) = downloads.next().await {
            let (Job { span, range, cost, open }, bytes) = download?;
            let taken = splitter.take().filter(|splitter| !splitter.is_done());
            let mut moved = taken.unwrap_or_else(|| Splitter::new(span.clone(), range.start));
            let split = move || {
                let split = moved.push(&bytes);
                (moved, split)
            };
            let (moved, (pieces, result)) =
                self.readers.bucket.workers().run(Urgency::ReadAhead, split).await;
            let splitter = splitter.insert(moved);
            let goes_on = self.publish(pieces, cost, splitter.partial.len() as u64);
            match result {
                // The position came from the offset index, which may be what is damaged. Read the segment from its
                // start.
                Err(_) if splitter.previous.is_none() => {
                    *splitter = Splitter::new(splitter.span.clone(), 0);
                    break;
                }
                Err(reason) => {
                    let key = open.as_ref().map_or("", OpenSegment::key);
                    let position = splitter.position;
                    let reason = format!("the object {key} is damaged at position {position}: {reason}");
                    self.readers.avoid(span.segment.id);
                    return Err((span, Failure::of_store(&reason)));
                }
                Ok(()) if !goes_on || (splitter.is_done() && range.end < span.segment.size_bytes.into()) => {
                    break;
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Plans the next range and reserves memory for it. The range starts at `cursor`, or else at `offset`.
    async fn plan(&self, offset: &mut Offset, cursor: &mut Option<Cursor>) -> Result<Job, Failed> {
        let mut at = match cursor.take() {
            Some(cursor) => cursor,
            None => {
                let span = self.span_at(*offset).await;
                let position = self.seek(&span).await.map_err(|failure| (span.clone(), failure))?;
                Cursor { span, position, needed: 0, open: None }
            }
        };
        let size = u64::from(at.span.segment.size_bytes);
        let (range_bytes, _) = self.until(|memory| memory.sizes(self.id)).await;
        // A small segment is one range. Leave opening it to its download, so that the manifests of many small segments
        // are fetched in parallel.
        if at.open.is_none() && (at.position > 0 || size > range_bytes * 3 / 2) {
            let open = self.readers.open(&at.span.segment).await;
            at.open = Some(open.map_err(|failure| (at.span.clone(), failure))?);
        }
        let alignment = at.open.as_ref().map_or(size, OpenSegment::alignment).max(1);
        let first = at.position - at.position % alignment;
        let end_for = |bytes: u64| {
            let end = (first + bytes).max(at.position + at.needed.max(1)).next_multiple_of(alignment);
            if end + bytes / 2 >= size { size } else { end }
        };
        let cost = |bytes| (end_for(bytes) - first).max(COST_BYTES_MIN);
        let bytes = self.until(|memory| memory.reserve(self.id, cost)).await;
        let range = at.position..end_for(bytes);
        let cost = cost(bytes);
        *offset = at.span.end;
        *cursor = (range.end < size).then(|| Cursor {
            span: at.span.clone(),
            position: range.end,
            needed: 0,
            open: at.open.clone(),
        });
        Ok(Job { span: at.span, range, cost, open: at.open })
    }

    /// Waits until `offset` is in a remote segment. If a client is waiting for an offset that is not remote, closes the
    /// reader, so that the client looks the offset up itself.
    async fn span_at(&self, offset: Offset) -> Span {
        poll_fn(|_| {
            if let Place::Remote(span) = self.readers.find(&*self.source, offset) {
                return Poll::Ready(Span { start: offset, ..span });
            }
            self.readers.with(|memory| {
                if memory.readers.get(&self.id).is_some_and(|it| it.is_awaited && it.end == offset) {
                    memory.close(self.id);
                }
            });
            Poll::Pending
        })
        .await
    }

    /// Returns the position of a batch at or before the start of the span.
    async fn seek(&self, span: &Span) -> Result<u64, Failure> {
        let segment = &span.segment;
        let offset = span.start;
        if offset <= segment.start || u64::from(segment.size_bytes) <= COST_BYTES_MIN {
            return Ok(0);
        }
        let base = segment.start;
        let floor = move |index: &[u8]| chronik_log::position_before(index, base, offset);
        let position = self.readers.search_index(segment, IndexKind::Offset, floor).await?;
        Ok(if position < segment.size_bytes { position.into() } else { 0 })
    }

    async fn get(&self, job: Result<Job, Failed>) -> Result<(Job, Bytes), Failed> {
        let mut job = job?;
        if job.range.is_empty() {
            return Ok((job, Bytes::new()));
        }
        let span = job.span.clone();
        let open = match job.open.take() {
            Some(open) => open,
            None => self.readers.open(&span.segment).await.map_err(|failure| (span.clone(), failure))?,
        };
        let bytes = open.read(job.range.clone()).await;
        let bytes = bytes.map_err(|error| (span.clone(), self.readers.failure(span.segment.id, &error)))?;
        Ok((Job { open: Some(open), ..job }, bytes))
    }

    /// Adds downloaded pieces to the reader, and replaces their reservation (`cost`) by the memory of the pieces and of
    /// a `partial` batch. Returns whether there is memory to keep the partial batch.
    fn publish(&self, pieces: Vec<Piece>, cost: u64, partial: u64) -> bool {
        self.readers.with(|memory| {
            let now = memory.now;
            let has_pieces = !pieces.is_empty();
            let reserved = memory.change(self.id, |reader| {
                (reader.usage.reserved, reader.usage.partial) = (reader.usage.reserved - cost, partial);
                if pieces.iter().all(|piece| piece.batches.is_empty()) {
                    // The range lay before the wanted offset, or within one batch.
                    (reader.progress, reader.is_sequential) = (reader.progress + cost, true);
                }
                for piece in pieces {
                    assert_eq!(piece.start, reader.end, "pieces follow each other");
                    (reader.end, reader.usage.unread) = (piece.end, reader.usage.unread + piece.memory());
                    reader.pieces.push_back(Piece { arrived: now, ..piece });
                }
                // The search for aborted transactions looks at the new pieces.
                reader.wake_task();
                reader.usage.reserved
            });
            if has_pieces {
                memory.announce(self.id, |reader| (reader.failure, reader.is_awaited) = (None, false));
            }
            partial == 0 || reserved != Some(0) || !memory.has_too_many_partial()
        })
    }
}
