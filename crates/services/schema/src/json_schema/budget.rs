//! A bound on the work of a validation or a comparison.
//!
//! With `$ref` and `anyOf`, a small schema can demand work that is exponential in its size, and any schema can
//! demand the product of its size and the document's. Counting steps, unlike reading a clock, gives every node
//! of a cluster the same answer.

/// The cost of applying a subschema, or of looking up a name. Matching one character of a string costs less.
pub(super) const VISIT: usize = 8;

#[derive(Debug)]
pub(super) struct Budget(pub usize);

/// The work or the nesting has reached its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Exhausted;

impl Budget {
    #[inline]
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        self.0 = self.0.saturating_sub(steps);
        if self.0 == 0 { Err(Exhausted) } else { Ok(()) }
    }

    /// Spends what it costs to hash or copy a text.
    pub(super) fn spend_on(&mut self, text: &str) -> Result<(), Exhausted> {
        self.spend(VISIT + text.len() / 4)
    }
}

/// The work budget that the payloads of one batch share: a fixed amount, and more for each byte. Without it, each of
/// many tiny payloads could use up a full budget.
#[derive(Debug)]
pub struct Allowance(usize);

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance(10 << 20)
    }
}

impl Allowance {
    /// Runs `work` on a payload of `bytes` with `budget`, capped at what is left of the allowance.
    pub(super) fn lend<T>(
        &mut self,
        mut budget: Budget,
        bytes: usize,
        work: impl FnOnce(&mut Budget) -> T,
    ) -> T {
        self.0 = self.0.saturating_add(64 * bytes);
        budget.0 = budget.0.min(self.0);
        let lent = budget.0;
        let result = work(&mut budget);
        self.0 -= lent - budget.0;
        result
    }
}
