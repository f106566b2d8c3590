//! Confluent's compatibility rules for Protobuf.
//!
//! Messages are matched by name and fields by number. Enums, services, options, extensions and groups are not
//! compared. An imported message is compared where a field uses it, since a reference may name another version.

use chronik_types::{SortedMap, SortedSet};
use indexmap::{IndexMap, IndexSet};

use super::syntax::*;
use super::{Schema, Types};
use crate::Incompatibility;
use crate::findings::Findings;

const NEW_NUMBER: &str = "keep the field as it was, or reserve its number and add a field with a new one";

pub(super) fn incompatibilities(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader: Side { types: reader.types(), package: &reader.file.package },
        writer: Side { types: writer.types(), package: &writer.file.package },
        findings: Findings::default(),
        imported: IndexSet::new(),
        broken: IndexSet::new(),
    };
    let read = &reader.file.package;
    let written = &writer.file.package;
    if read != written {
        comparison.findings.add("PACKAGE_CHANGED", || {
            let problem =
                format!("the package is '{read}' in the reader's schema, and '{written}' in the writer's");
            finding("package", problem, "keep the package, or use a new subject")
        });
    }
    comparison.messages(&reader.file.messages, &writer.file.messages);
    comparison.findings.into_vec()
}

/// Maps all scalar types that share a wire encoding to one representative type. Callers treat an enum as `int32`.
pub(super) fn encoding(scalar: Scalar) -> Scalar {
    match scalar {
        Scalar::Int64 | Scalar::Uint32 | Scalar::Uint64 | Scalar::Bool => Scalar::Int32,
        Scalar::Sint64 => Scalar::Sint32,
        Scalar::Sfixed32 => Scalar::Fixed32,
        Scalar::Sfixed64 => Scalar::Fixed64,
        Scalar::String => Scalar::Bytes,
        other => other,
    }
}

pub(super) fn by_number(message: &Message) -> SortedMap<i32, &Field> {
    message.all_fields().map(|field| (field.number, field)).collect()
}

fn finding(path: &str, problem: String, remedy: &str) -> Incompatibility {
    Incompatibility { kind: "", path: path.to_owned(), problem, example: None, remedy: remedy.to_owned() }
}

struct Side<'a> {
    types: Types<'a>,
    package: &'a str,
}

enum Shape<'a> {
    Scalar(Scalar),
    Message(&'a TypeName),
    Map(Scalar, &'a Type),
}

impl<'a> Side<'a> {
    /// Like `shape`, but a map's entry type counts as that map.
    fn field_shape(&self, field: &'a Field) -> Shape<'a> {
        let shape = shape(&field.kind);
        let Shape::Message(name) = shape else { return shape };
        self.types.map_entries.get(name.full_name()).map_or(shape, |(key, value)| Shape::Map(*key, value))
    }

    /// Returns a full name without the schema's package.
    fn local<'n>(&self, full_name: &'n str) -> &'n str {
        full_name.strip_prefix(self.package).and_then(|rest| rest.strip_prefix('.')).unwrap_or(full_name)
    }
}

fn shape(kind: &Type) -> Shape<'_> {
    match kind {
        Type::Scalar(scalar) => Shape::Scalar(*scalar),
        Type::Named(name) if name.is_enum() => Shape::Scalar(Scalar::Int32),
        Type::Named(name) => Shape::Message(name),
        Type::Map(key, value) => Shape::Map(*key, value),
    }
}

/// Returns a value that shows the difference, as JSON.
fn sample(shape: &Shape<'_>) -> &'static str {
    match shape {
        Shape::Scalar(Scalar::String | Scalar::Bytes) => "\"text\"",
        Shape::Scalar(Scalar::Bool) => "true",
        Shape::Scalar(Scalar::Float | Scalar::Double) => "1.5",
        Shape::Scalar(_) => "1",
        Shape::Message(_) | Shape::Map(..) => "{}",
    }
}

struct Comparison<'a> {
    reader: Side<'a>,
    writer: Side<'a>,
    findings: Findings,
    /// The imported messages that were compared, or are about to be.
    imported: IndexSet<&'a str>,
    /// The imported messages for which `is_broken` has returned true.
    broken: IndexSet<&'a str>,
}

