//! A `.proto` file as it was written, without comments: its syntax tree, parser and printer.
//!
//! The stored text keeps the order of declarations and the spelling of options and type names, so the tree
//! keeps them too. The parser checks as little as Confluent's does: field numbers may repeat, for example.

mod options;
mod parser;
mod printer;
mod scanner;

use std::sync::Arc;

use indexmap::IndexMap;

pub(super) use parser::parse;
pub(super) use printer::print;
pub(super) use scanner::{is_word, unescape};

/// The highest field number, which is the value of `max` in a range.
pub(super) const NUMBER_MAX: i32 = (1 << 29) - 1;

/// The deepest nesting of messages, and of the values of options. `protoc` has the same limit for messages.
pub(super) const NESTING_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    pub syntax: Option<Syntax>,
    /// Empty if there is none.
    pub package: String,
    pub imports: Vec<String>,
    pub public_imports: Vec<String>,
    pub options: Vec<Setting>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<Extend>,
    pub services: Vec<Service>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Message {
    pub name: String,
    /// With the package and without a leading dot. Set by the linker.
    pub full_name: Arc<str>,
    pub reserved: Vec<Reserved>,
    pub options: Vec<Setting>,
    /// The fields outside of any `oneof`.
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    pub groups: Vec<Group>,
    pub extensions: Vec<Extensions>,
    pub extends: Vec<Extend>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
}

#[derive(Clone, Debug)]
pub(super) struct Field {
    pub label: Option<Label>,
    pub kind: Type,
    pub name: String,
    pub number: i32,
    /// Without quotes and escapes.
    pub default: Option<String>,
    pub json_name: Option<String>,
    pub options: Vec<Setting>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Label {
    Optional = 1,
    Required = 2,
    Repeated = 3,
}

#[derive(Clone, Debug)]
pub(super) enum Type {
    Scalar(Scalar),
    Named(TypeName),
    /// The types of key and value. The value is never a map itself.
    Map(Scalar, Box<Type>),
}

/// The discriminants are those of `FieldDescriptorProto.Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

const SCALARS: [(Scalar, &str); 15] = [
    (Scalar::Double, "double"),
    (Scalar::Float, "float"),
    (Scalar::Int64, "int64"),
    (Scalar::Uint64, "uint64"),
    (Scalar::Int32, "int32"),
    (Scalar::Fixed64, "fixed64"),
    (Scalar::Fixed32, "fixed32"),
    (Scalar::Bool, "bool"),
    (Scalar::String, "string"),
    (Scalar::Bytes, "bytes"),
    (Scalar::Uint32, "uint32"),
    (Scalar::Sfixed32, "sfixed32"),
    (Scalar::Sfixed64, "sfixed64"),
    (Scalar::Sint32, "sint32"),
    (Scalar::Sint64, "sint64"),
];

#[derive(Clone, Debug)]
pub(super) struct TypeName {
    pub written: String,
    /// Set by the linker. It stays `None` if a stored schema refers to a type that does not exist.
    pub target: Option<Symbol>,
}

/// What a name refers to.
#[derive(Clone, Debug)]
pub(super) struct Symbol {
    pub full_name: Arc<str>,
    pub kind: SymbolKind,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SymbolKind {
    Message,
    Enum,
    Extension { repeated: bool },
}

/// The file that declares a symbol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Schema,
    Dependency,
    /// The import path of a built-in file.
    BuiltIn(&'static str),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Oneof {
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
    pub groups: Vec<Group>,
}

#[derive(Clone, Debug)]
pub(super) struct Group {
    pub label: Option<Label>,
    pub name: String,
    pub number: i32,
    pub fields: Vec<Field>,
}

/// One number, or the numbers from `start` to `end`, both included.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub start: i32,
    pub end: Option<i32>,
}

/// One `reserved` statement.
pub(super) type Reserved = Vec<Reservation>;

#[derive(Clone, Debug)]
pub(super) enum Reservation {
    Numbers(Range),
    Name(String),
}

/// One `extensions` statement.
#[derive(Clone, Debug)]
pub(super) struct Extensions {
    pub ranges: Vec<Range>,
    /// Shared, because the normal form repeats them for each range.
    pub options: Arc<Vec<Setting>>,
}

#[derive(Clone, Debug)]
pub(super) struct Extend {
    pub extendee: TypeName,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Enum {
    pub name: String,
    /// With the package and without a leading dot. Set by the linker.
    pub full_name: Arc<str>,
    pub reserved: Vec<Reserved>,
    pub options: Vec<Setting>,
    pub values: Vec<EnumValue>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct EnumValue {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

#[derive(Clone, Debug)]
pub(super) struct Method {
    pub name: String,
    pub input: TypeName,
    pub output: TypeName,
    pub client_streaming: bool,
    pub server_streaming: bool,
    pub options: Vec<Setting>,
}

/// An option with its value, such as `(range).low = 1`.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub name: String,
    /// Whether the name is in parentheses.
    pub custom: bool,
    /// The extension that declares a custom option. Set by the linker.
    pub target: Option<Symbol>,
    /// The names that follow the parentheses.
    pub path: Vec<String>,
    pub value: Value,
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    /// A string, without quotes and escapes.
    Text(String),
    /// A number as it was spelled.
    Number(String),
    /// A boolean, or the name of an enum value.
    Word(String),
    List(Vec<Value>),
    Message(Box<IndexMap<String, Value>>),
}

impl Syntax {
    pub(super) fn name(self) -> &'static str {
        match self {
            Syntax::Proto2 => "proto2",
            Syntax::Proto3 => "proto3",
        }
    }
}

impl Label {
    pub(super) const ALL: [Label; 3] = [Label::Optional, Label::Required, Label::Repeated];

