//! [`SortedMap`] and [`SortedSet`]: ordered collections with the interface of the standard library's B-trees.
//!
//! Order is behaviour here: what reaches a record, a response or a file must not depend on a hash or on the order of
//! insertion. So most maps are ordered, with hundreds of key and value types, and the compiler builds each anew. These
//! are two levels of sorted vectors, which is a fraction of a B-tree's code (docs/design/build.md#maps).
//!
//! A lookup is a binary search. An insertion or a removal also moves the entries of one chunk, and now and then the
//! list of chunks, which stays cheap up to tens of millions of entries.

mod iter;
mod map;
mod serialize;
mod set;
#[cfg(test)]
mod tests;

pub use iter::{IntoIter, IntoKeys, Iter, IterMut, KeyRange, Keys, Range, RangeMut, Values, ValuesMut};
pub use map::{Entry, OccupiedEntry, SortedMap, VacantEntry};
pub use set::SortedSet;
