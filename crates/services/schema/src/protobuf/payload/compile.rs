//! Compiles the tables of a schema's messages, and of the imported and built-in ones that they use. If one of them uses
//! `Any`, all messages that the schema sees are compiled.

use chronik_types::SortedMap;

use super::*;
use crate::protobuf::syntax::{Field, Group, Label, Message, Syntax, Type};
use crate::protobuf::{Schema, Types};

impl Codec {
    pub(in crate::protobuf) fn compile(schema: &Schema) -> Codec {
        let types = schema.types();
        let mut compiler =
            Compiler { types: &types, codec: Codec::default(), pending: Vec::new(), enums: SortedMap::new() };
        compiler.codec.top_level = compiler.ids(&schema.file.messages);
        compiler.finish();
        if compiler.codec.by_name.contains_key("google.protobuf.Any") {
            for name in types.messages.keys() {
                compiler.id(name);
            }
            compiler.finish();
        }
        compiler.codec
    }
}

struct Compiler<'a> {
    types: &'a Types<'a>,
    codec: Codec,
    /// The messages that have an id and no table yet. A work list replaces recursion, because chains of references have
    /// any length.
    pending: Vec<(MessageId, &'a Message, Syntax)>,
    /// Maps an enum's index in `Types::enums` to its index in `Codec::enums`.
    enums: SortedMap<usize, usize>,
}

impl<'a> Compiler<'a> {
    fn finish(&mut self) {
        while let Some((id, message, syntax)) = self.pending.pop() {
            self.codec.messages[id] = self.message(message, syntax);
        }
    }

    fn add(&mut self, message: MessageType) -> MessageId {
        self.codec.messages.push(message);
        self.codec.messages.len() - 1
    }

    fn id(&mut self, name: &str) -> Option<MessageId> {
        if let Some(id) = self.codec.by_name.get(name) {
            return Some(*id);
        }
        let (message, syntax) = *self.types.messages.get(name)?;
        let id = self.add(MessageType::default());
        self.codec.by_name.insert(message.full_name.clone(), id);
        self.pending.push((id, message, syntax));
        Some(id)
    }

    fn ids(&mut self, messages: &[Message]) -> Vec<MessageId> {
        messages.iter().filter_map(|message| self.id(&message.full_name)).collect()
    }

    fn enumeration(&mut self, name: &str) -> Option<usize> {
        let (index, _, declared) = self.types.enums.get_full(name)?;
        Some(*self.enums.entry(index).or_insert_with(|| {
            self.codec.enums.push(EnumType {
                name: declared.full_name.clone(),
                // Of several names for a number, the first is printed.
                names: declared.values.iter().rev().map(|value| (value.number, value.name.clone())).collect(),
                numbers: declared.values.iter().map(|value| (value.name.clone(), value.number)).collect(),
            });
            self.codec.enums.len() - 1
        }))
    }

    fn message(&mut self, message: &'a Message, syntax: Syntax) -> MessageType {
        let mut fields = Vec::new();
        let oneofs = message
            .oneofs
            .iter()
            .enumerate()
            .map(|(index, oneof)| (Some(index), &oneof.fields, &oneof.groups));
        for (oneof, declared, groups) in oneofs.chain([(None, &message.fields, &message.groups)]) {
            fields.extend(declared.iter().filter_map(|field| self.field(field, syntax, oneof)));
            fields.extend(groups.iter().filter_map(|group| self.group(group, syntax, oneof)));
        }
        let groups =
            message.groups.len() + message.oneofs.iter().map(|oneof| oneof.groups.len()).sum::<usize>();
        MessageType {
            well_known: well_known(&message.full_name),
            is_map_entry: self.types.map_entries.contains_key(&*message.full_name),
            nested: self.ids(&message.messages),
            hidden_entries: message.fields.iter().filter(|field| matches!(field.kind, Type::Map(..))).count()
                + groups,
            ..with_fields(message.full_name.clone(), fields)
        }
    }

    /// Adds the type of a group, or of a map's entries.
    fn anonymous(&mut self, name: &str, fields: &[Field], syntax: Syntax) -> MessageId {
        let fields = fields.iter().filter_map(|field| self.field(field, syntax, None)).collect();
        self.add(with_fields(name.into(), fields))
    }

