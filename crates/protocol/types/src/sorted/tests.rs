//! Compares the sorted collections with the standard library's, operation by operation.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use proptest::prelude::*;

use super::{SortedMap, SortedSet};

/// Large enough for the shortest chunks, so that a few hundred keys fill many.
type Value = [u32; 80];

const KEYS: u16 = 300;

fn bounds((kind, a, b): (u8, u16, u16)) -> (Bound<u16>, Bound<u16>) {
    let bound =
        |kind, key| [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][usize::from(kind % 3)];
    (bound(kind, a), bound(kind / 3, a + b + 1))
}

fn apply(
    ours: &mut SortedMap<u16, Value>,
    model: &mut BTreeMap<u16, Value>,
    (kind, key, more): (u8, u16, u16),
) {
    let value = [u32::from(more); 80];
    let range = bounds((kind / 10, key, more));
    let is_chosen = |key: &u16, _: &mut Value| !key.is_multiple_of(more % 9 + 1);
    match kind % 10 {
        0 => (key..key + more).for_each(|key| assert_eq!(ours.insert(key, value), model.insert(key, value))),
        1 => {
            for key in (key..key + more).rev() {
                assert_eq!(ours.entry(key).or_insert(value), model.entry(key).or_insert(value));
            }
        }
        2 => (key..key + more).step_by(2).for_each(|key| assert_eq!(ours.remove(&key), model.remove(&key))),
        3 => (0..more / 4).for_each(|_| assert_eq!(ours.pop_first(), model.pop_first())),
        4 => (0..more / 4).for_each(|_| assert_eq!(ours.pop_last(), model.pop_last())),
        5 => assert!(ours.extract_if(range, is_chosen).eq(model.extract_if(range, is_chosen))),
        6 => {
            ours.retain(is_chosen);
            model.retain(is_chosen);
        }
        7 => {
            let mut rest = ours.split_off(&key);
            let mut expected = model.split_off(&key);
            assert_same(&rest, &expected);
            assert_same(ours, model);
            ours.append(&mut rest);
            model.append(&mut expected);
        }
        _ => {
            assert!(ours.range(range).eq(model.range(range)));
            assert!(ours.range_mut(range).rev().eq(model.range_mut(range).rev()));
        }
    }
}

fn assert_same(ours: &SortedMap<u16, Value>, model: &BTreeMap<u16, Value>) {
    ours.assert_chunks();
    assert!(model.iter().all(|(key, value)| ours.get(key) == Some(value)));
    let mut entries = ours.iter();
    let mut expected = model.iter();
    for step in 0..=model.len() {
        assert_eq!(entries.len(), expected.len());
        if step % 3 == 0 {
            assert_eq!(entries.next_back(), expected.next_back());
        } else {
            assert_eq!(entries.next(), expected.next());
        }
    }
}

proptest! {
    #[test]
    fn a_map_behaves_as_a_b_tree(steps in prop::collection::vec((0..90_u8, 0..KEYS, 0..KEYS / 3), 0..40)) {
        let mut ours = SortedMap::new();
        let mut model = BTreeMap::new();
        for step in steps {
            apply(&mut ours, &mut model, step);
            assert_same(&ours, &model);
        }
        assert_eq!(ours, SortedMap::from_iter(model.clone()));
        assert!(ours.into_iter().eq(model));
    }

    #[test]
    fn a_set_behaves_as_a_b_tree(lists: [Vec<u8>; 2]) {
        let [a, b] = lists.clone().map(SortedSet::from_iter);
        let [c, d] = lists.map(BTreeSet::from_iter);
        assert!(a.union(&b).eq(c.union(&d)));
        assert!(a.intersection(&b).eq(c.intersection(&d)));
        assert!(a.difference(&b).eq(c.difference(&d)));
        assert_eq!((a.is_subset(&b), a.is_disjoint(&b), a.cmp(&b)), (c.is_subset(&d), c.is_disjoint(&d), c.cmp(&d)));
        assert_eq!(format!("{a:?}"), format!("{c:?}"));
    }
}
