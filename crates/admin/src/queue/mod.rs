//! Share groups as work queues: consuming from one, its state, and its dead letters.

mod consumer;
mod letters;
mod membership;
mod redrive;
mod source;
mod status;

pub use consumer::{Acknowledge, Acquired, ShareConsumer};
pub use letters::{COPY_KEY, Origin, TOPIC_KEY, dead_letter_topic, progress_group};
pub use redrive::{Outcome, Redrive, Redriven};
pub use status::{Counts, Dead, Row, Status, status};
