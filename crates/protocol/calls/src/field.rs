//! The encoding of calls: Kafka's flexible encoding (KIP-482), with the same reader and limits as Kafka's messages.
//!
//! Unlike Kafka's messages, calls have enums, maps and optional numbers, so their types are declared in Rust, inside
//! [`messages`]. An `Option` is a boolean and then the value, an enum the number of its variant and then its fields,
//! and a map an array of pairs.

use bytes::Bytes;
use chronik_types::codec::{DecodeError, Reader, Value, Writer};
use chronik_types::{Millis, Name, NodeId, Offset, PartitionIndex, SortedMap, TopicId};

/// The fields of structs and the variants of enums, by the name of the type, for the reference page.
pub type Layouts = SortedMap<String, Vec<String>>;

/// A part of a call's request or response.
pub trait Field: Sized {
    /// Reads a value; `what` names the field in errors.
    ///
    /// # Errors
    /// The bytes are not a valid value of this type, or exceed a limit of the reader.
    fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError>;

    fn write(&self, to: &mut Writer);

    /// Returns the name of the type, and adds the structs and enums that it consists of to `layouts`.
    fn describe(layouts: &mut Layouts) -> String;
}

macro_rules! plain {
    ($($kind:ty = $name:literal;)*) => {$(
        plain!($kind = $name, Value::read, Value::write);
    )*};
    ($kind:ty = $name:literal, $read:expr, $write:expr) => {
        impl Field for $kind {
            fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
                let read: fn(&mut Reader, &'static str) -> Result<Self, DecodeError> = $read;
                read(from, what)
            }

            fn write(&self, to: &mut Writer) {
                let write: fn(&Self, &mut Writer) = $write;
                write(self, to);
            }

            fn describe(_: &mut Layouts) -> String {
                $name.to_owned()
            }
        }
    };
}
plain! {
    bool = "bool"; i8 = "i8"; i16 = "i16"; u16 = "u16"; i32 = "i32"; i64 = "i64"; Name = "string"; Bytes = "bytes";
    NodeId = "i32"; PartitionIndex = "i32"; Offset = "i64"; Millis = "i64"; TopicId = "uuid";
}
plain!(() = "nothing", |_, _| Ok(()), |(), _| ());
plain!(String = "string", |from, what| Ok(from.string(what)?.to_string()), |text, to| to.string(text));
plain!(u8 = "u8", |from, what| from.i8(what).map(i8::cast_unsigned), |byte, to| to.i8(byte.cast_signed()));
plain!(u64 = "u64", |from, what| from.i64(what).map(i64::cast_unsigned), |n, to| to.i64(n.cast_signed()));
plain!(usize = "u64", |from, what| Ok(u64::read(from, what)? as usize), |n, to| (*n as u64).write(to));

impl<T: Field> Field for Option<T> {
    fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
        from.bool(what)?.then(|| T::read(from, what)).transpose()
    }

    fn write(&self, to: &mut Writer) {
        to.bool(self.is_some());
        if let Some(value) = self {
            value.write(to);
        }
    }

    fn describe(layouts: &mut Layouts) -> String {
        format!("{}?", T::describe(layouts))
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
        from.vec(what, 1, |from| T::read(from, what))
    }

    fn write(&self, to: &mut Writer) {
        to.array(self, |to, element| element.write(to));
    }

    fn describe(layouts: &mut Layouts) -> String {
        format!("[{}]", T::describe(layouts))
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
        Ok((A::read(from, what)?, B::read(from, what)?))
    }

    fn write(&self, to: &mut Writer) {
        self.0.write(to);
        self.1.write(to);
    }

    fn describe(layouts: &mut Layouts) -> String {
        format!("({}, {})", A::describe(layouts), B::describe(layouts))
    }
}

impl<K: Field + Ord, V: Field> Field for SortedMap<K, V> {
    fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
        <Vec<(K, V)> as Field>::read(from, what).map(SortedMap::from_iter)
    }

    fn write(&self, to: &mut Writer) {
        to.length(Some(self.len()));
        for (key, value) in self {
            key.write(to);
            value.write(to);
        }
    }

    fn describe(layouts: &mut Layouts) -> String {
        Vec::<(K, V)>::describe(layouts)
    }
}

/// Adds the layout of `T`, and returns its name within this crate.
pub(crate) fn add_layout<T>(layouts: &mut Layouts, lines: Vec<String>) -> String {
    let name = std::any::type_name::<T>().trim_start_matches("chronik_calls::").trim_start_matches("rows::");
    layouts.insert(name.to_owned(), lines);
    name.to_owned()
}

