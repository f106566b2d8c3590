//! The iterators of the sorted collections. They are written out because `Flatten` and `Map` compile to more code than
//! the collections themselves.

use std::{slice, vec};

/// Yields `front`, the entries of `chunks`, and then `back`.
#[derive(Clone)]
pub(super) struct Chain<C, E> {
    pub(super) front: E,
    pub(super) chunks: C,
    pub(super) back: E,
}

impl<C: DoubleEndedIterator<Item: IntoIterator<IntoIter = E>>, E: DoubleEndedIterator + Default> Chain<C, E> {
    pub(super) fn new(chunks: C) -> Self {
        Chain { front: E::default(), chunks, back: E::default() }
    }

    #[inline]
    fn next(&mut self) -> Option<E::Item> {
        loop {
            if let Some(entry) = self.front.next() {
                return Some(entry);
            }
            let Some(chunk) = self.chunks.next() else { return self.back.next() };
            self.front = chunk.into_iter();
        }
    }

    fn next_back(&mut self) -> Option<E::Item> {
        loop {
            if let Some(entry) = self.back.next_back() {
                return Some(entry);
            }
            let Some(chunk) = self.chunks.next_back() else { return self.front.next_back() };
            self.back = chunk.into_iter();
        }
    }
}

type Shared<'a, K, V> = Chain<slice::Iter<'a, Vec<(K, V)>>, slice::Iter<'a, (K, V)>>;
type Mutable<'a, K, V> = Chain<slice::IterMut<'a, Vec<(K, V)>>, slice::IterMut<'a, (K, V)>>;
type Owned<K, V> = Chain<vec::IntoIter<Vec<(K, V)>>, vec::IntoIter<(K, V)>>;

/// Defines an iterator over a [`Chain`]. One with a field `len` knows how many items are left.
macro_rules! iterator {
    ($doc:literal $name:ident<$($a:lifetime)?>($chain:ty $(, $len:ident)?) -> $item:ty, |$entry:pat_param| $value:expr) => {
        #[doc = $doc]
        pub struct $name<$($a,)? K, V> {
            pub(super) chain: $chain,
            $(pub(super) $len: usize,)?
        }

        #[allow(clippy::question_mark, reason = "without optimization `?` is two calls")]
        impl<$($a,)? K, V> Iterator for $name<$($a,)? K, V> {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                let Some($entry) = self.chain.next() else { return None };
                $(self.$len -= 1;)?
                Some($value)
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }

            $(fn size_hint(&self) -> (usize, Option<usize>) {
                (self.$len, Some(self.$len))
            })?
        }

        #[allow(clippy::question_mark, reason = "as above")]
        impl<$($a,)? K, V> DoubleEndedIterator for $name<$($a,)? K, V> {
            fn next_back(&mut self) -> Option<$item> {
                let Some($entry) = self.chain.next_back() else { return None };
                $(self.$len -= 1;)?
                Some($value)
            }
        }
    };
}

iterator!("The entries of a map." Iter<'a>(Shared<'a, K, V>, len) -> (&'a K, &'a V), |(key, value)| (key, value));
iterator!("The keys of a map." Keys<'a>(Shared<'a, K, V>, len) -> &'a K, |(key, _)| key);
iterator!("The values of a map." Values<'a>(Shared<'a, K, V>, len) -> &'a V, |(_, value)| value);
iterator!("The entries of a map within a range." Range<'a>(Shared<'a, K, V>) -> (&'a K, &'a V), |(key, value)| (key, value));
iterator!("The keys of a map within a range." KeyRange<'a>(Shared<'a, K, V>) -> &'a K, |(key, _)| key);
iterator!("The entries of a map." IterMut<'a>(Mutable<'a, K, V>, len) -> (&'a K, &'a mut V), |(key, value)| (key, value));
iterator!("The values of a map." ValuesMut<'a>(Mutable<'a, K, V>, len) -> &'a mut V, |(_, value)| value);
iterator!("The entries of a map within a range." RangeMut<'a>(Mutable<'a, K, V>) -> (&'a K, &'a mut V), |(key, value)| (key, value));
iterator!("The entries of a map." IntoIter<>(Owned<K, V>, len) -> (K, V), |entry| entry);
iterator!("The keys of a map." IntoKeys<>(Owned<K, V>, len) -> K, |(key, _)| key);

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
impl<K, V> ExactSizeIterator for Values<'_, K, V> {}
impl<K, V> ExactSizeIterator for IterMut<'_, K, V> {}
impl<K, V> ExactSizeIterator for ValuesMut<'_, K, V> {}
impl<K, V> ExactSizeIterator for IntoIter<K, V> {}
impl<K, V> ExactSizeIterator for IntoKeys<K, V> {}

/// Implements `Clone` without requiring it of the keys and values, as a derive would.
macro_rules! clone {
    ($($name:ident { $($len:ident)? }),*) => {$(
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                $name { chain: self.chain.clone(), $($len: self.$len)? }
            }
        }
    )*};
}

clone!(Iter { len }, Keys { len }, Values { len }, Range {}, KeyRange {});
