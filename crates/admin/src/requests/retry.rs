//! Retries transient errors with exponential backoff until the deadline.

use std::thread;
use std::time::{Duration, Instant};

use chronik_types::NodeId;

use super::{Client, Error, Topic};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

impl Client {
    /// Calls `attempt` until it succeeds, fails with a non-retriable error, or the client's timeout has passed since
    /// this call began. The last error is returned unchanged.
    pub fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Client) -> Result<T, Error>) -> Result<T, Error> {
        let deadline = self.deadline();
        let mut pause = PAUSE_MIN;
        loop {
            match attempt(self) {
                Err(error) if self.is_transient(&error) && Instant::now() + pause < deadline => {
                    thread::sleep(pause);
                    pause = (pause * 2).min(PAUSE_MAX);
                }
                result => return result,
            }
        }
    }

    /// Like [`Client::retry`], for requests to the leaders of a topic's `partitions`. `attempt` receives the partitions
    /// by leader: first as `topic` has them, and after a failure from new metadata.
    ///
    /// Fails at once if `topic` has no leader for one of them.
    pub fn retry_at_leaders<T>(
        &mut self,
        topic: &Topic,
        partitions: &[i32],
        mut attempt: impl FnMut(&mut Client, &[(NodeId, Vec<i32>)]) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut known = Some(topic.by_leader(partitions)?);
        self.retry(|client| {
            let leaders = match known.take() {
                Some(leaders) => leaders,
                None => client.topic_now(&topic.name, false)?.by_leader(partitions)?,
            };
            attempt(client, &leaders)
        })
    }

    fn is_transient(&self, error: &Error) -> bool {
        error.is_retriable() || (self.was_connected && matches!(error, Error::Connect { .. }))
    }
}
