//! The state of a follower's stream of fetches on one connection, and the window that limits how much the leader sends
//! ahead.
//!
//! The responses that the follower has not processed hold at most `max_bytes` together, plus one batch. So a stream
//! takes no more memory on either side than a single fetch.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_replica::fetch_sessions::FetchContext;
use chronik_wire::fetch::{FetchRequest, FetchResponse, STREAM_REQUESTS};

/// No more is sent ahead once the unprocessed responses have this many partitions with records.
const PARTITIONS_MAX: usize = 2000;
/// While records are unconfirmed, the least time between two responses that are not full. Like Nagle's algorithm, this
/// keeps a busy leader from sending a response for each append.
const SPACING_MIN: Duration = Duration::from_millis(1);
/// The time between responses doubles with every this many unconfirmed responses, so that the leader does not use up
/// the follower's parked requests during a long round trip.
const SPACING_DOUBLES_AFTER: usize = 6;

/// The stream of one connection.
#[derive(Default)]
pub(crate) struct Stream {
    /// The requests that have not taken effect yet.
    pub(crate) arrived: Vec<FetchRequest>,
    /// How many requests have arrived, and how many of them have been answered.
    pub(crate) started: usize,
    pub(crate) answered: usize,
    /// The fetch session, and the last request that has taken effect, without its partitions. `None` while the
    /// handler of the oldest request holds this pair, after an error, and when no request is left.
    pub(crate) latest: Option<Box<(FetchContext, FetchRequest)>>,
    pub(crate) window: Window,
}

/// The responses with records that the follower has not processed yet, oldest first.
#[derive(Default)]
pub(crate) struct Window(VecDeque<Sent>);

struct Sent {
    /// The session epoch of the request that it answers.
    epoch: i32,
    at: Duration,
    bytes: usize,
    partitions: usize,
}

impl Window {
    /// Counts the response to the request at session epoch `epoch`.
    pub(crate) fn add(&mut self, epoch: i32, response: &FetchResponse, at: Duration) {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let sizes = partitions.map(|partition| partition.records.len()).filter(|size| *size > 0);
        let sent = Sent { epoch, at, bytes: sizes.clone().sum(), partitions: sizes.count() };
        if sent.bytes > 0 {
            self.0.push_back(sent);
        }
    }

    /// Removes the responses to requests before the one at session epoch `epoch`. Epochs wrap around.
    pub(crate) fn release_before(&mut self, epoch: i32) {
        let is_before =
            |sent: &mut Sent| (1..i32::MAX / 2).contains(&(epoch - sent.epoch).rem_euclid(i32::MAX));
        while self.0.pop_front_if(is_before).is_some() {}
    }

    /// Returns how many bytes may be sent now. The partitions are bounded too, since each costs the follower an append,
    /// and the next response waits for that.
    pub(crate) fn room(&self, bytes_max: usize) -> usize {
        let partitions: usize = self.0.iter().map(|sent| sent.partitions).sum();
        if partitions >= PARTITIONS_MAX || self.0.len() >= 2 * STREAM_REQUESTS {
            return 0;
        }
        bytes_max.max(1).saturating_sub(self.0.iter().map(|sent| sent.bytes).sum())
    }

    /// Returns the earliest time for a response that is not full.
    pub(crate) fn next_send(&self) -> Duration {
        let spacing = SPACING_MIN * (1 << (self.0.len().min(STREAM_REQUESTS) / SPACING_DOUBLES_AFTER));
        self.0.back().map_or(Duration::ZERO, |last| last.at + spacing)
    }
}

/// Whether the request comes from a follower that asks for a stream.
pub(crate) fn is_wanted(request: &FetchRequest) -> bool {
    request.stream_epoch.is_some() && request.replica_id.0 >= 0 && request.session_epoch >= 0
}

/// Whether the request belongs to a stream, and so starts while the stream's earlier requests are parked.
pub(crate) fn is_part(request: &FetchRequest) -> bool {
    is_wanted(request) && request.session_epoch > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(epochs: impl IntoIterator<Item = i32>, partitions: usize) -> Window {
        Window(
            epochs
                .into_iter()
                .map(|epoch| Sent { epoch, at: Duration::ZERO, bytes: 10, partitions })
                .collect(),
        )
    }

    #[test]
    fn processed_responses_make_room_also_where_epochs_wrap() {
        let mut window = window([i32::MAX - 1, i32::MAX, 2], 1);
        let rooms = [i32::MAX - 1, i32::MAX, 1, 2, 3].map(|epoch| {
            window.release_before(epoch);
            window.room(25)
        });
        assert_eq!(rooms, [0, 5, 15, 15, 25]);
        assert_eq!(window.room(0), 1, "one batch is sent whatever the limit");
    }

    #[test]
    fn many_partitions_fill_the_window() {
        assert_eq!([1, 2].map(|count| window(1..=count, PARTITIONS_MAX / 2).room(100)), [90, 0]);
    }

    #[test]
    fn only_unconfirmed_records_delay_a_response() {
        assert_eq!([0, 1, 6, 12].map(|count| window(1..=count, 1).next_send().as_millis()), [0, 1, 2, 4]);
    }
}
