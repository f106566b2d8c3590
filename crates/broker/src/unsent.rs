//! Limits the memory held by fetched records that have not been sent yet.
//!
//! A client that fetches much and reads little holds memory until it disconnects. So each connection has its own limit,
//! which starts small and grows as the client reads its responses; unread bytes count against the next response. Other
//! connections are only limited once all together hold `ALL_BYTES_MAX`. One batch is always sent, so that every
//! consumer makes progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// The initial limit per connection, equal to the consumers' default `max.partition.fetch.bytes`.
const FIRST_BYTES_MAX: usize = 1 << 20;
/// The maximum limit per connection. More would not increase throughput.
const BYTES_MAX: usize = 8 << 20;
/// Once all connections together hold this much, responses are limited to `SMALL_BYTES`.
const ALL_BYTES_MAX: usize = 512 << 20;
const SMALL_BYTES: usize = 64 << 10;

/// Counts the unsent bytes of all connections of a node.
#[derive(Clone, Default)]
pub(crate) struct Unsent(Arc<AtomicUsize>);

/// Counts the unsent bytes of one connection.
#[derive(Clone)]
pub(crate) struct Unread {
    own: Arc<Own>,
    all: Unsent,
}

struct Own {
    bytes: AtomicUsize,
    /// The bytes read from the log since the limit was last queried.
    last: AtomicUsize,
    bytes_max: AtomicUsize,
}

/// A buffer that is counted until it is dropped.
struct Counted {
    bytes: Vec<u8>,
    of: Unread,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.of.own.bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
        self.of.all.0.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

impl Unsent {
    /// Creates the counter for a new connection.
    pub(crate) fn connection(&self) -> Unread {
        let own = Own {
            bytes: AtomicUsize::new(0),
            last: AtomicUsize::new(0),
            bytes_max: AtomicUsize::new(FIRST_BYTES_MAX),
        };
        Unread { own: Arc::new(own), all: self.clone() }
    }
}

impl Unread {
    /// Wraps a response's records, counting them until the last reference is dropped.
    pub(crate) fn hold(&self, bytes: Vec<u8>) -> Bytes {
        if bytes.is_empty() {
            return Bytes::new();
        }
        self.own.bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        self.own.last.fetch_add(bytes.len(), Ordering::Relaxed);
        self.all.0.fetch_add(bytes.len(), Ordering::Relaxed);
        Bytes::from_owner(Counted { bytes, of: self.clone() })
    }

    /// Returns the size of the buffers that are counted.
    pub(crate) fn held(&self) -> usize {
        self.own.bytes.load(Ordering::Relaxed)
    }

    /// Returns the byte limit for the next response. The limit doubles, up to `BYTES_MAX`, while the client keeps up.
    pub(crate) fn room(&self) -> usize {
        let held = self.held();
        let last = self.own.last.swap(0, Ordering::Relaxed);
        let mut bytes_max = self.own.bytes_max.load(Ordering::Relaxed);
        if held == 0 && last > bytes_max / 2 {
            bytes_max = (2 * bytes_max).min(BYTES_MAX);
            self.own.bytes_max.store(bytes_max, Ordering::Relaxed);
        }
        let room = bytes_max.saturating_sub(held);
        if self.all.0.load(Ordering::Relaxed) < ALL_BYTES_MAX { room } else { room.min(SMALL_BYTES) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_reads_nothing_gets_less_and_others_do_not() {
        let all = Unsent::default();
        let (slow, other) = (all.connection(), all.connection());
        let mut held = vec![slow.hold(vec![0; slow.room()])];
        assert_eq!((slow.room(), other.room()), (0, FIRST_BYTES_MAX));
        held.push(slow.hold(vec![0; 1000]));
        assert_eq!(slow.room(), 0, "a batch larger than the room was given");
        drop(held);
        assert_eq!(slow.room(), FIRST_BYTES_MAX);
    }

    #[test]
    fn answers_grow_as_they_are_taken() {
        let reader = Unsent::default().connection();
        let mut given = 0;
        for _ in 0..10 {
            let room = reader.room();
            assert!(room >= given && room <= BYTES_MAX);
            given = room;
            drop(reader.hold(vec![0; room]));
        }
        assert_eq!(given, BYTES_MAX);
        drop(reader.hold(vec![0; 10]));
        assert_eq!(reader.room(), BYTES_MAX, "it is up to date, not slow");
    }

    #[test]
    fn the_node_is_bounded_too() {
        let all = Unsent::default();
        let slow: Vec<Unread> = (0..=ALL_BYTES_MAX / FIRST_BYTES_MAX).map(|_| all.connection()).collect();
        let held: Vec<Bytes> = slow.iter().map(|slow| slow.hold(vec![0; slow.room()])).collect();
        assert_eq!(all.connection().room(), SMALL_BYTES);
        drop(held);
        assert_eq!(all.connection().room(), FIRST_BYTES_MAX);
    }
}
