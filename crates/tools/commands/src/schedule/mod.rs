//! `chronik schedule`: commands for topics whose records are delivered to another topic at a given time.

mod change;
mod describe;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// List the schedules with their pending records and lateness. The topic setting chronik.schedule.target makes one
    List(describe::All) => describe::list,
    /// Show a schedule's partitions, and the records that are due next
    Describe(describe::Arguments) => describe::run,
    /// Cancel pending records, so that they are never delivered
    Cancel(change::Cancellation) => change::cancel,
    /// Deliver pending records now, or try again those that are rejected
    Deliver(change::Selection) => change::deliver,
}