/// The two versions of a field.
#[derive(Clone, Copy)]
struct Pair<'a> {
    message: &'a str,
    read: &'a Field,
    written: &'a Field,
}

impl<'a> Comparison<'a> {
    fn messages(&mut self, read: &'a [Message], written: &'a [Message]) {
        let read: IndexMap<&str, &Message> =
            read.iter().map(|message| (message.name.as_str(), message)).collect();
        let written: IndexMap<&str, &Message> =
            written.iter().map(|message| (message.name.as_str(), message)).collect();
        for (name, written) in written {
            match read.get(name) {
                Some(read) => {
                    for (pair, imported) in self.message(read, written) {
                        if self.is_broken(imported) {
                            self.findings.add("FIELD_NAMED_TYPE_CHANGED", || {
                                let problem =
                                    format!("its type {imported} has changed in the referenced schema");
                                let path = format!("{}.{}", pair.message, pair.read.name);
                                finding(
                                    &path,
                                    problem,
                                    "refer to a version that is compatible with the earlier one",
                                )
                            });
                        }
                    }
                    self.messages(&read.messages, &written.messages);
                }
                None if written.map_entry().is_some() => {}
                None => self.findings.add("MESSAGE_REMOVED", || {
                    let problem =
                        "the writer's schema has this message, and the reader's does not".to_owned();
                    finding(
                        self.writer.local(&written.full_name),
                        problem,
                        "keep it, and mark it as deprecated",
                    )
                }),
            }
        }
    }

    /// Returns whether an imported message, or a message that it uses, is incompatible. Each message is compared and
    /// reported only once, so one that was first compared as part of another message counts as compatible here.
    fn is_broken(&mut self, name: &'a str) -> bool {
        let before = self.findings.count();
        let mut is_broken = false;
        let mut pending = vec![name];
        while let Some(next) = pending.pop() {
            is_broken |= self.broken.contains(next);
            let read = self.reader.types.messages.get(next);
            let written = self.writer.types.messages.get(next);
            if let (true, Some(&(read, _)), Some(&(written, _))) = (self.imported.insert(next), read, written)
            {
                pending.extend(self.message(read, written).into_iter().map(|(_, imported)| imported));
            }
        }
        if is_broken || self.findings.count() > before {
            self.broken.insert(name);
        }
        self.broken.contains(name)
    }

    /// Compares the fields of a message. Returns those whose type is an imported message, with its name.
    fn message(&mut self, read: &'a Message, written: &'a Message) -> Vec<(Pair<'a>, &'a str)> {
        let message = self.reader.local(&read.full_name);
        let read_fields = by_number(read);
        let written_fields = by_number(written);
        let mut imported = Vec::new();
        for (number, written) in &written_fields {
            match read_fields.get(number) {
                Some(read) => {
                    let pair = Pair { message, read, written };
                    let shapes = (self.reader.field_shape(read), self.writer.field_shape(written));
                    imported.extend(self.field(pair, shapes).map(|name| (pair, name)));
                }
                None if written.label == Some(Label::Required) => {
                    self.findings.add("REQUIRED_FIELD_REMOVED", || {
                        let problem = format!(
                            "field {number} is required by the writer's schema, and not in the reader's"
                        );
                        finding(&format!("{message}.{}", written.name), problem, "keep the field")
                    });
                }
                None => {}
            }
        }
        for (number, read) in read_fields {
            if read.label == Some(Label::Required) && !written_fields.contains_key(&number) {
                self.findings.add("REQUIRED_FIELD_ADDED", || {
                    let problem =
                        format!("field {number} is required by the reader's schema, and not in the writer's");
                    finding(&format!("{message}.{}", read.name), problem, "make the field optional")
                });
            }
        }
        self.oneofs(message, read, written);
        imported
    }