    pub(super) fn name(self) -> &'static str {
        match self {
            Label::Optional => "optional",
            Label::Required => "required",
            Label::Repeated => "repeated",
        }
    }
}

impl Scalar {
    pub(super) fn from_name(name: &str) -> Option<Scalar> {
        SCALARS.iter().find(|(_, known)| *known == name).map(|(scalar, _)| *scalar)
    }

    pub(super) fn from_number(number: u64) -> Option<Scalar> {
        SCALARS.iter().map(|(scalar, _)| *scalar).find(|scalar| *scalar as u64 == number)
    }

    pub(super) fn name(self) -> &'static str {
        SCALARS.iter().find(|(known, _)| *known == self).map_or("", |(_, name)| name)
    }

    /// Returns the lowest and the highest value of an integer type or of `bool`.
    pub(super) fn range(self) -> Option<(i128, i128)> {
        match self {
            Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32 => Some((i32::MIN.into(), i32::MAX.into())),
            Scalar::Int64 | Scalar::Sint64 | Scalar::Sfixed64 => Some((i64::MIN.into(), i64::MAX.into())),
            Scalar::Uint32 | Scalar::Fixed32 => Some((0, u32::MAX.into())),
            Scalar::Uint64 | Scalar::Fixed64 => Some((0, u64::MAX.into())),
            Scalar::Bool => Some((0, 1)),
            Scalar::Double | Scalar::Float | Scalar::String | Scalar::Bytes => None,
        }
    }
}

impl Message {
    /// Returns the fields, those in a `oneof` included.
    pub(super) fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }

    /// Returns the types of key and value, if this is the entry type of a map, as a descriptor declares it.
    pub(super) fn map_entry(&self) -> Option<(Scalar, &Type)> {
        let [first, second] = &self.fields[..] else { return None };
        let (key, value) = if first.number == 1 { (first, second) } else { (second, first) };
        let marks = |option: &Setting| option.name == "map_entry" && option.value.scalar() == Some("true");
        match (&key.kind, &value.kind) {
            (_, Type::Map(..)) => None,
            (Type::Scalar(key), value) if self.options.iter().any(marks) => Some((*key, value)),
            _ => None,
        }
    }
}

impl Field {
    pub(super) fn new(label: Option<Label>, kind: Type, name: &str, number: i32) -> Field {
        Field {
            label,
            kind,
            name: name.to_owned(),
            number,
            default: None,
            json_name: None,
            options: Vec::new(),
        }
    }
}

impl TypeName {
    pub(super) fn new(written: &str) -> TypeName {
        TypeName { written: written.to_owned(), target: None }
    }

    pub(super) fn is_enum(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.kind == SymbolKind::Enum)
    }

    /// Returns the full name, or the written one if it refers to nothing.
    pub(super) fn full_name(&self) -> &str {
        self.target.as_ref().map_or(self.written.trim_start_matches('.'), |target| &target.full_name)
    }
}

impl Range {
    pub(super) fn new(start: i32, last: i32) -> Range {
        Range { start, end: (start != last).then_some(last) }
    }

    pub(super) fn last(self) -> i32 {
        self.end.unwrap_or(self.start)
    }
}

impl Setting {
    pub(super) fn new(name: &str, custom: bool, value: Value) -> Setting {
        Setting { name: name.to_owned(), custom, target: None, path: Vec::new(), value }
    }

    /// Returns the full name of a custom option, or else the written one.
    pub(super) fn full_name(&self) -> &str {
        self.target.as_ref().map_or(self.name.trim_start_matches('.'), |target| &target.full_name)
    }

    /// Returns the value of the whole option: `{low: 1}` for `(range).low = 1`.
    pub(super) fn whole_value(&self) -> Value {
        let nest = |value, name: &String| Value::Message(Box::new(IndexMap::from([(name.clone(), value)])));
        self.path.iter().rev().fold(self.value.clone(), nest)
    }
}

impl Value {
    /// Returns the value's text, or `None` for a list or a message.
    pub(super) fn scalar(&self) -> Option<&str> {
        match self {
            Value::Text(text) | Value::Number(text) | Value::Word(text) => Some(text),
            Value::List(_) | Value::Message(_) => None,
        }
    }

    /// Returns the items of a list, or else the value itself.
    pub(super) fn items(&self) -> &[Value] {
        if let Value::List(items) = self { items } else { std::slice::from_ref(self) }
    }

    /// Adds a further value of a repeated field.
    pub(super) fn append(&mut self, more: Value) {
        let into_items = |value| if let Value::List(items) = value { items } else { vec![value] };
        let mut items = into_items(std::mem::replace(self, Value::List(Vec::new())));
        items.extend(into_items(more));
        *self = Value::List(items);
    }

    /// Merges two values of one option: messages field by field, anything else into a list.
    pub(super) fn merge(&mut self, more: Value) {
        match (self, more) {
            (Value::Message(fields), Value::Message(more)) => {
                for (name, value) in *more {
                    match fields.get_mut(&name) {
                        Some(known) => known.merge(value),
                        None => drop(fields.insert(name, value)),
                    }
                }
            }
            (this, more) => this.append(more),
        }
    }
}
