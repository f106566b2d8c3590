//! A pool of read buffers shared by connections.
//!
//! A connection takes a buffer when it reads, and returns it once it is empty, before the thread moves on to another
//! connection. So there are about as many buffers as threads, not as connections, and an idle connection has none. A
//! buffer that holds a partial frame stays with its connection.
//!
//! A buffer that has grown for a large frame is kept only while such frames keep coming.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use chronik_wire::frame::READ_AHEAD;
use parking_lot::Mutex;

/// The most buffers kept in the pool; more than the number of threads that read at once.
const KEPT_MAX: usize = 8;
/// A buffer that has held a larger frame is not kept.
const FRAME_BYTES_MAX: usize = 2 << 20;
/// How long a buffer that has grown is kept after its last large frame.
const GROWN_KEPT: Duration = Duration::from_secs(1);

/// The pool of unused read buffers, shared by the connections of a group of listeners, or by those to other nodes.
#[derive(Default)]
pub struct SpareBuffers(Mutex<Vec<Spare>>);

struct Spare {
    bytes: BytesMut,
    /// The time after which the pool drops this buffer; `None` unless it has grown.
    expires: Option<Instant>,
}

/// The read buffer of one connection.
pub struct Incoming {
    pub bytes: BytesMut,
    /// See [`Spare::expires`].
    expires: Option<Instant>,
    /// The largest frame split off this buffer since it was taken.
    frame_bytes_max: usize,
    spares: Arc<SpareBuffers>,
}

impl Incoming {
    /// Creates an `Incoming` that holds no buffer yet.
    pub fn new(spares: Arc<SpareBuffers>) -> Incoming {
        Incoming { bytes: BytesMut::new(), expires: None, frame_bytes_max: 0, spares }
    }

    /// Takes a buffer from the pool, unless this connection already has one.
    pub fn take_spare(&mut self) {
        if self.bytes.capacity() == 0
            && let Some(spare) = self.spares.0.lock().pop()
        {
            (self.bytes, self.expires) = (spare.bytes, spare.expires);
        }
    }

    /// Records that a frame of this size was split off the buffer.
    pub fn cut(&mut self, frame_bytes: usize) {
        self.frame_bytes_max = self.frame_bytes_max.max(frame_bytes);
    }

    /// Returns the buffer to the pool if it is empty, and drops the pool's expired buffers.
    pub fn give_back(&mut self) {
        self.give_back_at(Instant::now);
    }

    fn give_back_at(&mut self, now: impl Fn() -> Instant) {
        if !self.bytes.is_empty() {
            return;
        }
        let bytes = std::mem::take(&mut self.bytes);
        let expires = self.expires.take();
        let frame_bytes = std::mem::take(&mut self.frame_bytes_max);
        if frame_bytes > FRAME_BYTES_MAX || bytes.capacity() == 0 {
            return;
        }
        let expires = if frame_bytes > READ_AHEAD { Some(now() + GROWN_KEPT) } else { expires };
        let mut spares = self.spares.0.lock();
        if spares.len() < KEPT_MAX {
            spares.push(Spare { bytes, expires });
        }
        if spares.iter().any(|spare| spare.expires.is_some()) {
            let now = now();
            spares.retain(|spare| spare.expires.is_none_or(|expires| now < expires));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_goes_from_one_connection_to_the_next_when_it_is_empty() {
        let spares = Arc::new(SpareBuffers::default());
        let mut first = Incoming::new(Arc::clone(&spares));
        let mut second = Incoming::new(Arc::clone(&spares));
        first.take_spare();
        assert_eq!(first.bytes.capacity(), 0, "there is none yet");
        first.bytes.extend_from_slice(&[1; 100]);
        let place = first.bytes.as_ptr();
        first.give_back();
        assert_eq!(first.bytes.len(), 100, "what is left over stays");
        first.bytes.clear();
        first.give_back();
        assert_eq!(first.bytes.capacity(), 0);
        second.take_spare();
        assert_eq!(second.bytes.as_ptr(), place);
    }

    #[test]
    fn a_buffer_that_has_grown_is_kept_only_while_large_frames_come() {
        let spares = Arc::new(SpareBuffers::default());
        let began = Instant::now();
        let mut incoming = Incoming::new(Arc::clone(&spares));
        let mut kept_after = |frame_bytes, time| {
            incoming.take_spare();
            incoming.bytes.reserve(frame_bytes);
            incoming.cut(frame_bytes);
            incoming.give_back_at(|| began + time);
            spares.0.lock().len()
        };
        assert_eq!(kept_after(2 * READ_AHEAD, Duration::ZERO), 1);
        assert_eq!(kept_after(2 * READ_AHEAD, GROWN_KEPT), 1);
        assert_eq!(kept_after(100, GROWN_KEPT * 3 / 2), 1);
        assert_eq!(kept_after(100, GROWN_KEPT * 2), 0);
        assert_eq!(kept_after(100, GROWN_KEPT * 3), 1);
        assert_eq!(kept_after(100, GROWN_KEPT * 9), 1, "a small one stays");
    }

    #[test]
    fn neither_many_buffers_nor_large_ones_are_kept() {
        let spares = Arc::new(SpareBuffers::default());
        let mut incoming = Incoming::new(Arc::clone(&spares));
        incoming.bytes.reserve(100);
        incoming.cut(FRAME_BYTES_MAX + 1);
        incoming.give_back();
        assert_eq!(spares.0.lock().len(), 0);
        for _ in 0..2 * KEPT_MAX {
            incoming.bytes = BytesMut::with_capacity(100);
            incoming.give_back();
        }
        assert_eq!(spares.0.lock().len(), KEPT_MAX);
    }
}
