//! What a check reports when its invariant is broken.

/// An invariant does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {what}")]
pub struct Violation {
    /// The invariant's name.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl Violation {
    pub fn new(invariant: &'static str, what: String) -> Violation {
        Violation { invariant, what }
    }
}
