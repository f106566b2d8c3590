//! The two clusters never allocate the same producer id. Otherwise one producer's batches would be mistaken for the
//! other's duplicates. A cluster never reuses the id of a topic that it has deleted. Otherwise an offline replica or
//! the tiered storage catalog would bring the deleted records back.

use chronik_types::{ProducerId, TopicId};

use super::{History, Side};
use crate::invariants::Violation;

const INVARIANT: &str = "ids are unique";

pub(super) fn check_topic(
    history: &mut History,
    side: Side,
    before: Option<TopicId>,
    now: Option<TopicId>,
) -> Result<(), Violation> {
    if before != now
        && let Some(id) = before
    {
        history.deleted.insert((side, id));
    }
    match now.filter(|id| history.deleted.contains(&(side, *id))) {
        Some(id) => {
            Err(Violation::new(INVARIANT, format!("the deleted topic id {id} returns to cluster {side}")))
        }
        None => Ok(()),
    }
}

impl History {
    /// Checks the id that a cluster gives to an idempotent producer.
    ///
    /// # Errors
    /// The other cluster has given out the same id.
    pub fn check_producer_id(&mut self, side: Side, id: ProducerId) -> Result<(), Violation> {
        if self.producer_ids.insert(id, side) == Some(1 - side) {
            return Err(Violation::new(
                INVARIANT,
                format!("both clusters give out the producer id {}", id.0),
            ));
        }
        Ok(())
    }
}
