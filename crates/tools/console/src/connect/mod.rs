//! The console's Connect section: the connectors and tasks of one Kafka Connect cluster, with their errors.
//!
//! The worker knows only the console's own login, so this node's authorizer decides for the visitor. The worker is
//! asked only for a page of this section. No connector's configuration is shown, and [`trace`] keeps it out of errors.

pub(crate) mod change;
pub(crate) mod show;
mod trace;
mod worker;
