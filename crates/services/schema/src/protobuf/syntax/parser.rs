//! The parser of declarations: proto2 and proto3, but no editions, which Confluent refuses too.

use std::sync::Arc;

use super::scanner::{Parsed, Scanner};
use super::*;

pub(in crate::protobuf) fn parse(text: &str) -> Parsed<File> {
    Parser { scanner: Scanner::new(text), proto3: false }.file()
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    proto3: bool,
}

impl<'a> Parser<'a> {
    fn file(&mut self) -> Parsed<File> {
        let mut file = File::default();
        if self.scanner.take_word("syntax")? {
            file.syntax = Some(self.syntax()?);
            self.proto3 = file.syntax == Some(Syntax::Proto3);
        }
        while self.scanner.peek()?.is_some() {
            if self.scanner.take(b';')? {
                continue;
            }
            match self.scanner.word()? {
                "package" => {
                    self.scanner.word()?.clone_into(&mut file.package);
                    self.scanner.expect(b';')?;
                }
                "import" => self.import(&mut file)?,
                "option" => file.options.push(options::statement(&mut self.scanner)?),
                "message" => file.messages.push(self.message(1)?),
                "enum" => file.enums.push(self.enumeration()?),
                "extend" => file.extends.push(self.extend()?),
                "service" => file.services.push(self.service()?),
                "syntax" => return Err(self.scanner.error("'syntax' must be the first declaration")),
                "edition" => {
                    return Err(self.scanner.error("editions are not supported: use proto2 or proto3"));
                }
                _ => return Err(self.scanner.error("expected a message, enum, service, import or option")),
            }
        }
        Ok(file)
    }

    fn syntax(&mut self) -> Parsed<Syntax> {
        self.scanner.expect(b'=')?;
        let name = self.scanner.string()?;
        let syntax = [Syntax::Proto2, Syntax::Proto3].into_iter().find(|syntax| syntax.name() == name);
        let syntax =
            syntax.ok_or_else(|| self.scanner.error("the syntax must be \"proto2\" or \"proto3\""))?;
        self.scanner.expect(b';')?;
        Ok(syntax)
    }

    fn import(&mut self, file: &mut File) -> Parsed<()> {
        if self.scanner.take_word("public")? {
            file.public_imports.push(self.scanner.string()?);
        } else if self.scanner.take_word("weak")? {
            // Confluent's text leaves weak imports out.
            self.scanner.string()?;
        } else {
            file.imports.push(self.scanner.string()?);
        }
        self.scanner.expect(b';')
    }

    /// Reads the name of a declaration, and the `{` after it.
    fn open(&mut self) -> Parsed<String> {
        let name = self.scanner.word()?;
        self.scanner.expect(b'{')?;
        Ok(name.to_owned())
    }

