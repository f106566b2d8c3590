//! Limits the number of log lines that clients can cause: a client that is refused again and again does not
//! fill the disk.

use std::time::Duration;

use chronik_types::lock::Mutex;

/// The maximum number of lines per second.
const LINES_MAX: u32 = 20;

/// A rate limiter for one kind of log line, which also counts the suppressed lines.
#[derive(Default)]
pub struct LineLimit(Mutex<Written>);

#[derive(Default)]
struct Written {
    second: u64,
    lines: u32,
    left_out: u64,
}

impl LineLimit {
    /// Registers an event at the elapsed time `now`. Returns `None` if it must be suppressed, or else the number of
    /// events suppressed since the last logged one.
    pub fn take(&self, now: Duration) -> Option<u64> {
        let mut written = self.0.lock();
        if written.second != now.as_secs() {
            written.second = now.as_secs();
            written.lines = 0;
        }
        if written.lines == LINES_MAX {
            written.left_out += 1;
            return None;
        }
        written.lines += 1;
        Some(std::mem::take(&mut written.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_lines_are_counted() {
        let limit = LineLimit::default();
        let now = Duration::from_secs(5);
        let logged = (0..100).filter(|_| limit.take(now).is_some()).count();
        assert_eq!(logged, LINES_MAX as usize);
        assert_eq!(limit.take(Duration::from_secs(6)), Some(100 - u64::from(LINES_MAX)));
        assert_eq!(limit.take(Duration::from_secs(6)), Some(0));
    }
}
