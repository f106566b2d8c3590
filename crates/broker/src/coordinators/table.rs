//! The table of coordinators. Boot, reconcile, start and stop work from it and name no coordinator.
//!
//! To add a coordinator, implement [`Hosted`] for it and add a row to [`COORDINATORS`].

use std::sync::Arc;

use chronik_coordinator::engine::{self, Engine};
use chronik_coordinator::group::Groups;
use chronik_coordinator::share_state::ShareStates;
use chronik_coordinator::transaction::TransactionShard;
use chronik_runtime::tasks::Tasks;

use super::{Coordinators, Hosted};
use crate::coordinator_topic::CoordinatorTopic;

const COORDINATORS: &[Row] = &[row::<Groups>(), row::<TransactionShard>(), row::<ShareStates>()];

struct Row {
    topic: CoordinatorTopic,
    add: fn(&mut Engine, &'static str),
    start: fn(&Arc<Coordinators>),
}

const fn row<C: Hosted>() -> Row {
    Row { topic: C::TOPIC, add: Engine::add::<C>, start: engine::start::<C, Coordinators> }
}

/// Creates the engine with all coordinators. They do not run before [`start`].
pub(crate) fn engine(owner: &Arc<Tasks>) -> Engine {
    let mut engine = Engine::new(owner);
    for row in COORDINATORS {
        (row.add)(&mut engine, row.topic.name);
    }
    engine
}

/// Starts all coordinators.
pub(crate) fn start(coordinators: &Arc<Coordinators>) {
    for row in COORDINATORS {
        (row.start)(coordinators);
    }
}

impl CoordinatorTopic {
    /// The coordinator topic with this name, if there is one.
    pub(crate) fn named(name: &str) -> Option<CoordinatorTopic> {
        COORDINATORS.iter().map(|row| row.topic).find(|topic| topic.name == name)
    }
}
