//! [`SortedMap`] and [`SortedSet`]: ordered collections with the interface of the standard library's B-trees.
//!
//! Records, responses and files must not depend on hash order or insertion order, so most maps in Chronik are ordered.
//! The compiler instantiates the map for hundreds of key and value types. These collections are two levels of sorted
//! vectors, which compile to a fraction of a B-tree's code (docs/design/build.md#maps).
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
