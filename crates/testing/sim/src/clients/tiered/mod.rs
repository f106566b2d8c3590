//! The consumers and the operator of tiered topics. The [`History`](crate::invariants::tiered::History) checks every
//! response, and provides these clients with the current replicas and their offsets.

mod operator;
mod read;
