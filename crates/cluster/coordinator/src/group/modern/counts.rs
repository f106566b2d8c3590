//! Counts how often each topic is subscribed to, so that a group's topics are known without visiting its members.

use chronik_types::{Name, SortedMap};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct TopicCounts(SortedMap<Name, usize>);

impl TopicCounts {
    /// Replaces one subscription by another.
    pub(in crate::group) fn replace(&mut self, before: &[Name], after: &[Name]) {
        if before == after {
            return;
        }
        for name in after {
            *self.0.entry(name.clone()).or_default() += 1;
        }
        for name in before {
            let count = self.0.get_mut(name).expect("only a counted subscription is removed");
            *count -= 1;
            if *count == 0 {
                self.0.remove(name);
            }
        }
    }

    pub(in crate::group) fn names(&self) -> impl ExactSizeIterator<Item = &Name> {
        self.0.keys()
    }
}
