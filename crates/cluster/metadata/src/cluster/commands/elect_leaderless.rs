//! Elects an active broker as leader of the leaderless partitions that wait for it.
//!
//! Such partitions remain if the previous controller failed halfway through unfencing the broker, or through fencing a
//! broker that is in fact alive. A new controller submits this command when it first hears from an unfenced broker.

use chronik_types::NodeId;

use super::next_step::{Outcome, with_partitions};
use super::{Context, Decision};
use crate::cluster::leadership::Event;

/// Runs the elections that unfencing the broker would run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectLeaderless {
    /// The broker. Nothing changes unless it is active.
    pub broker: NodeId,
}

pub(super) fn decide(context: &Context<'_>, command: ElectLeaderless) -> Outcome<()> {
    if !context.state.broker(command.broker).is_some_and(|broker| broker.is_active()) {
        return Ok(Decision::reply(()));
    }
    let changes = with_partitions(context, Vec::new(), Event::Back(command.broker), &command)?;
    Ok(Decision { changes, reply: () })
}
