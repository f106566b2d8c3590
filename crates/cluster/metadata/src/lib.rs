//! The cluster's replicated state machine and its leader-side driver.
//!
//! `machine` defines the state machine trait and `leader` drives it. `cluster` is the controller's machine, `records`
//! has its records in Kafka's encoding, and `acl` the ACL types. `image` is what every node derives from committed
//! records, and `why` reconstructs a partition's history from them. `mirror` has the requests that change mirrors, and
//! `stop` checks whether a node may be stopped. Nothing in this crate does I/O, reads a clock or draws a random number.

pub mod acl;
pub mod cluster;
pub mod image;
pub mod leader;
pub mod machine;
pub mod mirror;
pub mod records;
pub mod stop;
pub mod why;

pub use chronik_planner as planner;
