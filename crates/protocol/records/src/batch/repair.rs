//! Repairs a damaged batch from its checksum and its neighbors in the log.
//!
//! The fields outside the checksum (offset, length, epoch, magic) are restored from the batch's position in the log. A
//! single flipped bit in the checksummed part is located with the checksum itself: CRC-32C is linear, and each bit of a
//! batch changes it differently.

use std::ops::{Range, RangeInclusive};

use chronik_types::{LeaderEpoch, Offset};

use super::crc::{crc32c, single_bit};
use super::header::{ATTRIBUTES_AT, HEADER_LEN, Header, HeaderMut};

/// The constraints that the neighboring batches put on a damaged batch.
#[derive(Clone, Debug)]
pub struct Place {
    /// The offsets between the previous batch and the following one.
    pub offsets: Range<Offset>,
    /// The range from the previous batch's epoch to the following batch's epoch.
    pub epochs: RangeInclusive<LeaderEpoch>,
}

/// Repairs the single batch in `bytes` and returns a description of the damage. Returns `None` if the original bytes
/// cannot be determined; then only the fields outside the checksum have been changed.
pub fn repair(bytes: &mut [u8], place: &Place) -> Option<String> {
    let size = bytes.len();
    let mut header = HeaderMut::trusted(bytes.first_chunk_mut::<HEADER_LEN>()?);
    header.restore_unchecked_fields(&place.epochs, size)?;
    let crc = header.view().crc();
    let what = repair_checked_part(bytes, crc)?;
    let mut header = HeaderMut::trusted(bytes.first_chunk_mut::<HEADER_LEN>()?);
    header.set_base_offset(original_offset(header.view(), &place.offsets));
    Some(what)
}

/// Returns the likeliest base offset of a batch within `offsets`: the stored one, or one that differs from it in a
/// single bit, or else the first. There is more than one choice only next to a gap that compaction has left.
fn original_offset(header: Header<'_>, offsets: &Range<Offset>) -> Offset {
    let possible = offsets.start..offsets.end.plus(-i64::from(header.last_offset_delta()));
    let stored = header.base_offset();
    if possible.contains(&stored) {
        return stored;
    }
    let flipped = (0..i64::BITS).map(|bit| Offset(stored.0 ^ (1 << bit)));
    flipped.filter(|offset| possible.contains(offset)).max().unwrap_or(offsets.start)
}

/// Makes the batch agree with its `stored` checksum, if at most one bit of either has flipped.
fn repair_checked_part(bytes: &mut [u8], stored: u32) -> Option<String> {
    let computed = crc32c(&bytes[ATTRIBUTES_AT..]);
    if stored == computed {
        return Some("the header had another offset, length, epoch or format".to_owned());
    }
    let difference = stored ^ computed;
    if difference.is_power_of_two() {
        HeaderMut::trusted(bytes.first_chunk_mut::<HEADER_LEN>()?).set_crc(computed);
        return Some("one bit of the checksum had flipped".to_owned());
    }
    let (at, bit) = single_bit(difference, bytes.len() - ATTRIBUTES_AT)?;
    bytes[ATTRIBUTES_AT + at] ^= 1u8 << bit;
    debug_assert_eq!(crc32c(&bytes[ATTRIBUTES_AT..]), stored);
    Some(format!("one bit had flipped, in byte {} of the batch", ATTRIBUTES_AT + at))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{BatchBuilder, Compression, NewRecord};
    use super::*;

    fn batch(value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset(40));
        for _ in 0..3 {
            builder.push(NewRecord { value: Some(value), ..NewRecord::default() });
        }
        builder.leader_epoch(LeaderEpoch(5)).build().to_vec()
    }

    fn place() -> Place {
        Place { offsets: Offset(40)..Offset(43), epochs: LeaderEpoch(5)..=LeaderEpoch(5) }
    }

    proptest! {
        #[test]
        fn any_single_bit_is_put_right(value: Vec<u8>, at: prop::sample::Index, bit in 0..8) {
            let whole = batch(&value);
            let mut damaged = whole.clone();
            damaged[at.index(whole.len())] ^= 1u8 << bit;
            prop_assert!(repair(&mut damaged, &place()).is_some());
            prop_assert_eq!(damaged, whole);
        }
    }

    #[test]
    fn missing_bytes_are_not_invented() {
        let mut zeroed = batch(&[7; 900]);
        zeroed[100..600].fill(0);
        assert_eq!(repair(&mut zeroed, &place()), None);
        assert_eq!(repair(&mut [0; 30], &place()), None);
    }
}
