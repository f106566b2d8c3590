//! Incremental fetch sessions (KIP-227): a client lists its partitions once and then sends only changes, and the broker
//! reads only the partitions that have changed ([`session`]).
//!
//! A session belongs to one client and is addressed by id and epoch. A request with any epoch but the next one is
//! refused, so a lost response cannot leave the two sides with different partition sets. The cache is bounded
//! (`max.incremental.fetch.session.cache.slots`): when it is full and no session is stale, a consumer gets no session
//! and keeps sending full requests, while a follower evicts a consumer's session. Source: `kafka.server.FetchSession`.
//!
//! Unlike Kafka's, the cache is also bounded in bytes. A session cannot drop single partitions, since its client would
//! not list them again. So a session that is too large, or has many partitions that its client cannot read, is not
//! cached.

mod pending;
mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chronik_types::lock::{Mutex, MutexGuard};
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, Offset, PartitionIndex, PartitionOf, TopicId};
use indexmap::IndexMap;

use crate::watch::{LastFetch, PartitionFetch, Watch};
pub use session::{Requeue, Session};

/// A session must have been silent for this long before another may take its slot. A follower's session may replace a
/// consumer's at any time.
const EVICTION_AGE: Duration = Duration::from_mins(2);

/// The most memory that the sessions of all consumers may take, which is enough for about a million partitions. The
/// sessions of followers have a separate limit of the same size.
const CACHE_BYTES_MAX: usize = 256 << 20;

/// The epoch of a request that wants no session. If the request has a session id, that session is closed.
const FINAL_EPOCH: i32 = -1;
/// The epoch of a request that starts a session.
const INITIAL_EPOCH: i32 = 0;

/// How a fetch request and its response identify a topic: by id since version 13, by name before.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SessionTopic {
    Name(Arc<str>),
    Id(TopicId),
}

/// A partition of a session.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionKey {
    pub topic: SessionTopic,
    pub partition: PartitionIndex,
}

impl PartitionOf for PartitionKey {
    type Topic = SessionTopic;

    fn join(topic: SessionTopic, partition: PartitionIndex) -> Self {
        PartitionKey { topic, partition }
    }

    fn split(&self) -> (&SessionTopic, PartitionIndex) {
        (&self.topic, self.partition)
    }
}

/// The offsets reported for a partition. When they change, an incremental response includes the partition even without
/// records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedState {
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

/// The context of one fetch request: its session and how to respond.
pub struct FetchContext {
    session: Arc<Mutex<Session>>,
    /// The session's epoch after this request. A later request changes it and takes the session over.
    epoch: i32,
    /// The id to answer with; 0 without a session.
    pub session_id: i32,
    /// Whether the response has only the partitions that have changed.
    pub incremental: bool,
    /// Whether the partitions that are read must be watched for changes, because the session is cached.
    pub watches: bool,
    pub last_fetch: LastFetch,
    pub watch: Arc<Watch>,
}

/// The session part of a fetch request.
pub struct SessionRequest {
    pub session_id: i32,
    pub epoch: i32,
    /// Whether topics are identified by id, or `None` if the request names no topic.
    pub uses_topic_ids: Option<bool>,
    pub wanted: Vec<(PartitionKey, PartitionFetch)>,
    pub forgotten: Vec<PartitionKey>,
    /// The sender, if it is a follower. Its session takes priority over consumers' sessions.
    pub follower: Option<Follower>,
}

/// The broker that sends a follower's fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    pub id: NodeId,
    /// The broker epoch in the request; -1 if it has none.
    pub epoch: BrokerEpoch,
    /// Whether the broker is active with this epoch.
    pub is_eligible: bool,
}

/// All sessions of a node.
pub struct FetchSessions {
    slots: usize,
    sessions: Mutex<IndexMap<i32, Arc<Mutex<Session>>, foldhash::fast::FixedState>>,
    /// The memory that cached sessions take: those of consumers, and those of followers.
    bytes: [Arc<AtomicUsize>; 2],
}

/// Whether a partition exists, and the client may read it.
pub type IsReadable<'a> = &'a dyn Fn(&PartitionKey) -> bool;

impl FetchSessions {
    /// A cache with room for `slots` sessions.
    pub fn new(slots: usize) -> Self {
        FetchSessions { slots, sessions: Mutex::default(), bytes: Default::default() }
    }

    /// How many sessions there are.
    pub fn count(&self) -> usize {
        self.sessions.lock().len()
    }

