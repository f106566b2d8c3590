//! A model cluster: whole quorums of [`Raft`](crate::Raft) in one thread, driven by one seed.
//!
//! The network loses, delays, reorders and duplicates messages, and is partitioned at times. Nodes crash and lose
//! unsynced data, voters are added and removed, and snapshots replace log prefixes. The invariants in `checks` are
//! verified after every step. Then the faults stop, and the cluster must elect a leader and commit on every node.

mod checks;
mod disk;
mod faults;
mod network;
mod runs;
mod world;
