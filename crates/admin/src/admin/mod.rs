//! Administration that takes more than one request.

pub mod authorizer;
pub mod credentials;
pub mod facts;
pub mod group;
pub mod quorum;
pub mod scram;
pub mod sizes;
pub mod tier;
pub mod transactions;
