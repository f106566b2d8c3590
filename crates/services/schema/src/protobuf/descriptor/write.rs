//! Converts a syntax tree to the descriptor that Confluent returns for `format=serialized`, byte for byte.
//!
//! It differs from `protoc`'s: type names stay as written, a label that was not written is absent, the fields
//! of `oneof`s come first, map entry types come last, and groups are left out.

use indexmap::IndexSet;

use super::options::{self, Table};
use crate::protobuf::syntax::*;
use crate::protobuf::wire::Writer;

pub(in crate::protobuf) fn write(file: &File) -> Vec<u8> {
    let proto3 = file.syntax == Some(Syntax::Proto3);
    let mut imports: IndexSet<&str> =
        file.imports.iter().chain(&file.public_imports).map(String::as_str).collect();
    if file.public_imports.is_empty() {
        add_built_in_imports(&file.messages, &mut imports);
    }
    let mut bytes = Vec::new();
    let out = &mut Writer(&mut bytes);
    out.bytes(1, "default");
    if !file.package.is_empty() {
        out.bytes(2, &file.package);
    }
    for import in &imports {
        out.bytes(3, import);
    }
    each(out, 4, &file.messages, |out, this| message(out, this, proto3));
    each(out, 5, &file.enums, enumeration);
    each(out, 6, &file.services, service);
    extends(out, 7, &file.extends);
    settings(out, 8, &file.options, options::FILE);
    let public: IndexSet<_> =
        file.public_imports.iter().filter_map(|path| imports.get_index_of(path.as_str())).collect();
    for index in public {
        out.integer(10, index as i32);
    }
    if let Some(syntax) = file.syntax {
        out.bytes(12, syntax.name());
    }
    bytes
}

/// Adds the imports of the built-in types that are used. A text may omit them, but no library loads a descriptor
/// without them.
fn add_built_in_imports(messages: &[Message], imports: &mut IndexSet<&str>) {
    for message in messages {
        for field in message.all_fields() {
            let single = if let Type::Map(_, value) = &field.kind { value } else { &field.kind };
            if let Type::Named(TypeName {
                target: Some(Symbol { origin: Origin::BuiltIn(path), .. }), ..
            }) = single
            {
                imports.insert(path);
            }
        }
        add_built_in_imports(&message.messages, imports);
    }
}