    /// Compares the types of a field. Returns the type's name if it is the same imported message on both sides, so that
    /// the caller compares that message.
    fn field(&mut self, pair: Pair<'a>, shapes: (Shape<'a>, Shape<'a>)) -> Option<&'a str> {
        let kind = match &shapes {
            (Shape::Scalar(read), Shape::Scalar(written)) if encoding(*read) != encoding(*written) => {
                "FIELD_SCALAR_KIND_CHANGED"
            }
            (Shape::Scalar(read), Shape::Scalar(_)) => match (pair.read.label, pair.written.label) {
                (Some(a), Some(b)) if a != b && encoding(*read) != Scalar::Bytes => {
                    "FIELD_NUMERIC_LABEL_CHANGED"
                }
                _ => return None,
            },
            (Shape::Map(read_key, read), Shape::Map(written_key, written)) => {
                self.field(pair, (Shape::Scalar(*read_key), Shape::Scalar(*written_key)));
                return self.field(pair, (shape(read), shape(written)));
            }
            (Shape::Message(read), Shape::Message(written)) => {
                let is_own =
                    |name: &TypeName| name.target.as_ref().is_none_or(|to| to.origin == Origin::Schema);
                let read_name = read.full_name();
                let written_name = written.full_name();
                if is_own(read) && is_own(written) {
                    if self.reader.local(read_name) == self.writer.local(written_name) {
                        return None;
                    }
                } else if read_name == written_name {
                    return Some(read_name);
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            _ => "FIELD_KIND_CHANGED",
        };
        self.findings.add(kind, || {
            let declared = |field: &Field| match field.label {
                Some(label) => format!("{} {} {}", label.name(), field.kind, field.name),
                None => format!("{} {}", field.kind, field.name),
            };
            let number = pair.read.number;
            let read = declared(pair.read);
            let written = declared(pair.written);
            let problem =
                format!("field {number} is '{read}' in the reader's schema, and '{written}' in the writer's");
            let example = match (&pair.written.kind, pair.written.label, &shapes.1) {
                (Type::Map(..), ..) | (.., Shape::Map(..)) => None,
                (_, Some(Label::Repeated), shape) => Some(format!("[{0},{0}]", sample(shape))),
                (.., Shape::Scalar(_)) if kind != "FIELD_NUMERIC_LABEL_CHANGED" => {
                    Some(sample(&shapes.1).to_owned())
                }
                _ => None,
            };
            let example = example.map(|value| format!("{{\"{}\":{value}}}", pair.written.name));
            Incompatibility {
                example,
                ..finding(&format!("{}.{}", pair.message, pair.read.name), problem, NEW_NUMBER)
            }
        });
        None
    }

    fn oneofs(&mut self, message: &str, read: &Message, written: &Message) {
        let numbers = |fields: &[Field]| fields.iter().map(|field| field.number).collect::<SortedSet<_>>();
        let outside = numbers(&written.fields);
        let inside: SortedSet<_> = written.oneofs.iter().flat_map(|oneof| numbers(&oneof.fields)).collect();
        let mut namesakes: IndexMap<&str, &Oneof> =
            written.oneofs.iter().map(|oneof| (oneof.name.as_str(), oneof)).collect();
        for oneof in &read.oneofs {
            let path = || format!("{message}.{}", oneof.name);
            let kept = numbers(&oneof.fields);
            let before = namesakes.swap_remove(oneof.name.as_str()).map_or(&[][..], |oneof| &oneof.fields);
            for field in before.iter().filter(|field| !kept.contains(&field.number)) {
                self.findings.add("ONEOF_FIELD_REMOVED", || {
                    let problem = format!(
                        "the field {} is in this oneof in the writer's schema only, so a reader would find it not set",
                        field.name
                    );
                    finding(&path(), problem, "keep the field in the oneof, and mark it as deprecated")
                });
            }
            let mut moved = oneof.fields.iter().filter(|field| outside.contains(&field.number));
            let existing = oneof.fields.iter().find(|field| inside.contains(&field.number));
            let (kind, first, second) = match (moved.next(), moved.next(), existing) {
                (Some(first), Some(second), _) => ("MULTIPLE_FIELDS_MOVED_TO_ONEOF", first, second),
                (Some(first), None, Some(second)) => ("FIELD_MOVED_TO_EXISTING_ONEOF", first, second),
                _ => continue,
            };
            self.findings.add(kind, || {
                let problem = format!(
                    "the writer may set both {} and {}, and the reader's oneof keeps only one of them",
                    first.name, second.name
                );
                finding(&path(), problem, "leave the fields where they were, and give the oneof new ones")
            });
        }
    }
}
