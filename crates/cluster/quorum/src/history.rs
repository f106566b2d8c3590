//! Detects whether two copies of the metadata log have the same history (docs/design/quorum-recovery.md).
//!
//! Raft assumes that two logs with a record of the same epoch and offset are equal up to that record. This no longer
//! holds once controllers have lost their disks or were restored from backups, since they then reuse epochs. Each
//! election is therefore also identified by the timestamp of its leader-change record. Nodes send their latest
//! elections with each request to the quorum, and a snapshot carries the elections that it covers. Kafka's nodes and
//! snapshots carry none, and match any history.

use std::fmt::Write;

use chronik_log::{Bounds, LogBounds, LogError};
use chronik_raft::is_recovered_since;
use chronik_records::batch::BatchIter;
use chronik_types::{LeaderEpoch, Millis, Name, Offset, PartitionIndex, TopicId};

/// How many elections a node remembers.
const KEPT_MAX: usize = 256;
/// How many of the latest elections a request carries.
const SENT_MAX: usize = 16;
/// The key in the log bounds file under which `end` stores an offset that is known to be committed.
const COMMITTED_SLOT: PartitionIndex = PartitionIndex(-3);
/// The key in the log bounds file that stores the metadata [`Position`] which the directory's logs reflect.
const FOLLOWED_SLOT: PartitionIndex = PartitionIndex(-4);

/// The first record of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Election {
    epoch: LeaderEpoch,
    offset: Offset,
    timestamp: Millis,
}

/// The identity of a node's copy of the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// When the log began, or was last recovered.
    pub(crate) began: Option<Millis>,
    /// The epoch in which the log ended before the first of `elections`.
    base_epoch: LeaderEpoch,
    /// The latest elections, without a gap. The last ones may be uncommitted.
    elections: Vec<Election>,
    /// The log is committed at least up to here.
    pub(crate) committed: Offset,
    /// Whether the node has been part of a working quorum at any time since its process started. If so, it refuses to
    /// join a recovered quorum.
    pub(crate) is_in_use: bool,
}

/// How a peer's history relates to this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// No difference between the histories is known.
    Same,
    /// This node is in a recovered quorum, which the peer has not joined yet.
    Older,
    /// The peer is in a recovered quorum, which this node has not joined yet.
    Newer,
    Different,
}

/// A committed offset in one history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    end: Offset,
    /// The timestamp of the last election before `end`.
    elected: Millis,
}

impl Position {
    /// A position that no history has reached.
    pub const UNREACHED: Position = Position { end: Offset(i64::MAX), elected: Millis(0) };

    /// Returns the position of the metadata that a log directory's logs reflect, if `bounds` records it.
    pub fn of_directory(bounds: &LogBounds) -> Option<Position> {
        let Bounds { start, end } = bounds.get(TopicId::METADATA, FOLLOWED_SLOT)?;
        Some(Position { end, elected: Millis(start.0) })
    }

    /// Records in `bounds` the position of the metadata that a log directory's logs reflect; `None` means unknown.
    /// Blocks on disk I/O, but does not sync.
    pub fn note_in_directory(position: Option<Position>, bounds: &LogBounds) {
        match position {
            None => bounds.forget(TopicId::METADATA, FOLLOWED_SLOT),
            Some(Position { end, elected }) => {
                bounds.note(TopicId::METADATA, FOLLOWED_SLOT, Bounds { start: Offset(elected.0), end });
            }
        }
    }
}

impl History {
    /// Returns the history of a snapshot that ends at `end` in `epoch`, from the text in its header.
    pub(crate) fn of_snapshot(text: Option<&str>, end: Offset, epoch: LeaderEpoch) -> History {
        let unknown = History { base_epoch: epoch, committed: end, ..History::default() };
        text.and_then(History::decode).unwrap_or(unknown)
    }

    /// Returns a new history, which begins with a recovered snapshot.
    pub(crate) fn recovered(end: Offset, epoch: LeaderEpoch, now: Millis) -> History {
        let elections = vec![Election { epoch, offset: end.plus(-1), timestamp: now }];
        History { began: Some(now), base_epoch: epoch, elections, committed: end, is_in_use: false }
    }

    /// Whether the log has no record.
    pub fn is_empty(&self) -> bool {
        self.epoch() == LeaderEpoch(0)
    }