fn each<T>(
    out: &mut Writer<'_>,
    number: u32,
    items: impl IntoIterator<Item = T>,
    mut write: impl FnMut(&mut Writer<'_>, T),
) {
    for item in items {
        out.nested(number, |out| write(out, item));
    }
}

fn settings(out: &mut Writer<'_>, number: u32, settings: &[Setting], table: Table) {
    let bytes = options::write(settings, table);
    if !bytes.is_empty() {
        out.bytes(number, bytes);
    }
}

/// Where a field is declared.
#[derive(Clone, Copy)]
enum Place<'a> {
    Message,
    Oneof(usize),
    /// The synthetic `oneof` of a field that is `optional` in proto3.
    Synthetic(usize),
    Extend(&'a str),
}

fn message(out: &mut Writer<'_>, this: &Message, proto3: bool) {
    out.bytes(1, &this.name);
    let mut oneofs: Vec<String> = this.oneofs.iter().map(|oneof| oneof.name.clone()).collect();
    for (index, oneof) in this.oneofs.iter().enumerate() {
        each(out, 2, &oneof.fields, |out, member| field(out, member, Place::Oneof(index)));
    }
    each(out, 2, &this.fields, |out, member| {
        if proto3 && member.label == Some(Label::Optional) {
            field(out, member, Place::Synthetic(oneofs.len()));
            oneofs.push(format!("_{}", member.name));
        } else {
            field(out, member, Place::Message);
        }
    });
    each(out, 3, &this.messages, |out, nested| message(out, nested, proto3));
    for member in this.all_fields() {
        if let Type::Map(key, value) = &member.kind {
            out.nested(3, |out| map_entry(out, &member.name, *key, value));
        }
    }
    each(out, 4, &this.enums, enumeration);
    for statement in &this.extensions {
        let options = options::write(&statement.options, options::EXTENSION_RANGE);
        each(out, 5, &statement.ranges, |out, range| {
            numbers(out, *range, 1);
            out.bytes(3, &options);
        });
    }
    extends(out, 6, &this.extends);
    settings(out, 7, &this.options, options::MESSAGE);
    each(out, 8, oneofs, |out, name| {
        out.bytes(1, name);
        out.bytes(2, []);
    });
    reserved(out, 9, &this.reserved, 1);
}

fn map_entry(out: &mut Writer<'_>, field_name: &str, key: Scalar, value: &Type) {
    out.bytes(1, entry_name(field_name));
    let fields = [Field::new(None, Type::Scalar(key), "key", 1), Field::new(None, value.clone(), "value", 2)];
    each(out, 2, &fields, |out, member| field(out, member, Place::Message));
    out.nested(7, |out| out.integer(7, true));
}

/// Returns the name of a map's entry type. Confluent capitalizes only names with an underscore: `ByLotEntry` for
/// `by_lot`, but `stockEntry` for `stock`.
fn entry_name(field_name: &str) -> String {
    if !field_name.contains('_') {
        return format!("{field_name}Entry");
    }
    let capitalize = |word: &str| match word.split_at_checked(1) {
        Some((first, rest)) => first.to_ascii_uppercase() + &rest.to_ascii_lowercase(),
        None => String::new(),
    };
    field_name.split('_').map(capitalize).collect::<String>() + "Entry"
}

fn field(out: &mut Writer<'_>, this: &Field, place: Place<'_>) {
    out.bytes(1, &this.name);
    if let Place::Extend(extendee) = place {
        out.bytes(2, extendee);
    }
    out.integer(3, this.number);
    match (&this.kind, place, this.label) {
        (Type::Map(..), ..) => out.integer(4, Label::Repeated as i32),
        (_, Place::Oneof(_), _) => out.integer(4, Label::Optional as i32),
        (.., Some(label)) => out.integer(4, label as i32),
        (.., None) => {}
    }
    match &this.kind {
        Type::Scalar(scalar) => out.integer(5, *scalar as i32),
        Type::Named(name) => {
            out.integer(5, if name.is_enum() { 14 } else { 11 });
            out.bytes(6, &name.written);
        }
        Type::Map(..) => out.bytes(6, entry_name(&this.name)),
    }
    match (&this.default, &this.kind) {
        (Some(default), Type::Scalar(Scalar::Bytes)) => out.bytes(7, escape_bytes(default)),
        (Some(default), _) => out.bytes(7, default),
        (None, _) => {}
    }
    settings(out, 8, &this.options, options::FIELD);
    if let Place::Oneof(index) | Place::Synthetic(index) = place {
        out.integer(9, index as i32);
    }
    if let Some(json_name) = &this.json_name {
        out.bytes(10, json_name);
    }
    if let Place::Synthetic(_) = place {
        out.integer(17, true);
    }
}

/// Escapes the default of a `bytes` field as in C, which is how a descriptor holds it.
fn escape_bytes(default: &str) -> String {
    let escape = |next: char| match u8::try_from(next) {
        Ok(byte) if byte == b'\\' || !(b' '..=b'~').contains(&byte) => format!("\\{byte:03o}"),
        _ => next.to_string(),
    };
    default.chars().map(escape).collect()
}

fn extends(out: &mut Writer<'_>, number: u32, extends: &[Extend]) {
    for extend in extends {
        each(out, number, &extend.fields, |out, member| {
            field(out, member, Place::Extend(&extend.extendee.written));
        });
    }
}

/// Writes a range of numbers. `beyond` is 1 for the ranges of a message, which exclude their end, and 0 for those of an
/// enum.
fn numbers(out: &mut Writer<'_>, range: Range, beyond: i32) {
    out.integer(1, range.start);
    out.integer(2, range.last().saturating_add(beyond));
}

/// Writes the reserved ranges into field `number`, and the reserved names into the next field.
fn reserved(out: &mut Writer<'_>, number: u32, statements: &[Reserved], beyond: i32) {
    for reservation in statements.iter().flatten() {
        if let Reservation::Numbers(range) = reservation {
            out.nested(number, |out| numbers(out, *range, beyond));
        }
    }
    for reservation in statements.iter().flatten() {
        if let Reservation::Name(name) = reservation {
            out.bytes(number + 1, name);
        }
    }
}

fn enumeration(out: &mut Writer<'_>, this: &Enum) {
    out.bytes(1, &this.name);
    each(out, 2, &this.values, |out, value| {
        out.bytes(1, &value.name);
        out.integer(2, value.number);
        settings(out, 3, &value.options, options::ENUM_VALUE);
    });
    settings(out, 3, &this.options, options::ENUM);
    reserved(out, 4, &this.reserved, 0);
}

fn service(out: &mut Writer<'_>, this: &Service) {
    out.bytes(1, &this.name);
    each(out, 2, &this.methods, |out, method| {
        out.bytes(1, &method.name);
        out.bytes(2, &method.input.written);
        out.bytes(3, &method.output.written);
        settings(out, 4, &method.options, options::METHOD);
        out.integer(5, method.client_streaming);
        out.integer(6, method.server_streaming);
    });
    settings(out, 3, &this.options, options::SERVICE);
}
