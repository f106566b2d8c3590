//! The producers of a log, sorted by id.
//!
//! A `SortedMap` allocates room for eleven entries on its first insert. Many logs have a single producer, so the
//! producer with the lowest id is kept outside the map to avoid that allocation.

use chronik_types::{Emptiable, ProducerId, SortedMap};

use super::entry::Producer;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ById {
    /// The producer with the lowest id. It is `None` only if there are no producers.
    lowest: Option<(ProducerId, Producer)>,
    others: SortedMap<ProducerId, Box<Producer>>,
}

impl ById {
    pub(super) fn len(&self) -> usize {
        usize::from(self.lowest.is_some()) + self.others.len()
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<&Producer> {
        match &self.lowest {
            Some((lowest, producer)) if *lowest == id => Some(producer),
            _ => self.others.get(&id).map(Box::as_ref),
        }
    }

    pub(super) fn get_mut(&mut self, id: ProducerId) -> Option<&mut Producer> {
        match &mut self.lowest {
            Some((lowest, producer)) if *lowest == id => Some(producer),
            _ => self.others.get_mut(&id).map(Box::as_mut),
        }
    }

    pub(super) fn get_or_insert_with(
        &mut self,
        id: ProducerId,
        new: impl FnOnce() -> Producer,
    ) -> &mut Producer {
        if let Some((higher, producer)) = self.lowest.take_if(|(lowest, _)| *lowest > id) {
            self.others.insert(higher, Box::new(producer));
        }
        if self.lowest.as_ref().is_some_and(|(lowest, _)| *lowest < id) {
            self.others.entry(id).or_insert_with(|| Box::new(new()))
        } else {
            &mut self.lowest.get_or_insert_with(|| (id, new())).1
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        let others = self.others.iter().map(|(id, producer)| (*id, &**producer));
        self.lowest.iter().map(|(id, producer)| (*id, producer)).chain(others)
    }

    /// Keeps the producers for which `keep` returns true. It may also change them.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&mut Producer) -> bool) {
        self.others.retain(|_, producer| keep(producer));
        if self.lowest.as_mut().is_some_and(|(_, producer)| !keep(producer)) {
            self.lowest = self.others.pop_first().map(|(id, producer)| (id, *producer));
        }
        if self.others.is_empty() {
            // An emptied tree keeps its last node, so replace it to free that memory.
            self.others = SortedMap::new();
        }
    }
}

impl FromIterator<(ProducerId, Producer)> for ById {
    /// The last entry for an id wins.
    fn from_iter<I: IntoIterator<Item = (ProducerId, Producer)>>(producers: I) -> ById {
        let mut all = ById::default();
        for (id, producer) in producers {
            let entry = all.get_or_insert_with(id, || Producer::new(producer.epoch));
            *entry = producer;
        }
        all
    }
}

impl Emptiable for ById {
    const EMPTY: &'static Self = &ById { lowest: None, others: SortedMap::new() };

    fn is_empty(&self) -> bool {
        self.lowest.is_none()
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::ProducerEpoch;
    use proptest::prelude::*;

    use super::*;

    proptest! {
            #[test]
            fn it_behaves_as_a_sorted_map(calls in prop::collection::vec((0..4, 0..8i64, 0..3i16), 0..60)) {
    let mut all = ById::default();
    let mut model = SortedMap::<ProducerId, Producer>::new();
                for (kind, id, epoch) in calls {
    let id = ProducerId(id);
    let epoch = ProducerEpoch(epoch);
                    prop_assert_eq!(all.get(id), model.get(&id));
                    prop_assert_eq!(all.get_mut(id), model.get_mut(&id));
                    if kind == 0 {
                        all.retain(|producer| producer.epoch != epoch);
                        model.retain(|_, producer| producer.epoch != epoch);
                    } else {
                        let new = || Producer::new(epoch);
                        prop_assert_eq!(all.get_or_insert_with(id, new), model.entry(id).or_insert_with(new));
                    }
                    prop_assert_eq!((all.len(), all.is_empty()), (model.len(), model.is_empty()));
                    prop_assert!(all.iter().eq(model.iter().map(|(id, producer)| (*id, producer))));
                }
                prop_assert_eq!(all, model.into_iter().rev().collect());
            }
        }
}
