//! Protobuf schemas: proto2 and proto3, as text or as a descriptor in base64.
//!
//! `syntax` parses and prints, `link` resolves names, and everything else works on the linked tree. Libraries
//! that parse as `protoc` does are of no use here: they lose the order and spelling that the stored text keeps,
//! and refuse schemas that Confluent has stored.

mod built_in;
mod compare;
mod descriptor;
mod hazards;
mod link;
mod normalize;
mod payload;
mod syntax;
mod tags;
#[cfg(test)]
mod tests;
pub mod wire;

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT};
use indexmap::IndexMap;

use self::built_in::BUILT_IN;
use self::link::Linker;
use self::syntax::{Enum, File, Message, Origin, Scalar, Syntax, Type};
use crate::columns::{Shape, Sink, TooWide};
use crate::{
    Checks, Dependency, Hazard, Incompatibility, InvalidPayload, InvalidSchema, Json, Policy, Rendering,
    Tagged,
};

pub(crate) use payload::columns::Step;

/// The limit on semicolons, commas, dots and braces in a new schema. They predict its cost better than its length does.
const PARTS_MAX: usize = 100_000;

#[derive(Debug)]
pub(crate) struct Schema {
    file: File,
    dependencies: Vec<File>,
    /// The tables for payloads, compiled on first use.
    codec: OnceLock<payload::Codec>,
}

/// The messages and enums that a schema sees, by full name.
#[derive(Default)]
struct Types<'a> {
    /// The messages, each with the syntax of the file that declares it.
    messages: IndexMap<&'a str, (&'a Message, Syntax)>,
    enums: IndexMap<&'a str, &'a Enum>,
    /// The types of key and value, for the messages that are a map's entry type.
    map_entries: IndexMap<&'a str, (Scalar, &'a Type)>,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        checks: Checks,
    ) -> Result<Schema, InvalidSchema> {
        let mut linker = Linker::new(&BUILT_IN.symbols);
        let mut files = Vec::new();
        for dependency in dependencies {
            let mut file = parse_file(dependency.text, Checks::Stored)
                .map_err(|error| InvalidSchema(format!("in the reference {}: {error}", dependency.name)))?;
            linker.declare(&mut file, Origin::Dependency, Checks::Stored)?;
            linker.resolve(&mut file, Checks::Stored)?;
            files.push(file);
        }
        let mut file = parse_file(text, checks)?;
        linker.declare(&mut file, Origin::Schema, checks)?;
        linker.resolve(&mut file, checks)?;
        Ok(Schema { file, dependencies: files, codec: OnceLock::new() })
    }

    pub(crate) fn text(&self) -> String {
        syntax::print(&self.file)
    }

    pub(crate) fn normalized(&self) -> Result<String, InvalidSchema> {
        let mut file = self.file.clone();
        normalize::normalize(&mut file)?;
        Ok(syntax::print(&file))
    }

    pub(crate) fn render(&self, rendering: Rendering) -> Result<Option<String>, InvalidSchema> {
        Ok(match rendering {
            Rendering::Resolved => None,
            Rendering::Serialized => Some(STANDARD.encode(descriptor::write(&self.file))),
            Rendering::IgnoreExtensions => {
                let mut file = self.file.clone();
                normalize::remove_extensions(&mut file);
                Some(syntax::print(&file))
            }
        })
    }

    pub(crate) fn is_equivalent(&self, other: &Schema) -> bool {
        self.text() == other.text()
    }

    pub(crate) fn incompatibilities(&self, writer: &Schema, _policy: Policy) -> Vec<Incompatibility> {
        compare::incompatibilities(self, writer)
    }

    /// Finds nothing: Protobuf's decimals carry their scale in each value, and its times have one unit.
    #[expect(clippy::unused_self, reason = "every format has this method")]
    pub(crate) fn unit_changes(&self, _: &Schema) -> Vec<Hazard> {
        Vec::new()
    }

    pub(crate) fn hazards(&self, previous: &Schema) -> Vec<Hazard> {
        hazards::hazards(&self.types(), &previous.types())
    }

    /// Returns whether any top-level message has this field, since a payload may be any of them.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.file.messages.iter().flat_map(Message::all_fields).any(|field| field.name == name)
    }

    pub(crate) fn tags(&self) -> Vec<Tagged> {
        tags::find(&self.file)
    }

    pub(crate) fn with_tags(&self, add: &[Tagged], remove: &[Tagged]) -> Result<String, InvalidSchema> {
        let mut file = self.file.clone();
        tags::edit(&mut file, add, remove)?;
        Ok(syntax::print(&file))
    }

    /// Returns the indexes of a message, counted as in the stored text. A full name wins over a shorter one, and an
    /// outer message over a nested one.
    pub(crate) fn message_indexes(&self, name: &str) -> Option<Vec<u32>> {
        fn find(messages: &[Message], matches: &dyn Fn(&str) -> bool) -> Option<Vec<u32>> {
            if let Some(index) = messages.iter().position(|message| matches(&message.full_name)) {
                return Some(vec![index as u32]);
            }
            let inside = |(index, outer): (u32, &Message)| {
                Some([vec![index], find(&outer.messages, matches)?].concat())
            };
            (0..).zip(messages).find_map(inside)
        }
        let name = name.trim_start_matches('.');
        let is_suffix =
            |full_name: &str| full_name.strip_suffix(name).is_some_and(|scope| scope.ends_with('.'));
        find(&self.file.messages, &|full_name| full_name == name)
            .or_else(|| find(&self.file.messages, &is_suffix))
    }

    pub(crate) fn validate(&self, message: &[u32], payload: &[u8]) -> Result<(), InvalidPayload> {
        self.codec().validate(message, payload)
    }

    pub(crate) fn decode(&self, message: &[u32], payload: &[u8]) -> Result<Json, InvalidPayload> {
        self.codec().decode(message, payload)
    }

    pub(crate) fn readings(&self, message: &[u32], payload: &[u8]) -> Vec<Arc<str>> {
        self.codec().readings(message, payload)
    }

    pub(crate) fn encode(
        &self,
        message: &[u32],
        value: &Json,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        self.codec().encode(message, value, out)
    }

    pub(crate) fn message_of(&self, message: &[u32], payload: &[u8]) -> Result<usize, InvalidPayload> {
        self.codec().message_of(message, payload)
    }

    pub(crate) fn plan(&self, message: usize, depth_max: usize) -> Result<(Shape, Step), TooWide> {
        self.codec().plan(message, depth_max)
    }

    pub(crate) fn read_columns(
        &self,
        step: &Step,
        payload: &[u8],
        sink: &mut dyn Sink,
    ) -> Result<(), InvalidPayload> {
        self.codec().read_columns(step, payload, sink)
    }

    fn codec(&self) -> &payload::Codec {
        self.codec.get_or_init(|| payload::Codec::compile(self))
    }

    fn types(&self) -> Types<'_> {
        let mut types = Types::default();
        for file in BUILT_IN.files.iter().chain(&self.dependencies).chain([&self.file]) {
            types.add(&file.messages, &file.enums, file.syntax.unwrap_or(Syntax::Proto2));
        }
        types
    }
}

