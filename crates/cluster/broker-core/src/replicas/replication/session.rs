//! The follower's side of an incremental fetch session (KIP-227): a partition is sent once, and again only when its
//! fetch position changes. Source: `FetchSessionHandler`.
//!
//! Requests of an established session may be pipelined; a full request must be answered before the next is sent.

use chronik_replica::partition::Position;
use chronik_types::{ErrorCode, LeaderEpoch, PartitionMap};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use super::{Key, Keys};

/// The fetch state last sent for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentState {
    pub epoch: LeaderEpoch,
    pub position: Position,
}

/// A partition of the session.
struct Entry {
    state: SentState,
    /// The [number](Session::number) of the last request that reset the partition's fetch position on the leader.
    since: i64,
    /// Whether the leader should continue after the records that it has already sent. A new position then only confirms
    /// records.
    sends_ahead: bool,
}

/// One session with one leader.
#[derive(Default)]
pub struct Session {
    id: i32,
    /// The session epoch of the next request; 0 means a full fetch.
    epoch: i32,
    /// How often the epoch has wrapped around.
    wraps: i64,
    sent: PartitionMap<Key, Entry>,
    /// Partitions to include in the next request.
    changed: Keys,
    /// Removed partitions that the leader has not been told about yet.
    forgotten: Keys,
    /// Whether the leader has refused a session on this connection, or has ended one.
    was_refused: bool,
}

/// The session's part of a request.
pub struct SessionRequest {
    pub id: i32,
    pub epoch: i32,
    pub topics: Vec<FetchTopic>,
    pub forgotten: Vec<ForgottenTopic>,
}

impl Session {
    /// Whether the session is incremental, so that requests may be pipelined.
    pub fn is_established(&self) -> bool {
        self.epoch > 0
    }

    /// Whether the next request is expected to establish the session.
    pub fn is_opening(&self) -> bool {
        !self.is_established() && !self.was_refused
    }