    /// The epoch in which the log ends.
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.elections.last().map_or(self.base_epoch, |last| last.epoch)
    }

    /// Notes the elections in batches that are appended to the log.
    pub(crate) fn append(&mut self, batches: &[u8]) {
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let header = batch.header();
            if header.is_control() && header.leader_epoch() > self.epoch() {
                self.push(Election {
                    epoch: header.leader_epoch(),
                    offset: header.base_offset(),
                    timestamp: header.max_timestamp(),
                });
            }
        }
    }

    fn push(&mut self, election: Election) {
        if election.offset == Offset::ZERO {
            self.began = Some(election.timestamp);
        }
        if self.elections.len() >= KEPT_MAX {
            self.base_epoch = self.elections.remove(0).epoch;
        }
        self.elections.push(election);
    }

    /// Forgets the elections at offset `end` and above.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.elections.retain(|election| election.offset < end);
        self.began.take_if(|_| end == Offset::ZERO);
    }

    fn election_before(&self, end: Offset) -> Option<&Election> {
        self.elections.iter().rfind(|election| election.offset < end)
    }

    /// Returns the position of a committed offset, unless its election is unknown.
    pub fn position(&self, end: Offset) -> Option<Position> {
        self.election_before(end).map(|election| Position { end, elected: election.timestamp })
    }

    /// Whether the log up to `end` is known to have passed through `position`.
    pub fn has_passed(&self, position: Position, end: Offset) -> bool {
        position.end <= end && self.position(position.end) == Some(position)
    }

    pub(crate) fn relation(&self, peer: &History) -> Relation {
        if is_recovered_since(peer.epoch(), self.epoch()) {
            return if peer.is_in_use { Relation::Different } else { Relation::Older };
        }
        if is_recovered_since(self.epoch(), peer.epoch()) {
            return if self.is_in_use { Relation::Different } else { Relation::Newer };
        }
        let shared = self.committed.min(peer.committed);
        let has_other_leader = |theirs: &Election| {
            let own = self.elections.binary_search_by_key(&theirs.epoch, |own| own.epoch);
            own.is_ok_and(|at| self.elections[at] != *theirs)
        };
        let differs = peer.elections.iter().any(has_other_leader)
            || are_different(self.election_before(shared), peer.election_before(shared))
            || (shared > Offset::ZERO && are_different(self.began, peer.began));
        if differs { Relation::Different } else { Relation::Same }
    }

    /// Encodes the history for a request, with only the latest elections.
    pub(crate) fn for_request(&self) -> Name {
        self.encode(self.elections.len().saturating_sub(SENT_MAX))
    }

    /// Encodes the history for the header of a snapshot that ends at `end`.
    pub(crate) fn for_snapshot(&self, end: Offset) -> Name {
        let mut covered = History { committed: end, is_in_use: false, ..self.clone() };
        covered.truncate(end);
        covered.encode(0)
    }

    /// Writes `BEGAN COMMITTED IN_USE BASE_EPOCH`, and `EPOCH OFFSET TIMESTAMP` for each election from index `first`
    /// on.
    fn encode(&self, first: usize) -> Name {
        let began = self.began.map_or(-1, |began| began.0);
        let base_epoch = self.elections[..first].last().map_or(self.base_epoch, |last| last.epoch);
        let mut text = format!("{began} {} {} {base_epoch}", self.committed, u8::from(self.is_in_use));
        for Election { epoch, offset, timestamp } in &self.elections[first..] {
            write!(text, " {epoch} {offset} {}", timestamp.0).expect("a string takes all");
        }
        text.into()
    }

    pub(crate) fn decode(text: &str) -> Option<History> {
        let numbers: Vec<i64> = text.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
        let (&[began, committed, is_in_use, base_epoch], rest) = numbers.split_first_chunk()?;
        let (elections, []) = rest.as_chunks::<3>() else { return None };
        let election = |&[epoch, offset, timestamp]: &[i64; 3]| {
            let epoch = LeaderEpoch(epoch.try_into().ok()?);
            Some(Election { epoch, offset: Offset(offset), timestamp: Millis(timestamp) })
        };
        Some(History {
            began: (began >= 0).then_some(Millis(began)),
            base_epoch: LeaderEpoch(base_epoch.try_into().ok()?),
            elections: elections.iter().map(election).collect::<Option<_>>()?,
            committed: Offset(committed),
            is_in_use: is_in_use != 0,
        })
    }
}

fn are_different<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