/// Declares structs and enums that implement [`Field`], `Clone`, `Debug` and `Eq`. Fields are encoded in their order.
///
/// A struct's field that was added in version 2 is written `pub name: Type [2..]`; older versions read its default.
/// Each variant has a number, and the value of a tuple variant a name: `Id(id: String) = 1`.
macro_rules! messages {
    ($($(#[$meta:meta])* pub $kind:ident $name:ident { $($body:tt)* })*) => {
        $($crate::field::messages!(@$kind $(#[$meta])* $name { $($body)* });)*
    };
    (@struct $(#[$meta:meta])* $name:ident {
        $($(#[$doc:meta])* pub $field:ident: $kind:ty $([$since:literal..])?,)*
    }) => {
        #[derive(Clone, Debug, PartialEq, Eq)]
        $(#[$meta])*
        pub struct $name {
            $($(#[$doc])* pub $field: $kind,)*
        }

        const _: () = {
            use chronik_types::codec::{DecodeError, Reader, Writer};
            use $crate::{Field, Layouts};

            impl Field for $name {
                fn read(from: &mut Reader, _: &'static str) -> Result<Self, DecodeError> {
                    let read = $name {
                        $($field: $(if from.version() < $since { Default::default() } else)? {
                            Field::read(from, stringify!($field))?
                        },)*
                    };
                    from.skip_tags()?;
                    Ok(read)
                }

                fn write(&self, to: &mut Writer) {
                    $($(if to.version() >= $since)? {
                        Field::write(&self.$field, to);
                    })*
                    to.tag_count(0);
                }

                fn describe(layouts: &mut Layouts) -> String {
                    let lines = vec![$(format!(
                        concat!(stringify!($field), ": {}" $(, ", ", $since, "+")?),
                        <$kind>::describe(layouts)
                    )),*];
                    $crate::field::add_layout::<Self>(layouts, lines)
                }
            }
        };
    };
    (@enum $(#[$meta:meta])* $name:ident {
        $($(#[$doc:meta])* $variant:ident $(($only:ident: $of:ty))? $({ $($field:ident: $kind:ty),* })? = $number:literal,)*
    }) => {
        #[derive(Clone, Debug, PartialEq, Eq)]
        $(#[$meta])*
        pub enum $name {
            $($(#[$doc])* $variant $(($of))? $({ $($field: $kind),* })?,)*
        }

        const _: () = {
            use chronik_types::codec::{DecodeError, Reader, Writer};
            use $crate::{Field, Layouts};

            impl Field for $name {
                fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
                    match from.i8(what)? {
                        $($number => Ok($name::$variant
                            $((Field::read(from, stringify!($only))?))?
                            $({ $($field: Field::read(from, stringify!($field))?),* })?),)*
                        _ => Err(from.malformed(what)),
                    }
                }

                fn write(&self, to: &mut Writer) {
                    match self {
                        $($name::$variant $(($only))? $({ $($field),* })? => {
                            to.i8($number);
                            $(Field::write($only, to);)?
                            $($(Field::write($field, to);)*)?
                        })*
                    }
                }

                fn describe(layouts: &mut Layouts) -> String {
                    let lines = vec![$([
                        concat!($number, " = ", stringify!($variant)).to_owned(),
                        $(format!("{}: {}", stringify!($only), <$of>::describe(layouts)),)?
                        $($(format!("{}: {}", stringify!($field), <$kind>::describe(layouts)),)*)?
                    ].join(", ")),*];
                    $crate::field::add_layout::<Self>(layouts, lines)
                }
            }
        };
    };
}
pub(crate) use messages;

#[cfg(test)]
#[allow(unreachable_pub, reason = "the macro declares public types")]
mod tests {
    use super::*;
    use crate::schedule::Select;

    messages! {
        pub struct Sample {
            pub select: Option<Select>,
            pub sizes: SortedMap<String, u16>,
            pub added: i8 [1..],
        }
    }

    #[test]
    fn a_field_travels_from_its_version_on() {
        let sample =
            Sample { select: Some(Select::Id("a".into())), sizes: [("b".into(), 7)].into(), added: 9 };
        let versions: [(i16, &[u8], i8); 2] =
            [(0, b"\x01\x01\x02a\x02\x02b\0\x07\0", 0), (1, b"\x01\x01\x02a\x02\x02b\0\x07\x09\0", 9)];
        for (version, expected, added) in versions {
            let mut to = Writer::new("Sample", version, true, 0);
            sample.write(&mut to);
            let bytes = to.into_body().unwrap();
            assert_eq!(bytes, expected);
            let read = |bytes| Sample::read(&mut Reader::of_request(bytes, version, true), "sample");
            assert!((0..bytes.len()).all(|end| read(bytes.slice(..end)).is_err()));
            assert_eq!(read(bytes), Ok(Sample { added, ..sample.clone() }));
        }
    }
}
