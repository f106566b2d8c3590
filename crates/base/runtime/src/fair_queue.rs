//! A queue in which owners take turns, at several levels.
//!
//! An item has a path of keys, such as user and address. The branches of each level are served in rotation, so the
//! backlog of one delays another by one item. Items with the same path keep their order.

use std::collections::VecDeque;

use chronik_types::SortedMap;

/// Identifies a branch among its siblings.
pub type Key = u64;

pub struct FairQueue<T> {
    /// The items whose path ends here. They are served before the branches.
    items: VecDeque<T>,
    /// The keys of `branches`, the next one to be served first.
    rotation: VecDeque<Key>,
    /// The queues of the next level. An empty one is removed.
    branches: SortedMap<Key, FairQueue<T>>,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        FairQueue { items: VecDeque::new(), rotation: VecDeque::new(), branches: SortedMap::new() }
    }
}

impl<T> FairQueue<T> {
    pub fn push(&mut self, path: &[Key], item: T) {
        let Some((key, rest)) = path.split_first() else { return self.items.push_back(item) };
        let branch = self.branches.entry(*key).or_insert_with(|| {
            self.rotation.push_back(*key);
            FairQueue::default()
        });
        branch.push(rest, item);
    }

    /// Returns whether [`FairQueue::pop`] would return an item.
    pub fn has_next(&self, may_go: &dyn Fn(Key) -> bool) -> bool {
        !self.items.is_empty() || self.rotation.iter().any(|key| may_go(*key))
    }

    /// Removes the next item. First-level branches for which `may_go` is false are skipped, and keep their place.
    pub fn pop(&mut self, may_go: &dyn Fn(Key) -> bool) -> Option<T> {
        if let Some(item) = self.items.pop_front() {
            return Some(item);
        }
        let key = self.rotation.remove(self.rotation.iter().position(|key| may_go(*key))?)?;
        let branch = self.branches.get_mut(&key).expect("each key in the rotation has a branch");
        let item = branch.pop(&|_| true).expect("no branch is empty");
        if branch.has_next(&|_| true) {
            self.rotation.push_back(key);
        } else {
            self.branches.remove(&key);
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_branches_within_one_get_no_more_turns_than_one() {
        let mut queue = FairQueue::default();
        for (path, item) in
            [([1, 1], 'a'), ([1, 1], 'b'), ([1, 2], 'c'), ([1, 3], 'd'), ([2, 1], 'X'), ([2, 1], 'Y')]
        {
            queue.push(&path, item);
        }
        assert_eq!(queue.pop(&|key| key == 3), None);
        assert_eq!(std::iter::from_fn(|| queue.pop(&|_| true)).collect::<String>(), "aXcYdb");
        assert!(queue.branches.is_empty());
    }
}
