//! `FileDescriptorProto`, the binary form of a file.
//!
//! Python's serializer registers one, and its deserializer asks for one with `format=serialized`. The field
//! numbers here are those of `google/protobuf/descriptor.proto`.

mod options;
mod read;
mod write;

pub(super) use read::read;
pub(super) use write::write;

use super::wire::{Malformed, Raw, Reader};

/// The fields of one message of a descriptor, in the order of their appearance.
struct Fields<'a>(Vec<(u32, Raw<'a>)>);

impl<'a> Fields<'a> {
    fn read(bytes: &'a [u8]) -> Result<Fields<'a>, Malformed> {
        let mut reader = Reader(bytes);
        std::iter::from_fn(|| reader.field().transpose()).collect::<Result<_, _>>().map(Fields)
    }

    fn all(&self, number: u32) -> impl Iterator<Item = Raw<'a>> {
        self.0.iter().filter(move |field| field.0 == number).map(|field| field.1)
    }

    fn last(&self, number: u32) -> Option<Raw<'a>> {
        self.all(number).last()
    }

    fn integer(&self, number: u32) -> Option<i32> {
        self.last(number).map(|raw| raw.bits() as i32)
    }

    fn flag(&self, number: u32) -> bool {
        self.integer(number).is_some_and(|value| value != 0)
    }

    fn text(&self, number: u32) -> Result<Option<&'a str>, Malformed> {
        self.last(number).map(text).transpose()
    }

    /// Converts each message of a repeated field.
    fn each<T>(
        &self,
        number: u32,
        mut convert: impl FnMut(&Fields<'a>) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        self.all(number).map(|raw| convert(&Fields::read(raw.bytes())?)).collect()
    }
}

fn text(raw: Raw<'_>) -> Result<&str, Malformed> {
    str::from_utf8(raw.bytes()).map_err(|_| "a string is not UTF-8")
}
