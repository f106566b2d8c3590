//! Counts the paused and blocked records of a share partition in the node's budget (docs/design/budget.md).
//!
//! The memory is charged to the principal whose session opened the share partition. Once that principal has used up its
//! part of the budget, its share partitions stop growing, and large ones are not loaded.

use chronik_replica::share::SharePartition;
use chronik_runtime::budget::{Budget, Kept};
use chronik_runtime::owner::Party;
use chronik_types::Name;
use chronik_types::share::StateBatch;

/// Sizes are rounded down to this, so that a small share partition is always served.
const UNIT_BYTES: usize = 32 << 10;

pub(super) struct Memory(Kept);

impl Memory {
    pub(super) fn new(budget: &Budget, principal: &Name) -> Memory {
        Memory(budget.keep(Party::Queues(principal.clone()), 0))
    }

    /// Takes the memory for loading a stored state. Returns whether there is enough.
    pub(super) fn admit(&mut self, stored: &[StateBatch]) -> bool {
        self.resize(SharePartition::loading_memory(stored))
    }

    /// Reserves the memory that the share partition's state machine uses now, and tells it whether it may grow.
    pub(super) fn follow(&mut self, machine: &mut SharePartition) {
        let bytes = machine.deferral_memory();
        let fits = self.resize(bytes.unwrap_or(0));
        machine.set_capped(bytes.is_some() && !(fits && self.0.has_room()));
    }

    pub(super) fn release(&mut self) {
        self.0.resize(0);
    }

    fn resize(&mut self, bytes: usize) -> bool {
        self.0.try_resize(bytes - bytes % UNIT_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::share::DeliveryState;
    use chronik_types::{Millis, Offset};

    use super::*;

    #[test]
    fn the_queues_of_one_user_stay_within_a_share() {
        let budget = Budget::new(64 << 20);
        let first = Offset(0);
        let last = Offset(0);
        let state = DeliveryState::Available;
        let stored = vec![StateBatch { first, last, state, delivery_count: 1, retry_at: Millis(1) }; 10_000];
        let load = |user: &str, stored| {
            let mut memory = Memory::new(&budget, &user.into());
            memory.admit(stored).then_some(memory)
        };
        let mut loaded: Vec<_> = std::iter::from_fn(|| load("a", &stored)).take(100).collect();
        assert_eq!(loaded.len(), 5);
        assert!(load("a", &stored[..100]).is_some() && load("b", &stored).is_some());
        assert!(budget.has_room(&Party::User("a".into())));
        loaded[0].release();
        assert!(load("a", &stored).is_some());
    }
}
