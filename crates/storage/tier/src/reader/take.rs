//! Serves a request from the pieces that readers have in memory.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_log::AbortedTxn;
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::{ErrorCode, Offset};

use super::memory::Reader;
use super::{Client, Failure, Place, Readers, Source, Waiter, download};

/// The interval at which [`Readers::read`] repeats a pending request, to report again that its client is starved.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// What a client asks of a partition.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub client: &'a Client,
    pub offset: Offset,
    /// The batches end at or below this offset. With `read_committed` it is at most the last stable offset.
    pub upper: Offset,
    /// The fetch's `min_bytes`: with fewer bytes than this, the client prefers to wait.
    pub min_bytes: usize,
    pub max_bytes: usize,
    /// Whether the first batch is taken even if it is larger than `max_bytes`.
    pub at_least_one: bool,
    pub read_committed: bool,
}

/// The answer to a [`Request`].
pub enum Taken {
    Batches(Batches),
    /// The next batch is larger than `max_bytes`.
    TooLarge,
    /// There is no batch below `upper`.
    Nothing,
    /// The remote segments have no more batches. The local log continues at this offset.
    Local(Offset),
    /// The batches are being downloaded, and the waiter will be woken.
    Pending,
    /// Clients retry after this error, and keep their position.
    Failed(ErrorCode),
}

/// Whole batches, the first of which may begin before the requested offset.
pub struct Batches {
    /// The offset after the last batch.
    pub end: Offset,
    pub size_bytes: usize,
    /// With `read_committed`, the aborted transactions that overlap the batches.
    pub aborted: Vec<AbortedTxn>,
    /// Whether the batches are smaller than `min_bytes`. The waiter will then be woken when there are more.
    pub will_grow: bool,
    parts: Vec<Bytes>,
    is_copied: bool,
    reader: (Arc<Readers>, u64),
}

impl Batches {
    /// Whether [`Batches::send`] copies the batches. It copies if they span several pieces, or if a slice would keep a
    /// much larger piece in memory.
    pub fn is_copied(&self) -> bool {
        self.is_copied
    }

    /// Returns the bytes, which from now on count as the caller's memory.
    pub fn send(&mut self) -> Bytes {
        let (readers, id) = &self.reader;
        let mut parts = std::mem::take(&mut self.parts);
        readers.metrics.bytes.inc_by(self.size_bytes as u64);
        readers.with(|memory| memory.pass(*id, self.end));
        if self.is_copied { parts.concat().into() } else { parts.pop().unwrap_or_default() }
    }

    /// Discards what was read ahead of these batches, unless another client shares the reader.
    pub(super) fn stop(&self) {
        let (readers, id) = &self.reader;
        readers.with(|memory| {
            if let Some(end) = memory.readers.get(id).filter(|it| !it.is_shared).map(|it| it.end) {
                memory.change(*id, |reader| reader.is_sequential = false);
                memory.pass(*id, end);
            }
        });
    }
}

enum Step {
    Done(Taken),
    /// There is no batch below this offset.
    Skip(Offset),
}

impl Readers {
    /// Returns the batches in memory for `request`, and starts downloading the rest. Neither waits nor copies.
    pub fn take(
        self: &Arc<Self>,
        source: &Arc<dyn Source>,
        mut request: Request<'_>,
        waiter: impl Fn() -> Waiter,
    ) -> Taken {
        let key = source.key();
        while request.offset < request.upper {
            let offset = request.offset;
            let segment = match self.find(&**source, offset) {
                Place::Remote(span) => span.segment.id,
                Place::Local => return Taken::Local(offset),
                place => return Taken::Failed(self.report(&**source, &Failure::at(&place, offset))),
            };
            let mut opened = None;
            let step = self.with(|memory| {
                let id = loop {
                    let Some(id) = memory.find(key, offset) else {
                        break *opened.insert(memory.open(key, request.client, offset));
                    };
                    let pieces = &memory.readers[&id].pieces;
                    let piece = pieces.get(pieces.partition_point(|piece| piece.end <= offset));
                    if piece.is_none_or(|piece| piece.segment.id == segment) {
                        break id;
                    }
                    // The segment has been replaced.
                    memory.close(id);
                };
                memory.pass(id, offset);
                let now = memory.now;
                let step = memory.change(id, |reader| {
                    reader.asked = now;
                    reader.is_shared |= reader.client != *request.client;
                    if !reader.is_sequential && reader.progress > 0 {
                        reader.is_sequential = true;
                        reader.wake_task();
                    }
                    self.take_from(id, reader, &request, &waiter)
                });
                step.expect("the reader is open")
            });
            if let Some(id) = opened {
                self.tasks.spawn(download::run(Arc::clone(self), Arc::clone(source), id));
            }
            match step {
                Step::Done(taken) => return taken,
                Step::Skip(to) => request.offset = to,
            }
        }
        Taken::Nothing
    }