impl<'a> Types<'a> {
    fn add(&mut self, messages: &'a [Message], enums: &'a [Enum], syntax: Syntax) {
        self.enums.extend(enums.iter().map(|enumeration| (&*enumeration.full_name, enumeration)));
        for message in messages {
            self.messages.insert(&message.full_name, (message, syntax));
            self.map_entries.extend(message.map_entry().map(|entry| (&*message.full_name, entry)));
            self.add(&message.messages, &message.enums, syntax);
        }
    }
}

fn parse_file(text: &str, checks: Checks) -> Result<File, InvalidSchema> {
    let parse_text = |text: &str| {
        if checks == Checks::New && text.bytes().filter(|byte| b";,.{}".contains(byte)).count() > PARTS_MAX {
            return Err(InvalidSchema(format!(
                "the schema has more than {PARTS_MAX} parts: split it into references"
            )));
        }
        syntax::parse(text)
    };
    parse_text(text).or_else(|error| {
        let bytes = STANDARD_PAD_INDIFFERENT.decode(text).map_err(|_| error)?;
        let file = descriptor::read(&bytes)
            .map_err(|problem| InvalidSchema(format!("the base64 is no FileDescriptorProto: {problem}")))?;
        // Print and parse the descriptor, since the text is what is stored and parsed from now on.
        parse_text(&syntax::print(&file))
            .map_err(|error| InvalidSchema(format!("the descriptor gives no valid .proto file: {error}")))
    })
}
