//! `txnindex-checksums`: the checksums of a log's transaction indexes, which have none of their own. Kafka ignores the
//! file.
//!
//! It has the form of Kafka's checkpoints, with a line for each segment that has aborted transactions: base offset,
//! number of entries, and the CRC-32C of that many entries from the start of the index.

use chronik_types::Offset;

/// The file's name, in the log's directory.
pub(crate) const NAME: &str = "txnindex-checksums";

/// The checksum of the first entries of one transaction index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TxnChecksum {
    /// The segment's base offset.
    pub(crate) segment: Offset,
    pub(crate) entries: usize,
    pub(crate) crc: u32,
}

pub(crate) fn format(checksums: &[TxnChecksum]) -> String {
    let line = |one: &TxnChecksum| format!("{} {} {}", one.segment.0, one.entries, one.crc);
    super::text(&checksums.iter().map(line).collect::<Vec<_>>())
}

pub(crate) fn parse(text: &str) -> Result<Vec<TxnChecksum>, String> {
    let one = |line: &str| {
        let [segment, entries, crc] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("{line:?} does not have three fields"));
        };
        Ok(TxnChecksum {
            segment: Offset(super::number(segment)?),
            entries: super::number(entries)?,
            crc: super::number(crc)?,
        })
    };
    super::lines(text)?.into_iter().map(one).collect()
}
