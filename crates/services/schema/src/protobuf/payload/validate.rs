//! Checks a payload in one pass, without allocating unless it is invalid. This is on the produce path.
//!
//! It checks what a generated parser checks: the framing, UTF-8 in proto3's strings, and required fields.

use super::*;
use crate::protobuf::wire::{DEPTH_MAX, Raw, Reader, TOO_DEEP};

/// Whether the schema declares the fields that a payload has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Known {
    All,
    NotAll,
}

impl Codec {
    pub(super) fn check(&self, id: MessageId, bytes: &[u8], depth: usize) -> Result<Known, Fault> {
        if depth > DEPTH_MAX {
            return Err(TOO_DEEP.into());
        }
        let message = &self.messages[id];
        let mut reader = Reader(bytes);
        let mut known = Known::All;
        let mut required = 0;
        while !reader.is_empty() {
            let before = bytes.len() - reader.0.len();
            let (number, wire_type) = reader.tag()?;
            let Some(position) = message.position(number) else {
                reader.value(number, wire_type)?;
                known = Known::NotAll;
                continue;
            };
            let field = &message.fields[position];
            required |= field.required_bit;
            match self.check_field(field, wire_type, &mut reader, depth) {
                Ok(Known::All) => {}
                Ok(Known::NotAll) => known = Known::NotAll,
                Err(fault) => return Err(locate(fault, field, &bytes[..before])),
            }
        }
        message.check_required(required).map(|()| known)
    }

    #[inline]
    fn check_field(
        &self,
        field: &FieldType,
        wire_type: WireType,
        reader: &mut Reader<'_>,
        depth: usize,
    ) -> Result<Known, Fault> {
        let is_packed =
            wire_type != field.wire_type && !(wire_type == WireType::StartGroup && field.may_be_group);
        if is_packed && !(wire_type == WireType::Delimited && field.is_packable()) {
            return Err(Fault::new(format!(
                "expected {}, found {}",
                field.wire_type.name(),
                wire_type.name()
            )));
        }
        let Raw::Bytes(bytes) = reader.value(field.number, wire_type)? else { return Ok(Known::All) };
        if let Kind::Message(id) = field.kind {
            return self.check(id, bytes, depth + 1);
        }
        if is_packed {
            let mut items = Reader(bytes);
            while !items.is_empty() {
                items.value(field.number, field.wire_type)?;
            }
        } else if field.checks_utf8 && !bytes.is_ascii() && str::from_utf8(bytes).is_err() {
            return Err("the string is not UTF-8".into());
        }
        Ok(Known::All)
    }
}

/// Adds a field to the path of a fault. `before` has the fields that precede it, to count a list's items.
#[cold]
fn locate(mut fault: Fault, field: &FieldType, before: &[u8]) -> Fault {
    if field.is_list() && !field.is_packable() {
        let mut reader = Reader(before);
        let fields = std::iter::from_fn(|| reader.field().ok().flatten());
        fault = fault.within(&format!("[{}]", fields.filter(|(number, _)| *number == field.number).count()));
    }
    fault.within(&field.name)
}
