//! Reading and writing the records of topics.

mod catalog;
mod fetch;
mod partitioner;
mod position;
mod sender;

pub use catalog::CatalogReader;
pub(crate) use fetch::fetch_one;
pub use fetch::{Fetched, fetch};
pub use partitioner::Partitioner;
pub use position::{From, Position, Span, positions};
pub use sender::{Sender, SenderOptions};
