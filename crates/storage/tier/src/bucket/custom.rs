//! The custom metadata that Aiven's tiered storage plugin attaches to a remote segment. It is encoded as a tagged
//! fields section of the Kafka protocol, with no other fields.

use bytes::{BufMut, Bytes};
use chronik_config::LayoutConfig;
use chronik_types::Name;
use chronik_types::codec::{Reader, write_uvarint};

/// The stored bytes of all three objects, as a zigzag varlong.
const SIZE: u32 = 0;
const PREFIX: u32 = 1;
/// The key without prefix and suffix.
const NAME: u32 = 2;

/// Encodes the configured fields. Fields that would exceed the size limit are left out, last first, since no reader
/// needs them.
pub(super) fn encode(layout: &LayoutConfig, name: &str, stored_bytes: u64) -> Option<Bytes> {
    let mut size = Vec::new();
    let mut zigzag = stored_bytes << 1;
    while zigzag >= 0x80 {
        size.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    size.push(zigzag as u8);
    let string = |text: &str| {
        let mut out = Vec::new();
        write_uvarint(&mut out, text.len() as u32 + 1);
        out.put_slice(text.as_bytes());
        out
    };
    let wanted = layout.custom_fields;
    let fields = [
        wanted.remote_size.then_some((SIZE, size)),
        wanted.object_prefix.then(|| (PREFIX, string(&layout.prefix))),
        wanted.object_key.then(|| (NAME, string(name))),
    ];
    let mut out = vec![0];
    for (tag, value) in fields.into_iter().flatten() {
        let before = out.len();
        write_uvarint(&mut out, tag);
        write_uvarint(&mut out, value.len() as u32);
        out.extend(value);
        if out.len() > layout.custom_bytes_max {
            out.truncate(before);
            break;
        }
        out[0] += 1;
    }
    (out[0] > 0).then(|| out.into())
}

/// Returns the prefix and the name that the metadata holds. Another plugin's metadata has neither.
pub(super) fn decode(custom: &Bytes) -> (Option<Name>, Option<Name>) {
    let mut prefix = None;
    let mut name = None;
    let read = Reader::new(custom.clone(), true).tags(|tag, reader| {
        match tag {
            PREFIX => prefix = Some(reader.string("prefix")?),
            NAME => name = Some(reader.string("key")?),
            _ => return Ok(false),
        }
        Ok(true)
    });
    if read.is_ok() { (prefix, name) } else { (None, None) }
}
