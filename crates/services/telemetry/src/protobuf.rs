//! Visits the fields of a Protobuf message.
//!
//! Reading borrows from the input and allocates nothing. A generated decoder would build a struct of a hundred bytes
//! for every two bytes of input before any limit could apply.

use chronik_schema::protobuf_wire::{Reader, WireType};

/// Bytes that are not a protobuf message of the expected type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed protobuf: {0}")]
pub struct Malformed(&'static str);

/// The value of a field, by its wire type.
#[derive(Clone, Copy)]
pub(crate) enum Field<'a> {
    Varint(u64),
    Fixed64(u64),
    /// A string, bytes, or a nested message.
    Bytes(&'a [u8]),
    Other,
}

/// Calls `each` with the number and the value of every field of `message`.
pub(crate) fn read<'a>(
    message: &'a [u8],
    mut each: impl FnMut(u32, Field<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let mut from = Reader(message);
    while !from.is_empty() {
        let (number, wire_type) = from.tag().map_err(Malformed)?;
        let value = from.value(number, wire_type).map_err(Malformed)?;
        let field = match wire_type {
            WireType::Varint => Field::Varint(value.bits()),
            WireType::Fixed64 => Field::Fixed64(value.bits()),
            WireType::Delimited => Field::Bytes(value.bytes()),
            WireType::Fixed32 => Field::Other,
            WireType::StartGroup | WireType::EndGroup => return Err(Malformed("OTLP has no groups")),
        };
        each(number, field)?;
    }
    Ok(())
}

/// Calls `each` with every value of the repeated message field `number`.
pub(crate) fn read_repeated<'a>(
    message: &'a [u8],
    number: u32,
    mut each: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    read(message, |found, field| match field {
        Field::Bytes(nested) if found == number => each(nested),
        _ => Ok(()),
    })
}

pub(crate) fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed("a string is not UTF-8"))
}
