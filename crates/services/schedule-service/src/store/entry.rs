//! The encoding of a pending record or its tombstone, which is the same in the buffer, in tables and in the outbox.
//!
//! ```text
//! length u32 | due i64 | offset i64 | kind | id | refusal | key | value | (header's name | header's value)*
//! length u32 | due i64 | offset i64 | 1 | name u128
//! ```
//!
//! A field is a length and bytes. The length is one byte, in which 255 means null, and 254 means that the real length
//! follows as a `u32`.

use bytes::{Buf, BufMut};
use chronik_calls::headers::Position;
use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

const FRAME_LEN: usize = 21;
const NULL: u8 = 255;
const LONG: u8 = 254;
/// The kinds of entries. A rejected record is written as `REJECTED`, but a stored `RECORD` that has a refusal counts as
/// rejected too.
const RECORD: u8 = 0;
const TOMBSTONE: u8 = 1;
const REJECTED: u8 = 2;
/// A rejected record that is being delivered again.
const RETRY: u8 = 3;

/// A record's *name*, by which cancellations look it up: the hash of its id, or of its position if it has no id.
pub(crate) type NameHash = u128;

/// One encoded entry.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a>(&'a [u8]);

/// The fields of a record.
#[derive(Clone, Copy, Default)]
pub(crate) struct Content<'a> {
    pub(crate) id: Option<&'a [u8]>,
    /// The target's reason for rejecting the record, if it is rejected.
    pub(crate) refusal: Option<&'a [u8]>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

pub(crate) type Header<'a> = (&'a [u8], Option<&'a [u8]>);

pub(crate) fn hash_id(id: &[u8]) -> NameHash {
    xxh3_128(id)
}

/// Returns the name of the rejected record with an id. It differs from the id's hash, since a pending record may have
/// reused the id while the rejected one was being sent.
pub(crate) fn rejected_name(id: NameHash) -> NameHash {
    !id
}

/// Marks the record that `bytes` begin with as a retry. A retry cannot be found by its id, unless it is rejected again.
pub(crate) fn mark_retry(bytes: &mut [u8]) {
    bytes[FRAME_LEN - 1] = RETRY;
}

/// Returns the lowest position after this one.
pub(crate) fn after(position: Position) -> Position {
    Position { offset: position.offset.saturating_add(1), ..position }
}

/// Appends a record to `out`.
pub(crate) fn put_record<'a>(
    out: &mut Vec<u8>,
    position: Position,
    content: Content<'a>,
    headers: impl Iterator<Item = Header<'a>>,
) {
    let start = out.len();
    put_frame(out, position, if content.refusal.is_some() { REJECTED } else { RECORD });
    let Content { id, refusal, key, value } = content;
    for field in [id, refusal, key, value] {
        put_field(out, field);
    }
    for (name, value) in headers {
        put_field(out, Some(name));
        put_field(out, value);
    }
    let length = (out.len() - start) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Returns the entry that cancels the record at `position`.
pub(crate) fn tombstone(position: Position, name: NameHash) -> Vec<u8> {
    let mut out = Vec::with_capacity(FRAME_LEN + 16);
    put_frame(&mut out, position, TOMBSTONE);
    out.put_u128(name);
    out
}

fn put_frame(out: &mut Vec<u8>, position: Position, kind: u8) {
    out.put_u32(FRAME_LEN as u32 + 16);
    out.put_i64(position.due_ms);
    out.put_i64(position.offset);
    out.put_u8(kind);
}

fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    let Some(field) = field else { return out.put_u8(NULL) };
    if field.len() < LONG.into() {
        out.put_u8(field.len() as u8);
    } else {
        out.put_u8(LONG);
        out.put_u32(field.len() as u32);
    }
    out.put_slice(field);
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match bytes.try_get_u8().ok()? {
        NULL => return None,
        LONG => bytes.try_get_u32().ok()? as usize,
        short => short.into(),
    };
    bytes.split_off(..length)
}

impl<'a> Entry<'a> {
    /// Returns the entry that `bytes` begin with, if they hold a whole one.
    pub(crate) fn first(bytes: &'a [u8]) -> Option<Entry<'a>> {
        let length = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
        if length < FRAME_LEN {
            return None;
        }
        bytes.get(..length).map(Entry)
    }

    pub(crate) fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Entry<'a>> {
        std::iter::from_fn(move || {
            let entry = Entry::first(bytes)?;
            bytes = &bytes[entry.0.len()..];
            Some(entry)
        })
    }

    pub(crate) fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn position(self) -> Position {
        let mut fields = &self.0[4..];
        Position { due_ms: fields.get_i64(), offset: fields.get_i64() }
    }

    pub(crate) fn is_tombstone(self) -> bool {
        self.0[FRAME_LEN - 1] == TOMBSTONE
    }

    /// Whether the target has ever rejected this record.
    pub(crate) fn was_rejected(self) -> bool {
        self.0[FRAME_LEN - 1] == RETRY || self.content().0.refusal.is_some()
    }

    /// Returns the entry's key in a table's hash index. Only tombstones and records with an id are indexed.
    pub(crate) fn indexed_name(self) -> Option<NameHash> {
        let mut fields = &self.0[FRAME_LEN..];
        match self.0[FRAME_LEN - 1] {
            TOMBSTONE => fields.try_get_u128().ok(),
            REJECTED => take_field(&mut fields).map(hash_id).map(rejected_name),
            RETRY => None,
            _ => {
                let id = take_field(&mut fields)?;
                take_field(&mut fields).is_none().then(|| hash_id(id))
            }
        }
    }

    /// Returns the name that this record's tombstone would have: its indexed name, or else the hash of its position.
    pub(crate) fn name(self) -> NameHash {
        self.indexed_name().unwrap_or_else(|| xxh3_128_with_seed(&self.0[4..FRAME_LEN - 1], 1))
    }

    /// Returns the fields and the headers of a record.
    pub(crate) fn content(self) -> (Content<'a>, impl Iterator<Item = Header<'a>>) {
        let mut rest = &self.0[FRAME_LEN..];
        let [id, refusal, key, value] = [(); 4].map(|()| take_field(&mut rest));
        let headers = std::iter::from_fn(move || Some((take_field(&mut rest)?, take_field(&mut rest))));
        (Content { id, refusal, key, value }, headers)
    }
}
