//! Exclusive ownership (Kafka's group protocols, KIP-848): a partition has at most one owner per group generation or
//! member epoch. In the consumer protocol, a member with a live session also keeps a partition until it has revoked it.
//!
//! An assignment counts from when the member gets the response. A static member is one owner across its incarnations.
//! The second rule is only checked within one coordinator: a deposed coordinator may still answer heartbeats from
//! memory, as in Kafka, and the new coordinator need not honour those responses.

use std::time::Duration;

use chronik_types::SortedMap;

use crate::Violation;

/// The session and rebalance timeouts of a consumer protocol member.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// `group.consumer.session.timeout.ms`.
    pub session: Duration,
    /// The member's `RebalanceTimeoutMs`.
    pub rebalance: Duration,
}

/// A member's assignment.
#[derive(Clone, Debug)]
pub struct Assignment<'a> {
    /// The generation, or the member's epoch.
    pub generation: i32,
    /// The member.
    pub owner: &'a str,
    /// The assigned partitions.
    pub partitions: &'a [i32],
    /// Whether the member must revoke other partitions. Its rebalance timeout may have started with a response that it
    /// never received, and on expiry it loses all partitions.
    pub revokes: bool,
    /// The coordinator that sent the assignment.
    pub by: &'a str,
    /// When the heartbeat was sent.
    pub asked: Duration,
    /// When the response arrived.
    pub now: Duration,
}

/// A partition's current owner, who has not revoked it.
#[derive(Debug)]
struct Hold {
    owner: String,
    /// When the owner sent the last heartbeat that confirmed its ownership.
    confirmed: Duration,
}

/// The ownership history of a group's partitions.
#[derive(Debug, Default)]
pub struct Owners {
    /// The owner for each generation and partition.
    owners: SortedMap<(i32, i32), String>,
    held: SortedMap<i32, Hold>,
    /// When each owner sent its last answered heartbeat, and to which coordinator.
    heard: SortedMap<String, (Duration, String)>,
}

impl Owners {
    /// Records that a member was assigned these partitions.
    ///
    /// # Errors
    /// Another member owns one of them in the same generation.
    pub fn owns(&mut self, generation: i32, member: &str, partitions: &[i32]) -> Result<(), Violation> {
        for &partition in partitions {
            let owner = self.owners.entry((generation, partition)).or_insert_with(|| member.to_owned());
            if owner != member {
                let what =
                    format!("partition {partition} is {owner}'s and {member}'s in generation {generation}");
                return Err(Violation::new("one owner", what));
            }
        }
        Ok(())
    }

    /// Records and checks a consumer protocol member's new or confirmed assignment.
    ///
    /// # Errors
    /// As [`Owners::owns`], or another member still holds one of the partitions.
    pub fn check_held(&mut self, received: &Assignment<'_>, timeouts: Timeouts) -> Result<(), Violation> {
        self.heard.insert(received.owner.to_owned(), (received.asked, received.by.to_owned()));
        let mut found = self.owns(received.generation, received.owner, received.partitions);
        if received.now >= received.asked + timeouts.session.min(timeouts.rebalance) {
            // The response took so long that the coordinator may have removed the member meanwhile.
            return found;
        }
        for &partition in received.partitions {
            if let Some(held) = self.held.get(&partition)
                && held.owner != received.owner
                && let Some((heard, by)) = self.heard.get(&held.owner)
                && by == received.by
                && received.now < (*heard + timeouts.session).min(held.confirmed + timeouts.rebalance)
            {
                let what = format!(
                    "partition {partition} is given to {} in epoch {}, and {} did not give it up",
                    received.owner, received.generation, held.owner
                );
                found = Err(Violation::new("one owner", what));
            }
            let before =
                self.held.get(&partition).filter(|held| received.revokes && held.owner == received.owner);
            let confirmed = before.map_or(received.asked, |held| held.confirmed);
            self.held.insert(partition, Hold { owner: received.owner.to_owned(), confirmed });
        }
        found
    }

    /// Records that a member releases all of its partitions except `keeps`.
    pub fn gives_up(&mut self, member: &str, keeps: &[i32]) {
        self.held.retain(|partition, held| held.owner != member || keeps.contains(partition));
    }

    /// Returns the newest generation in which a partition was assigned, or -1 if there is none.
    pub fn newest(&self) -> i32 {
        self.owners.keys().next_back().map_or(-1, |&(generation, _)| generation)
    }

    /// The newest generation in which another member got the partition; -1 for none.
    pub fn newest_other(&self, partition: i32, member: &str) -> i32 {
        let others = self.owners.iter().rev().filter(|((_, of), owner)| *of == partition && *owner != member);
        others.map(|(&(generation, _), _)| generation).next().unwrap_or(-1)
    }

    /// Returns the number of generations in which any partition was assigned.
    pub fn generations(&self) -> u64 {
        let mut known: Vec<i32> = self.owners.keys().map(|&(generation, _)| generation).collect();
        known.dedup();
        known.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_owners_are_found() {
        let mut owners = Owners::default();
        assert!(owners.owns(1, "a", &[0, 1]).is_ok() && owners.owns(1, "b", &[2]).is_ok());
        assert!(owners.owns(2, "b", &[0, 1, 2]).is_ok(), "the next generation is another matter");
        assert!(owners.owns(1, "a", &[0]).is_ok(), "it may be told twice");
        assert!(owners.owns(2, "a", &[1]).is_err());
        assert_eq!((owners.newest(), owners.newest_other(1, "b"), owners.newest_other(2, "b")), (2, 1, -1));
        assert_eq!(owners.generations(), 2);
    }

    #[test]
    fn a_partition_that_was_not_given_up_is_found() {
        const TIMEOUTS: Timeouts =
            Timeouts { session: Duration::from_secs(3), rebalance: Duration::from_secs(5) };
        let received = |generation, owner: &'static str, by: &'static str, asked, now| Assignment {
            generation,
            owner,
            partitions: &[0],
            revokes: false,
            by,
            asked: Duration::from_secs(asked),
            now: Duration::from_secs(now),
        };
        let begin = || {
            let mut owners = Owners::default();
            assert!(owners.check_held(&received(1, "a", "n1", 10, 11), TIMEOUTS).is_ok());
            owners
        };
        assert!(begin().check_held(&received(2, "b", "n1", 11, 12), TIMEOUTS).is_err());
        assert!(begin().check_held(&received(2, "b", "n1", 11, 13), TIMEOUTS).is_ok(), "its session is over");
        assert!(begin().check_held(&received(2, "b", "n2", 11, 12), TIMEOUTS).is_ok(), "another coordinator");
        assert!(
            begin().check_held(&received(2, "b", "n1", 8, 11), TIMEOUTS).is_ok(),
            "the answer is out of date"
        );
        for revokes in [false, true] {
            let mut owners = begin();
            let again = Assignment { revokes, ..received(1, "a", "n1", 13, 13) };
            assert!(owners.check_held(&again, TIMEOUTS).is_ok());
            let next = owners.check_held(&received(2, "b", "n1", 15, 15), TIMEOUTS);
            assert_eq!(next.is_ok(), revokes, "its time to give up others may have begun long ago");
        }
        let mut owners = begin();
        owners.gives_up("a", &[0]);
        assert!(owners.check_held(&received(2, "b", "n1", 11, 12), TIMEOUTS).is_err(), "it keeps it");
        let mut owners = begin();
        owners.gives_up("a", &[1]);
        assert!(owners.check_held(&received(2, "b", "n1", 11, 12), TIMEOUTS).is_ok());
    }
}
