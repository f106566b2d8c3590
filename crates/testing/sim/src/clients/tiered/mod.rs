//! The consumers and the operator of tiered topics. The [`History`](crate::invariants::tiered::History) checks every
//! response, and tells them which replicas and offsets there are.

mod operator;
mod read;