    /// Returns the first word of the next statement in a block, or `None` after its `}`.
    fn statement(&mut self) -> Parsed<Option<&'a str>> {
        while self.scanner.take(b';')? {}
        if self.scanner.take(b'}')? { Ok(None) } else { self.scanner.word().map(Some) }
    }

    fn message(&mut self, depth: usize) -> Parsed<Message> {
        if depth > NESTING_MAX {
            return Err(self
                .scanner
                .error(&format!("messages are nested more than {NESTING_MAX} levels deep")));
        }
        let mut message = Message { name: self.open()?, ..Message::default() };
        while let Some(word) = self.statement()? {
            match word {
                "option" => message.options.push(options::statement(&mut self.scanner)?),
                "reserved" => message.reserved.push(self.reserved()?),
                "message" => message.messages.push(self.message(depth + 1)?),
                "enum" => message.enums.push(self.enumeration()?),
                "extend" => message.extends.push(self.extend()?),
                "oneof" => message.oneofs.push(self.oneof()?),
                "extensions" => message.extensions.push(self.extensions()?),
                _ => match self.labelled(word)? {
                    (label, "group") => message.groups.push(self.group(label)?),
                    (label, kind) => message.fields.push(self.field(label, kind)?),
                },
            }
        }
        Ok(message)
    }

    /// Returns the label of a field that starts with `word`, and the first word of its type.
    fn labelled(&mut self, word: &'a str) -> Parsed<(Option<Label>, &'a str)> {
        match Label::ALL.into_iter().find(|label| label.name() == word) {
            Some(Label::Required) if self.proto3 => Err(self.scanner.error("proto3 has no required fields")),
            Some(label) => Ok((Some(label), self.scanner.word()?)),
            None if self.proto3 || self.is_map(word)? => Ok((None, word)),
            None => Err(self.scanner.error(
                "without syntax = \"proto3\", a field must start with 'optional', 'required' or 'repeated'",
            )),
        }
    }

    fn is_map(&mut self, word: &str) -> Parsed<bool> {
        Ok(word == "map" && self.scanner.peek()? == Some(b'<'))
    }

    fn field_type(&mut self, word: &str) -> Parsed<Type> {
        let single =
            |word| Scalar::from_name(word).map_or_else(|| Type::Named(TypeName::new(word)), Type::Scalar);
        if !self.is_map(word)? {
            return Ok(single(word));
        }
        self.scanner.expect(b'<')?;
        let key = Scalar::from_name(self.scanner.word()?)
            .filter(|key| *key == Scalar::String || key.range().is_some())
            .ok_or_else(|| self.scanner.error("the key of a map must be an integer, a bool or a string"))?;
        self.scanner.expect(b',')?;
        let value = single(self.scanner.word()?);
        self.scanner.expect(b'>')?;
        Ok(Type::Map(key, Box::new(value)))
    }

    fn field(&mut self, label: Option<Label>, first_word: &str) -> Parsed<Field> {
        let kind = self.field_type(first_word)?;
        if label.is_some() && matches!(kind, Type::Map(..)) {
            return Err(self.scanner.error("a map cannot have a label"));
        }
        let name = self.scanner.word()?;
        self.scanner.expect(b'=')?;
        let mut field = Field::new(label, kind, name, self.scanner.integer()?);
        for setting in options::bracketed(&mut self.scanner)? {
            match (setting.custom, setting.name.as_str(), setting.value.scalar()) {
                (false, "default", Some(value)) => field.default = Some(value.to_owned()),
                (false, "json_name", Some(value)) => field.json_name = Some(value.to_owned()),
                _ => field.options.push(setting),
            }
        }
        self.scanner.end_of_member()?;
        Ok(field)
    }

    /// Reads the fields of a group or of an `extend`, and the `}`.
    fn fields(&mut self) -> Parsed<Vec<Field>> {
        let mut fields = Vec::new();
        while let Some(word) = self.statement()? {
            let (label, kind) = self.labelled(word)?;
            fields.push(self.field(label, kind)?);
        }
        Ok(fields)
    }

    fn group(&mut self, label: Option<Label>) -> Parsed<Group> {
        let name = self.scanner.word()?.to_owned();
        self.scanner.expect(b'=')?;
        let number = self.scanner.integer()?;
        self.scanner.expect(b'{')?;
        Ok(Group { label, name, number, fields: self.fields()? })
    }

    fn oneof(&mut self) -> Parsed<Oneof> {
        let mut oneof = Oneof { name: self.open()?, ..Oneof::default() };
        while let Some(word) = self.statement()? {
            match word {
                "option" => oneof.options.push(options::statement(&mut self.scanner)?),
                "group" => oneof.groups.push(self.group(None)?),
                "optional" | "required" | "repeated" => {
                    return Err(self.scanner.error("a field in a oneof cannot have a label"));
                }
                _ => oneof.fields.push(self.field(None, word)?),
            }
        }
        Ok(oneof)
    }

    fn extend(&mut self) -> Parsed<Extend> {
        Ok(Extend { extendee: TypeName::new(&self.open()?), fields: self.fields()? })
    }

    fn range(&mut self) -> Parsed<Range> {
        let start = self.scanner.integer()?;
        if !self.scanner.take_word("to")? {
            return Ok(Range { start, end: None });
        }
        let end = if self.scanner.take_word("max")? { NUMBER_MAX } else { self.scanner.integer()? };
        Ok(Range { start, end: Some(end) })
    }

    fn reserved(&mut self) -> Parsed<Reserved> {
        let mut reserved = Vec::new();
        while reserved.is_empty() || self.scanner.take(b',')? {
            reserved.push(if self.scanner.at_string()? {
                Reservation::Name(self.scanner.string()?)
            } else {
                Reservation::Numbers(self.range()?)
            });
        }
        self.scanner.expect(b';')?;
        Ok(reserved)
    }

    fn extensions(&mut self) -> Parsed<Extensions> {
        let mut ranges = vec![self.range()?];
        while self.scanner.take(b',')? {
            ranges.push(self.range()?);
        }
        let options = Arc::new(options::bracketed(&mut self.scanner)?);
        self.scanner.expect(b';')?;
        Ok(Extensions { ranges, options })
    }

    fn enumeration(&mut self) -> Parsed<Enum> {
        let mut enumeration = Enum { name: self.open()?, ..Enum::default() };
        while let Some(word) = self.statement()? {
            match word {
                "option" => enumeration.options.push(options::statement(&mut self.scanner)?),
                "reserved" => enumeration.reserved.push(self.reserved()?),
                _ => {
                    self.scanner.expect(b'=')?;
                    let number = self.scanner.integer()?;
                    let options = options::bracketed(&mut self.scanner)?;
                    self.scanner.end_of_member()?;
                    enumeration.values.push(EnumValue { name: word.to_owned(), number, options });
                }
            }
        }
        Ok(enumeration)
    }

    fn service(&mut self) -> Parsed<Service> {
        let mut service = Service { name: self.open()?, ..Service::default() };
        while let Some(word) = self.statement()? {
            match word {
                "option" => service.options.push(options::statement(&mut self.scanner)?),
                "rpc" => service.methods.push(self.method()?),
                _ => return Err(self.scanner.error("expected 'rpc' or 'option'")),
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Parsed<Method> {
        let name = self.scanner.word()?.to_owned();
        let (client_streaming, input) = self.parameter()?;
        if !self.scanner.take_word("returns")? {
            return Err(self.scanner.error("expected 'returns'"));
        }
        let (server_streaming, output) = self.parameter()?;
        let mut options = Vec::new();
        if self.scanner.take(b'{')? {
            while let Some(word) = self.statement()? {
                if word != "option" {
                    return Err(self.scanner.error("expected 'option'"));
                }
                options.push(options::statement(&mut self.scanner)?);
            }
        } else {
            self.scanner.expect(b';')?;
        }
        Ok(Method { name, input, output, client_streaming, server_streaming, options })
    }

    /// Reads `(Type)` or `(stream Type)`.
    fn parameter(&mut self) -> Parsed<(bool, TypeName)> {
        self.scanner.expect(b'(')?;
        let parameter = (self.scanner.take_word("stream")?, TypeName::new(self.scanner.word()?));
        self.scanner.expect(b')')?;
        Ok(parameter)
    }
}