    /// The partitions of the session.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.sent.keys()
    }

    /// Whether a partition is in the session.
    pub fn contains(&self, key: Key) -> bool {
        self.sent.contains_key(&key)
    }

    /// Whether the next request removes the partition from the session. If the partition is added again before that
    /// request, the leader does not treat it as new, and omits it from responses until it changes.
    pub fn is_forgetting(&self, key: Key) -> bool {
        self.is_established() && self.forgotten.contains(&key)
    }

    /// Whether the session has no partitions.
    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Adds a partition or updates its fetch state.
    pub fn want(&mut self, key: Key, sent: SentState) {
        let last = self.sent.get(&key);
        if last.is_some_and(|last| last.state == sent) && !self.forgotten.contains(&key) {
            return;
        }
        let entry = match last.filter(|last| last.sends_ahead && last.state.epoch == sent.epoch) {
            Some(last) => Entry { state: sent, ..*last },
            None => Entry { state: sent, since: self.number(self.epoch), sends_ahead: false },
        };
        self.sent.insert(&key, entry);
        self.forgotten.swap_remove(&key);
        self.changed.insert(key);
    }

    /// Sets whether the leader keeps sending a partition's records without waiting for the next fetch position.
    pub(super) fn set_sends_ahead(&mut self, key: Key, sends_ahead: bool) {
        if let Some(entry) = self.sent.get_mut(&key) {
            entry.sends_ahead = sends_ahead;
        }
    }

    /// Whether the next request lists or removes a partition.
    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty() || !self.forgotten.is_empty()
    }

    /// Returns the number of the latest request with this session epoch. Unlike epochs, the numbers never wrap around.
    fn number(&self, epoch: i32) -> i64 {
        let wraps = if epoch > self.epoch { self.wraps - 1 } else { self.wraps };
        wraps * i64::from(i32::MAX) + i64::from(epoch)
    }

    /// Removes a partition from the session.
    pub fn forget(&mut self, key: Key) {
        if self.sent.remove(&key).is_some() {
            self.changed.swap_remove(&key);
            self.forgotten.insert(key);
        }
    }

    /// Returns the request that ends the session, if there is one (KIP-227).
    pub fn closing(&self) -> Option<SessionRequest> {
        self.is_established().then(|| SessionRequest {
            id: self.id,
            epoch: -1,
            topics: Vec::new(),
            forgotten: Vec::new(),
        })
    }

    /// Builds the session's part of the next request.
    pub fn ask(&mut self, bytes_max: u32) -> SessionRequest {
        let is_full = !self.is_established();
        let changed = std::mem::take(&mut self.changed);
        let forgotten = std::mem::take(&mut self.forgotten);
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut name = |&(topic, index): &Key, entry: &Entry| {
            let sent = &entry.state;
            let partition = FetchPartition {
                partition: index,
                current_leader_epoch: sent.epoch,
                fetch_offset: sent.position.end,
                last_fetched_epoch: sent.position.last_epoch,
                log_start_offset: sent.position.start,
                high_watermark: sent.position.high_watermark,
                sends_ahead: entry.sends_ahead,
                awaits_epoch_start: sent.position.awaits_epoch_start,
                partition_max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
                ..Default::default()
            };
            match topics.last_mut() {
                Some(last) if last.topic_id == topic => last.partitions.push(partition),
                _ => {
                    topics.push(FetchTopic {
                        topic_id: topic,
                        partitions: vec![partition],
                        ..Default::default()
                    });
                }
            }
        };
        if is_full {
            for (key, entry) in self.sent.iter_mut() {
                (entry.since, entry.sends_ahead) = (0, false);
                name(&key, entry);
            }
        } else {
            changed
                .iter()
                .filter_map(|key| Some((key, self.sent.get(key)?)))
                .for_each(|(key, entry)| name(key, entry));
        }
        let forgotten = if is_full { Vec::new() } else { by_topic(&forgotten) };
        let asking = SessionRequest { id: self.id, epoch: self.epoch, topics, forgotten };
        if !is_full {
            self.wraps += i64::from(self.epoch == i32::MAX);
            self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        }
        asking
    }

    /// Returns the state that was last sent for a partition. Returns `None` if its fetch position was reset after the
    /// request at `epoch`, which makes the response to that request obsolete.
    pub fn sent(&self, key: &Key, epoch: i32) -> Option<&SentState> {
        self.sent.get(key).filter(|entry| entry.since <= self.number(epoch)).map(|entry| &entry.state)
    }

    /// Processes the session fields of the response to the request at `epoch`.
    ///
    /// # Errors
    /// The response's top-level error. The next request starts a new session, with the same partitions.
    pub fn answered(&mut self, epoch: i32, error: ErrorCode, id: i32) -> Result<(), ErrorCode> {
        match error {
            ErrorCode::None => {
                if epoch == 0 {
                    self.id = id;
                    self.epoch = i32::from(id != 0);
                    self.was_refused |= id == 0;
                }
                Ok(())
            }
            error => {
                // Keep the id if the leader still has the session: a full request with that id closes it.
                if error == ErrorCode::FetchSessionIdNotFound {
                    self.id = 0;
                }
                (self.epoch, self.was_refused) = (0, true);
                Err(error)
            }
        }
    }

    /// Empties the session after a lost connection, since the leader's state is unknown.
    pub fn lost(&mut self) {
        *self = Session { id: self.id, ..Session::default() };
    }
}

/// Whether an error only concerns the fetch session, so that a new one can start at once.
pub fn is_session_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError
    )
}