    /// As [`Readers::take`], but waits instead of returning [`Taken::Pending`].
    pub async fn read(self: &Arc<Self>, source: &Arc<dyn Source>, request: Request<'_>) -> Taken {
        loop {
            let wait = Wait::new();
            match self.take(source, request, || Waiter::new(&wait, |wait| wait.complete(ErrorCode::None))) {
                Taken::Pending => self.starve(request.client, true),
                taken => return taken,
            }
            WaitOrDeadline { wait: &wait, deadline: &mut self.env.sleep(ASK_AGAIN) }.await;
        }
    }

    fn take_from(
        self: &Arc<Self>,
        id: u64,
        reader: &mut Reader,
        request: &Request<'_>,
        waiter: impl Fn() -> Waiter,
    ) -> Step {
        let &Request { offset, upper, min_bytes, max_bytes, read_committed, .. } = request;
        if read_committed && upper > reader.stable {
            reader.stable = upper;
            reader.wake_task();
        }
        let first = reader.pieces.partition_point(|piece| piece.end <= offset);
        if let Some(gap) = reader.pieces.get(first).filter(|piece| piece.batches.is_empty()) {
            return Step::Skip(gap.end);
        }
        let mut parts = Vec::new();
        let mut aborted = Vec::new();
        let mut size = 0;
        let mut end = offset;
        // Why the response ends, or `None` if the pieces have run out. `Pending` means that aborted transactions are
        // still being searched for.
        let mut stop = None;
        for piece in reader.pieces.range(first..) {
            if size >= min_bytes.max(1) && size + piece.bytes.len() > max_bytes {
                // Stop at the piece's boundary, so that the next response is a whole piece, which needs no copy.
                stop = Some(Taken::TooLarge);
                break;
            }
            let (before, batches) =
                piece.batches.split_at(piece.batches.partition_point(|&(next, _)| next <= end));
            let position = before.last().map_or(0, |&(_, until)| until as usize);
            let visible = batches.partition_point(|&(next, _)| next <= upper);
            let known =
                batches[..visible].partition_point(|&(next, _)| !read_committed || next <= piece.searched);
            let fitting =
                batches.partition_point(|&(_, until)| size + until as usize - position <= max_bytes);
            let allowed = if size == 0 && request.at_least_one { fitting.max(1) } else { fitting };
            let count = known.min(allowed);
            if let Some(&(next, until)) = batches[..count].last() {
                parts.push(piece.bytes.slice(position..until as usize));
                (size, end) = (size + until as usize - position, next);
                if read_committed {
                    let overlaps = |txn: &&AbortedTxn| txn.last_offset >= offset && txn.first_offset < next;
                    aborted.extend(piece.aborted.iter().filter(overlaps));
                }
            }
            stop = match count {
                _ if count == batches.len() => piece.is_last.then_some(Taken::Nothing),
                _ if count == visible => Some(Taken::Nothing),
                _ if count == known => Some(Taken::Pending),
                _ => Some(Taken::TooLarge),
            };
            if stop.is_some() {
                break;
            }
        }
        let waits = size < min_bytes.max(1) && matches!(stop, None | Some(Taken::Pending));
        if waits {
            reader.add_waiter(waiter());
            let is_new = stop.is_none() && !std::mem::replace(&mut reader.is_awaited, true);
            if is_new || reader.failure.or(reader.search_failure).is_some() {
                reader.wake_task();
            }
        }
        if size == 0 {
            return Step::Done(match stop {
                None => reader.failure.map_or(Taken::Pending, Taken::Failed),
                Some(Taken::Pending) => reader.search_failure.map_or(Taken::Pending, Taken::Failed),
                Some(stop) => stop,
            });
        }
        aborted.sort_by_key(|txn: &AbortedTxn| txn.last_offset);
        aborted.dedup();
        let is_copied = parts.len() > 1 || size < reader.pieces[first].bytes.len() / 2;
        let reader = (Arc::clone(self), id);
        let batches = Batches { end, size_bytes: size, aborted, will_grow: waits, parts, is_copied, reader };
        Step::Done(Taken::Batches(batches))
    }
}
