//! Fuzzes record batches and old messages as a produce request, a fetch response or a segment holds them. Reading them
//! must not panic, decompress more than allowed, or store a batch without a valid checksum.
//!
//! If the first byte of the input is odd, the checksum is recomputed, so that the rest reaches the decoders.

use bytes::Bytes;

#[path = "../../crates/storage/log/tests/it/every_way.rs"]
mod every_way;

pub(crate) fn run(input: &[u8]) {
    let Some((&forge, batches)) = input.split_first() else { return };
    let mut batches = batches.to_vec();
    if forge & 1 == 1 {
        every_way::forge_checksum(&mut batches);
    }
    every_way::read_in_every_way(&Bytes::from(batches));
}