fn by_topic(keys: &Keys) -> Vec<ForgottenTopic> {
    let mut topics: Vec<ForgottenTopic> = Vec::new();
    for &(topic, index) in keys {
        match topics.last_mut() {
            Some(last) if last.topic_id == topic => last.partitions.push(index),
            _ => {
                topics.push(ForgottenTopic {
                    topic_id: topic,
                    partitions: vec![index],
                    ..Default::default()
                });
            }
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use chronik_types::{Offset, PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    fn key(index: i32) -> Key {
        (TopicId(Uuid::from_u128(9)), PartitionIndex(index))
    }

    fn ask(session: &mut Session, ends: &[(i32, i64)]) -> SessionRequest {
        for &(index, end) in ends {
            let position = Position {
                awaits_epoch_start: false,
                end: Offset(end),
                last_epoch: LeaderEpoch(2),
                start: Offset(0),
                high_watermark: Offset(0),
            };
            session.want(key(index), SentState { epoch: LeaderEpoch(3), position });
        }
        session.ask(100)
    }

    fn named(asking: &SessionRequest) -> Vec<i32> {
        asking.topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| one.partition.0)).collect()
    }

    #[test]
    fn a_session_names_what_has_changed() {
        let mut session = Session::default();
        let full = ask(&mut session, &[(0, 5), (1, 5)]);
        assert_eq!((full.id, full.epoch, named(&full)), (0, 0, vec![0, 1]));
        assert!(!session.is_established());
        session.answered(0, ErrorCode::None, 77).unwrap();
        let next = ask(&mut session, &[(0, 5), (1, 6)]);
        assert_eq!((next.id, next.epoch, named(&next)), (77, 1, vec![1]));
        session.forget(key(1));
        let behind = ask(&mut session, &[(0, 5), (2, 0)]);
        assert_eq!((behind.epoch, named(&behind)), (2, vec![2]));
        assert_eq!(behind.forgotten[0].partitions, [PartitionIndex(1)]);
        let idle = session.ask(100);
        assert!(idle.topics.is_empty() && idle.forgotten.is_empty() && idle.epoch == 3);
        session.forget(key(2));
        assert_eq!(named(&ask(&mut session, &[(2, 0)])), [2], "named again, and not forgotten");
    }

    #[test]
    fn an_answer_to_an_older_question_is_known_as_one() {
        let mut session = Session::default();
        ask(&mut session, &[(0, 5)]);
        session.answered(0, ErrorCode::None, 77).unwrap();
        // Pipelined requests: the second does not change partition 0, the third does.
        assert_eq!(ask(&mut session, &[(0, 5), (1, 0)]).epoch, 1);
        assert!(session.sent(&key(0), 0).is_some() && session.sent(&key(1), 0).is_none());
        assert_eq!(ask(&mut session, &[(0, 9), (1, 0)]).epoch, 2);
        assert!(session.sent(&key(0), 1).is_none(), "what answers the second request begins at offset 5");
        assert!(session.sent(&key(1), 1).is_some() && session.sent(&key(0), 2).is_some());
    }

    #[test]
    fn a_confirmation_voids_nothing_and_a_restart_everything_before_it() {
        for first in [1, i32::MAX - 1, i32::MAX] {
            let mut session = Session { id: 77, epoch: first, ..Session::default() };
            ask(&mut session, &[(0, 5)]);
            session.set_sends_ahead(key(0), true);
            let confirmation = ask(&mut session, &[(0, 6)]);
            assert!(confirmation.topics[0].partitions[0].sends_ahead);
            assert!([first, confirmation.epoch].iter().all(|epoch| session.sent(&key(0), *epoch).is_some()));
            session.forget(key(0));
            let restart = ask(&mut session, &[(0, 6)]);
            assert!(!restart.topics[0].partitions[0].sends_ahead);
            let valid =
                [first, confirmation.epoch, restart.epoch].map(|at| session.sent(&key(0), at).is_some());
            assert_eq!(valid, [false, false, true]);
        }
    }

    #[test]
    fn a_refused_session_is_started_again() {
        let mut session = Session::default();
        ask(&mut session, &[(0, 5)]);
        session.answered(0, ErrorCode::None, 77).unwrap();
        ask(&mut session, &[(0, 5)]);
        session.answered(1, ErrorCode::InvalidFetchSessionEpoch, 0).unwrap_err();
        assert!(!session.is_opening());
        let full = ask(&mut session, &[]);
        assert_eq!((full.id, full.epoch, named(&full)), (77, 0, vec![0]));
        session.answered(0, ErrorCode::FetchSessionIdNotFound, 0).unwrap_err();
        assert_eq!(ask(&mut session, &[(0, 5)]).id, 0);
        // Session id 0 means that the leader created no session, so the next request is a full fetch again.
        session.answered(0, ErrorCode::None, 0).unwrap();
        assert!(!session.is_established());
    }
}