    /// Resolves a request to the partitions it asks for.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH`, `FETCH_SESSION_TOPIC_ID_ERROR`.
    pub fn open(
        &self,
        request: SessionRequest,
        is_readable: IsReadable<'_>,
        now: Duration,
        random: u128,
    ) -> Result<FetchContext, ErrorCode> {
        if request.epoch == FINAL_EPOCH || request.epoch == INITIAL_EPOCH {
            self.close(request.session_id);
            let mut session = Session::new(&request, now);
            let [consumer_bytes, follower_bytes] = &self.bytes;
            let cache_bytes = if request.follower.is_some() { follower_bytes } else { consumer_bytes };
            if cache_bytes.load(Ordering::Relaxed) > CACHE_BYTES_MAX / 2 {
                self.evict(|session| is_stale(session, now));
            }
            if let Some(follower) = request.follower
                && request.epoch == INITIAL_EPOCH
            {
                // Evict this follower's old sessions. A broker that has restarted, or whose fetcher has ended, does not
                // close them.
                self.evict(|session| {
                    let former = session.follower.filter(|former| former.id == follower.id);
                    former.is_some_and(|former| former.epoch < follower.epoch || is_stale(session, now))
                });
            }
            let is_wanted = request.epoch == INITIAL_EPOCH && session.enter_cache(cache_bytes, is_readable);
            let session = Arc::new(Mutex::new(session));
            let id = if is_wanted { self.keep(&session, now, random) } else { None };
            return Ok(FetchContext::new(session, id.unwrap_or(0), false));
        }
        let session = self.sessions.lock().get(&request.session_id).cloned();
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut locked = session.lock();
        locked.advance(&request, is_readable, now)?;
        let fits = locked.fits_cache();
        drop(locked);
        if !fits {
            self.close(request.session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok(FetchContext::new(session, request.session_id, true))
    }

    /// Removes a session from the cache. Does nothing for the id 0, which means no session.
    pub fn close(&self, session_id: i32) {
        if session_id != 0 {
            // Dropping a session visits its partitions, so the cache is unlocked first.
            let closed = self.sessions.lock().swap_remove(&session_id);
            drop(closed);
        }
    }

    /// Removes the sessions for which `is_evicted` is true, except those that are locked by a request.
    fn evict(&self, is_evicted: impl Fn(&Session) -> bool) {
        let mut evicted = Vec::new();
        self.sessions.lock().retain(|_, session| {
            let goes = session.try_lock().is_some_and(|session| is_evicted(&session));
            if goes {
                evicted.push(Arc::clone(session));
            }
            !goes
        });
    }

    /// Adds a session to the cache, evicting another if needed. Returns its id, or `None` if there is no slot.
    fn keep(&self, session: &Arc<Mutex<Session>>, now: Duration, random: u128) -> Option<i32> {
        let is_follower = session.lock().follower.is_some();
        let mut evicted = None;
        let mut sessions = self.sessions.lock();
        if sessions.len() >= self.slots {
            let stale = sessions.iter().find(|(_, session)| {
                session.try_lock().is_some_and(|session| {
                    is_stale(&session, now) || (is_follower && session.follower.is_none())
                })
            });
            let stale = stale.map(|(&id, _)| id)?;
            evicted = sessions.swap_remove(&stale);
        }
        let mut id = (random as i32) & i32::MAX;
        while id == 0 || sessions.contains_key(&id) {
            id = id.wrapping_add(1) & i32::MAX;
        }
        sessions.insert(id, Arc::clone(session));
        assert!(sessions.len() <= self.slots, "the cache never has more sessions than slots");
        drop(sessions);
        drop(evicted);
        Some(id)
    }
}

impl FetchContext {
    fn new(session: Arc<Mutex<Session>>, session_id: i32, incremental: bool) -> FetchContext {
        let (epoch, last_fetch, watch) = {
            let session = session.lock();
            (session.epoch, session.last_fetch.clone(), Arc::clone(&session.watch))
        };
        let watches = session_id != 0;
        FetchContext { session, epoch, session_id, incremental, watches, last_fetch, watch }
    }

    /// Locks the session. Returns `None` if a later request has taken it over.
    pub fn session(&self) -> Option<MutexGuard<'_, Session>> {
        Some(self.session.lock()).filter(|session| session.epoch == self.epoch)
    }
}

fn is_stale(session: &Session, now: Duration) -> bool {
    now.saturating_sub(session.last_fetch.get()) > EVICTION_AGE
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chronik_types::LeaderEpoch;

    use crate::watch::PartitionEvent;

    fn key(partition: i32) -> PartitionKey {
        PartitionKey { topic: SessionTopic::Name("t".into()), partition: PartitionIndex(partition) }
    }

    fn wanted(offset: i64) -> PartitionFetch {
        PartitionFetch {
            fetch_offset: Offset(offset),
            high_watermark: crate::watch::NO_HIGH_WATERMARK,
            awaits_epoch_start: false,
            cursor: crate::watch::Cursor::RESTART,
            max_bytes: 1000,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset::NONE,
        }
    }

    fn request(session_id: i32, epoch: i32, partitions: &[i32]) -> SessionRequest {
        SessionRequest {
            session_id,
            epoch,
            uses_topic_ids: Some(false),
            wanted: partitions.iter().map(|&partition| (key(partition), wanted(0))).collect(),
            forgotten: Vec::new(),
            follower: None,
        }
    }

    const ALL: IsReadable<'static> = &|_| true;
    const REPORTED: ReportedState = ReportedState { high_watermark: Offset(5), log_start_offset: Offset(0) };

    /// The partitions that a fetch checks.
    fn pending(context: &FetchContext) -> Vec<i32> {
        let mut session = context.session().unwrap();
        session.begin_pass(false);
        let slots: Vec<u32> = std::iter::from_fn(|| session.take_pending()).collect();
        slots.iter().filter_map(|at| Some(session.slot(*at)?.key.partition.0)).collect()
    }

    fn of_follower(epoch: i64, is_eligible: bool, request: SessionRequest) -> SessionRequest {
        let follower = Follower { id: NodeId(2), epoch: BrokerEpoch(epoch), is_eligible };
        SessionRequest { follower: Some(follower), ..request }
    }

    fn keep(context: &FetchContext, slots: &[u32]) {
        let mut session = context.session().unwrap();
        for at in slots {
            session.keep(*at);
        }
    }

    #[test]
    fn only_changed_partitions_are_read() {
        let sessions = FetchSessions::new(10);
        let full = sessions.open(request(0, 0, &[0, 1, 2]), ALL, Duration::ZERO, 7).unwrap();
        assert!(!full.incremental && full.session_id == 7);
        assert_eq!(pending(&full), [0, 1, 2]);
        let next = sessions.open(request(7, 1, &[]), ALL, Duration::ZERO, 0).unwrap();
        assert!(next.incremental && pending(&next).is_empty());
        next.watch.note(2, PartitionEvent::Committed);
        next.watch.note(2, PartitionEvent::Committed);
        assert_eq!(pending(&next), [2]);
        let named = sessions.open(request(7, 2, &[1, 5]), ALL, Duration::ZERO, 0).unwrap();
        assert!(next.session().is_none(), "another request has come");
        assert_eq!(pending(&named), [1, 5]);
        keep(&named, &[0]);
        let forgets = SessionRequest { forgotten: vec![key(0), key(1)], ..request(7, 3, &[]) };
        let last = sessions.open(forgets, ALL, Duration::ZERO, 0).unwrap();
        assert!(pending(&last).is_empty());
        assert_eq!(last.session().unwrap().count(), 2);
        let reused = sessions.open(request(7, 4, &[8]), ALL, Duration::ZERO, 0).unwrap();
        assert_eq!(pending(&reused), [8]);
        assert_eq!(reused.session().unwrap().slots(), 4);
    }

    #[test]
    fn a_session_reports_only_changes() {
        let sessions = FetchSessions::new(10);
        let full = sessions.open(request(0, 0, &[0, 1]), ALL, Duration::ZERO, 7).unwrap();
        let mut session = full.session().unwrap();
        session.set_reported(0, Some(REPORTED));
        session.set_reported(1, None);
        assert!(!session.slot(0).unwrap().has_changed(REPORTED));
        assert!(session.slot(1).unwrap().has_changed(REPORTED), "it failed before");
        assert!(
            session.slot(0).unwrap().has_changed(ReportedState { high_watermark: Offset(6), ..REPORTED })
        );
        drop(session);
        let named = sessions.open(request(7, 1, &[0]), ALL, Duration::ZERO, 0).unwrap();
        assert!(
            !named.session().unwrap().slot(0).unwrap().has_changed(REPORTED),
            "it was named again, and is as it was"
        );
    }

    #[test]
    fn a_busy_partition_goes_to_the_end_of_the_line() {
        let sessions = FetchSessions::new(10);
        let full = sessions.open(request(0, 0, &[0, 1, 2]), ALL, Duration::ZERO, 7).unwrap();
        assert_eq!(pending(&full), [0, 1, 2]);
        keep(&full, &[0, 1, 2]);
        full.session().unwrap().answered([(0, Requeue::AtEnd), (1, Requeue::InPlace), (2, Requeue::InPlace)]);
        let next = sessions.open(request(7, 1, &[]), ALL, Duration::ZERO, 0).unwrap();
        assert_eq!(pending(&next), [1, 2, 0]);
    }

    #[test]
    fn every_partition_learns_that_a_follower_has_become_eligible() {
        let sessions = FetchSessions::new(10);
        let open = |request| pending(&sessions.open(request, ALL, Duration::ZERO, 7).unwrap());
        assert_eq!(open(of_follower(1, false, request(0, 0, &[0, 1]))), [0, 1]);
        assert!(open(of_follower(1, false, request(7, 1, &[]))).is_empty());
        assert_eq!(open(of_follower(1, true, request(7, 2, &[]))), [0, 1]);
        assert!(open(of_follower(1, true, request(7, 3, &[]))).is_empty());
    }

    #[test]
    fn a_restarted_follower_leaves_no_session_behind() {
        let sessions = FetchSessions::new(10);
        let open = |request| sessions.open(request, ALL, Duration::ZERO, 7).map(|_| sessions.count());
        assert_eq!(open(request(0, 0, &[0])), Ok(1));
        assert_eq!(open(of_follower(1, true, request(0, 0, &[0]))), Ok(2));
        assert_eq!(open(of_follower(1, true, request(0, 0, &[1]))), Ok(3), "a second fetcher");
        assert_eq!(open(of_follower(5, true, request(0, 0, &[0]))), Ok(2));
    }

    #[test]
    fn a_session_outlives_most_of_its_partitions_and_pays_for_their_slots() {
        let sessions = FetchSessions::new(10);
        let open = |request| {
            sessions.open(request, ALL, Duration::ZERO, 7).unwrap();
            sessions.bytes[0].load(Ordering::Relaxed)
        };
        let many: Vec<i32> = (0..3000).collect();
        let bytes = open(request(0, 0, &many));
        let forgets = SessionRequest { forgotten: (1..3000).map(key).collect(), ..request(7, 1, &[]) };
        assert_eq!(open(forgets), bytes - 2999, "only the names are freed");
        assert_eq!(open(request(7, 2, &many)), bytes);
    }

    #[test]
    fn wrong_ids_and_epochs_are_refused() {
        let sessions = FetchSessions::new(10);
        sessions.open(request(0, 0, &[0]), ALL, Duration::ZERO, 7).unwrap();
        let refused = |id, epoch| sessions.open(request(id, epoch, &[]), ALL, Duration::ZERO, 0).err();
        assert_eq!(refused(8, 1), Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(refused(7, 2), Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(refused(7, 1), None);
        assert_eq!(refused(7, 1), Some(ErrorCode::InvalidFetchSessionEpoch), "a repeated request is refused");
    }

    #[test]
    fn a_full_cache_gives_up_only_stale_sessions() {
        let sessions = FetchSessions::new(1);
        assert_eq!(sessions.open(request(0, 0, &[0]), ALL, Duration::ZERO, 7).unwrap().session_id, 7);
        let young = Duration::from_mins(1);
        assert_eq!(sessions.open(request(0, 0, &[0]), ALL, young, 9).unwrap().session_id, 0);
        let stale = Duration::from_secs(121);
        assert_eq!(sessions.open(request(0, 0, &[0]), ALL, stale, 9).unwrap().session_id, 9);
        let follower = of_follower(1, true, request(0, 0, &[0]));
        assert_eq!(sessions.open(follower, ALL, stale, 11).unwrap().session_id, 11);
        assert_eq!(sessions.open(request(0, 0, &[0]), ALL, stale, 12).unwrap().session_id, 0);
        assert_eq!(sessions.count(), 1);
    }

    #[test]
    fn closing_frees_the_slot() {
        let sessions = FetchSessions::new(1);
        sessions.open(request(0, 0, &[0]), ALL, Duration::ZERO, 7).unwrap();
        assert_eq!(
            sessions.open(request(7, FINAL_EPOCH, &[0]), ALL, Duration::ZERO, 0).unwrap().session_id,
            0
        );
        assert_eq!(sessions.count(), 0);
    }

    #[test]
    fn a_session_with_many_unreadable_partitions_is_not_kept() {
        let sessions = FetchSessions::new(10);
        let open = |request| {
            let opened = sessions.open(request, &|key| key.partition.0 < 5, Duration::ZERO, 7);
            opened.map(|context| context.session_id)
        };
        let many: Vec<i32> = (0..1000).collect();
        assert_eq!((open(request(0, 0, &many)), open(request(0, 0, &[5]))), (Ok(0), Ok(0)));
        assert_eq!(open(request(0, 0, &[0, 5, 6])), Ok(7), "a few are usual");
        assert_eq!(open(request(7, 1, &many)), Err(ErrorCode::FetchSessionIdNotFound));
        assert_eq!((sessions.count(), sessions.bytes[0].load(Ordering::Relaxed)), (0, 0));
    }

    #[test]
    fn the_cache_is_bounded_in_bytes() {
        let sessions = FetchSessions::new(10);
        sessions.bytes[0].store(CACHE_BYTES_MAX - 1000, Ordering::Relaxed);
        let id = |request| sessions.open(request, ALL, Duration::ZERO, 7).unwrap().session_id;
        assert_eq!(id(request(0, 0, &[0, 1, 2, 3, 4])), 0);
        assert_eq!(id(request(0, 0, &[0, 0, 0, 0, 0])), 7, "a partition counts once");
    }
}
