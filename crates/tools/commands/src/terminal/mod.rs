//! What a long-running command exchanges with the person at the terminal: progress, keys and signals.

pub mod confirm;
pub mod interrupt;
pub mod keyboard;
pub mod progress;
