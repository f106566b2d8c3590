//! Share groups as work queues: creating one, consuming from it, its state, and its dead letters.

mod consumer;
mod create;
mod deferred;
mod letters;
mod membership;
mod redrive;
mod source;
mod status;

pub use chronik_calls::share::{KeyState, LISTED_MAX};
pub use consumer::{Acknowledge, Acquired, ShareConsumer};
pub use create::{Missing, create, is_queue_key, missing};
pub use deferred::{Deferred, InPartition, Waiting};
pub use letters::{Author, COPY_KEY, Origin, TOPIC_KEY, dead_letter_topic, progress_group};
pub use redrive::{Outcome, Redrive, Redriven};
pub use status::{Counts, Dead, Row, Status, status};
