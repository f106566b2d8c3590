//! Limits duplicate names in a request. A name is small and its result may be large, so answering every duplicate would
//! let a small request cost gigabytes.

use chronik_types::SortedSet;

/// How many duplicates in a list are answered; further ones are omitted. Kafka answers all of them.
const ANSWERED_MAX: usize = 3;

/// Returns a predicate that is called with each name of a list in order, and says whether to answer it.
pub(super) fn limit_repeats<K: Ord>() -> impl FnMut(K) -> bool {
    let mut seen = SortedSet::new();
    let mut repeats = 0;
    move |name| {
        let is_first = seen.insert(name);
        repeats += usize::from(!is_first);
        is_first || repeats <= ANSWERED_MAX
    }
}

/// Removes the duplicates beyond the limit.
pub(super) fn drop_repeats<K: Ord + Clone>(names: &mut Vec<K>) {
    let mut is_answered = limit_repeats();
    names.retain(|name| is_answered(name.clone()));
}
