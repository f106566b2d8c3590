//! Exponential backoff: the pause between the attempts of whatever is retried.

use std::time::Duration;

use crate::env::{Env, Task};

/// A pause that doubles with each failure in a row, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff that has seen no failure.
    pub const fn from_millis(first: u64, max: u64) -> Backoff {
        Backoff { first: Duration::from_millis(first), max: Duration::from_millis(max), failures: 0 }
    }

    /// Returns the pause after `failures` earlier failures, for a caller that counts failures itself.
    pub fn after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures)).min(self.max)
    }

    /// Returns the next pause.
    pub fn pause(&self) -> Duration {
        self.after(self.failures)
    }

    /// Counts a failure, and returns the pause that is due for it.
    pub fn fail(&mut self) -> Duration {
        let pause = self.pause();
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Counts a failure, and sleeps for the pause that is due.
    pub fn sleep(&mut self, env: &dyn Env) -> Task {
        env.sleep(self.fail())
    }

    /// Goes back to the first pause, after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_its_maximum_until_a_success() {
        let mut backoff = Backoff::from_millis(20, 100);
        assert_eq!([(); 5].map(|()| backoff.fail().as_millis()), [20, 40, 80, 100, 100]);
        assert_eq!(backoff.after(u32::MAX).as_millis(), 100);
        backoff.reset();
        assert_eq!(backoff.pause().as_millis(), 20);
    }
}
