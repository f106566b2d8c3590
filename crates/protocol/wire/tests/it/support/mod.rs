//! What the integration tests share; each uses a part of it.

pub(crate) mod golden;
pub(crate) mod own;
pub(crate) mod random;