/// Records that the log is committed and durable up to `end`. The bounds file is not synced, so after a power failure
/// it may hold a lower offset.
pub(crate) fn note_committed(bounds: &LogBounds, end: Offset) {
    bounds.note(TopicId::METADATA, COMMITTED_SLOT, Bounds { start: Offset::ZERO, end });
}

/// Returns the committed offset that the previous run recorded, lowered to `log_end` if the log has lost its tail. The
/// records that later replace that tail may be uncommitted.
pub(crate) fn read_committed(bounds: &LogBounds, log_end: Offset) -> Result<Offset, LogError> {
    let noted = bounds.get(TopicId::METADATA, COMMITTED_SLOT).unwrap_or_default().end;
    if noted > log_end {
        bounds.lower(TopicId::METADATA, COMMITTED_SLOT, Bounds { start: Offset::ZERO, end: log_end })?;
    }
    Ok(noted.min(log_end))
}

#[cfg(test)]
mod tests {
    use chronik_raft::RECOVERY_EPOCHS;

    use super::*;

    /// Builds a history from elections given as (epoch, offset, timestamp).
    fn history(elections: &[(i32, i64, i64)], committed: i64) -> History {
        let mut history = History { committed: Offset(committed), ..History::default() };
        for &(epoch, offset, at) in elections {
            history.push(Election {
                epoch: LeaderEpoch(epoch),
                offset: Offset(offset),
                timestamp: Millis(at),
            });
        }
        history
    }

    fn relation(own: &History, peer: &History) -> Relation {
        own.relation(&History::decode(&peer.for_request()).unwrap())
    }

    #[test]
    fn copies_differ_only_if_raft_cannot_explain_it() {
        let own = history(&[(1, 0, 100), (3, 50, 300)], 80);
        for (peer, expected, what) in [
            (history(&[], 0), Relation::Same, "empty"),
            (history(&[(1, 0, 100)], 40), Relation::Same, "behind"),
            (history(&[(1, 0, 100), (2, 45, 200)], 45), Relation::Same, "an election that was not committed"),
            (history(&[(2, 0, 200)], 0), Relation::Same, "likewise, at the very start"),
            (History::of_snapshot(None, Offset(70), LeaderEpoch(3)), Relation::Same, "Kafka's snapshot"),
            (history(&[(1, 0, 900)], 0), Relation::Different, "formatted again"),
            (history(&[(4, 0, 900)], 5), Relation::Different, "likewise, in a later epoch"),
            (history(&[(1, 0, 100), (3, 50, 900)], 50), Relation::Different, "an epoch that is used again"),
            (history(&[(1, 0, 100), (4, 40, 900)], 41), Relation::Different, "set back"),
            (history(&[(1, 0, 100), (3, 50, 300), (4, 79, 900)], 99), Relation::Different, "by one record"),
        ] {
            assert_eq!((relation(&own, &peer), relation(&peer, &own)), (expected, expected), "{what}");
        }
    }

    #[test]
    fn only_a_node_without_a_quorum_joins_a_recovered_one() {
        let recovered = |at| History::recovered(Offset(1000), LeaderEpoch(RECOVERY_EPOCHS), Millis(at));
        let mut old = history(&[(1, 0, 100)], 80);
        assert_eq!(relation(&recovered(5), &old), Relation::Older);
        assert_eq!(relation(&old, &recovered(5)), Relation::Newer);
        old.is_in_use = true;
        assert_eq!(relation(&recovered(5), &old), Relation::Different);
        assert_eq!(relation(&old, &recovered(5)), Relation::Different);
        assert_eq!(relation(&recovered(5), &recovered(6)), Relation::Different, "recovered on two nodes");
    }

    #[test]
    fn a_snapshot_keeps_the_positions_that_it_covers() {
        let own = history(&[(1, 0, 100), (3, 50, 300), (4, 90, 400)], 95);
        let text = own.for_snapshot(Offset(80));
        let loaded = History::of_snapshot(Some(&text), Offset(80), LeaderEpoch(3));
        let has_passed = |of: &History, end| loaded.has_passed(of.position(Offset(end)).unwrap(), Offset(80));
        assert!(has_passed(&own, 20) && has_passed(&own, 80));
        assert!(!has_passed(&own, 85), "the snapshot is older");
        assert!(!has_passed(&history(&[(1, 0, 100)], 60), 60), "another history");
    }
}