    fn group(&mut self, group: &Group, syntax: Syntax, oneof: Option<usize>) -> Option<FieldType> {
        let name = group.name.to_ascii_lowercase();
        let field = self.field(
            &Field::new(group.label, Type::Scalar(Scalar::Bytes), &name, group.number),
            syntax,
            oneof,
        )?;
        let kind = Kind::Message(self.anonymous(&group.name, &group.fields, syntax));
        Some(FieldType { kind, wire_type: WireType::StartGroup, ..field })
    }

    /// Returns `None` for a field whose number is out of range, or whose type is unknown.
    fn field(&mut self, field: &Field, syntax: Syntax, oneof: Option<usize>) -> Option<FieldType> {
        let number = u32::try_from(field.number).ok().filter(|number| (1..1 << 29).contains(number))?;
        let repeated = field.label == Some(Label::Repeated);
        let (kind, is_map) = match &field.kind {
            Type::Scalar(scalar) => (Kind::Scalar(*scalar), false),
            Type::Named(name) if name.is_enum() => (Kind::Enum(self.enumeration(name.full_name())?), false),
            Type::Named(name) => {
                let is_map = repeated && self.types.map_entries.contains_key(name.full_name());
                (Kind::Message(self.id(name.full_name())?), is_map)
            }
            Type::Map(key, value) => {
                let entry = [
                    Field::new(None, Type::Scalar(*key), "key", 1),
                    Field::new(None, (**value).clone(), "value", 2),
                ];
                (Kind::Message(self.anonymous(&field.name, &entry, syntax)), true)
            }
        };
        let wire_type = wire_type(kind);
        let proto3 = syntax == Syntax::Proto3;
        let packed = field.options.iter().rfind(|option| option.name == "packed");
        let packed = packed.map_or(proto3, |option| option.value.scalar() == Some("true"));
        let cardinality = match kind {
            _ if is_map => Cardinality::Map,
            _ if repeated && packed && wire_type != WireType::Delimited => Cardinality::Packed,
            _ if repeated => Cardinality::Repeated,
            Kind::Scalar(_) | Kind::Enum(_) if field.label.is_none() && oneof.is_none() => {
                Cardinality::Implicit
            }
            _ => Cardinality::Explicit,
        };
        Some(FieldType {
            name: field.name.clone(),
            json_name: field.json_name.clone(),
            number,
            kind,
            cardinality,
            wire_type,
            may_be_group: !proto3 && !is_map && matches!(kind, Kind::Message(_)),
            checks_utf8: proto3 && matches!(kind, Kind::Scalar(Scalar::String)),
            oneof,
            required_bit: u128::from(field.label == Some(Label::Required)),
        })
    }
}

fn with_fields(name: Arc<str>, mut fields: Vec<FieldType>) -> MessageType {
    fields.sort_by_key(|field| field.number);
    fields.dedup_by_key(|field| field.number);
    let mut required = 0;
    for (index, field) in (0..).zip(fields.iter_mut().filter(|field| field.required_bit != 0)) {
        field.required_bit = 1_u128.checked_shl(index).unwrap_or(0);
        required |= field.required_bit;
    }
    MessageType { name, fields, required, ..MessageType::default() }
}

fn wire_type(kind: Kind) -> WireType {
    match kind {
        Kind::Scalar(Scalar::Double | Scalar::Fixed64 | Scalar::Sfixed64) => WireType::Fixed64,
        Kind::Scalar(Scalar::Float | Scalar::Fixed32 | Scalar::Sfixed32) => WireType::Fixed32,
        Kind::Scalar(Scalar::String | Scalar::Bytes) | Kind::Message(_) => WireType::Delimited,
        Kind::Scalar(_) | Kind::Enum(_) => WireType::Varint,
    }
}

fn well_known(full_name: &str) -> Option<WellKnown> {
    Some(match full_name.strip_prefix("google.protobuf.")? {
        "Any" => WellKnown::Any,
        "Timestamp" => WellKnown::Timestamp,
        "Duration" => WellKnown::Duration,
        "FieldMask" => WellKnown::FieldMask,
        "Value" => WellKnown::Value,
        "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value"
        | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => WellKnown::Wrapper,
        _ => return None,
    })
}
