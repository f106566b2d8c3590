//! Resolves the names of types and custom options.
//!
//! As in Confluent's registry, a file sees every dependency and every built-in file, whatever it imports. A name
//! is looked up with all of its parts, from the innermost scope outwards. The work has a limit, because long names in
//! deep scopes make it grow faster than the text.

use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};

use super::syntax::*;
use crate::{Checks, InvalidSchema};

/// How many bytes of full names may be built and looked up for a schema and its dependencies.
const NAME_BYTES_MAX: usize = 24 << 20;

type Linked = Result<(), InvalidSchema>;

/// The declared types and extensions, by full name.
#[derive(Debug, Default)]
pub(super) struct Symbols {
    types: IndexMap<Arc<str>, Symbol>,
    extensions: IndexMap<Arc<str>, Symbol>,
}

/// Links files in two steps: `declare` all of them, then `resolve` each.
pub(super) struct Linker<'a> {
    pub symbols: Symbols,
    built_in: &'a Symbols,
    /// Whether a name that is unknown or declared twice is an error.
    checks: Checks,
    name_bytes: usize,
    candidate: String,
}

impl<'a> Linker<'a> {
    pub(super) fn new(built_in: &'a Symbols) -> Linker<'a> {
        let symbols = Symbols::default();
        Linker { symbols, built_in, checks: Checks::Stored, name_bytes: 0, candidate: String::new() }
    }

    /// Adds the symbols of a file. They replace those of earlier files with the same names.
    pub(super) fn declare(&mut self, file: &mut File, origin: Origin, checks: Checks) -> Linked {
        self.checks = checks;
        self.check_unique(file.services.iter().map(|service| &service.name))?;
        self.declare_in(&file.package, origin, &mut file.messages, &mut file.enums, &file.extends)
    }

    pub(super) fn resolve(&mut self, file: &mut File, checks: Checks) -> Linked {
        self.checks = checks;
        let scope = &file.package;
        self.options(scope, &mut file.options)?;
        for service in &mut file.services {
            self.options(scope, &mut service.options)?;
            for method in &mut service.methods {
                self.type_name(scope, &mut method.input)?;
                self.type_name(scope, &mut method.output)?;
                self.options(scope, &mut method.options)?;
            }
        }
        self.resolve_in(scope, &mut file.messages, &mut file.enums, &mut file.extends)
    }

    fn spend(&mut self, bytes: usize) -> Linked {
        self.name_bytes += bytes + 24;
        if self.name_bytes > NAME_BYTES_MAX {
            return Err(InvalidSchema("the schema has too many names, or too long ones".to_owned()));
        }
        Ok(())
    }

    fn check_unique<'n>(&self, mut names: impl Iterator<Item = &'n String>) -> Linked {
        let mut seen = IndexSet::new();
        match names.find(|name| self.checks == Checks::New && !seen.insert(*name)) {
            Some(name) => Err(InvalidSchema(format!("{name} is declared twice"))),
            None => Ok(()),
        }
    }

    fn add(
        &mut self,
        scope: &str,
        name: &str,
        kind: SymbolKind,
        origin: Origin,
    ) -> Result<Arc<str>, InvalidSchema> {
        self.spend(scope.len() + name.len())?;
        let full_name: Arc<str> =
            if scope.is_empty() { name.into() } else { format!("{scope}.{name}").into() };
        let table = match kind {
            SymbolKind::Extension { .. } => &mut self.symbols.extensions,
            _ => &mut self.symbols.types,
        };
        table.insert(full_name.clone(), Symbol { full_name: full_name.clone(), kind, origin });
        Ok(full_name)
    }

    fn declare_in(
        &mut self,
        scope: &str,
        origin: Origin,
        messages: &mut [Message],
        enums: &mut [Enum],
        extends: &[Extend],
    ) -> Linked {
        let names = messages.iter().map(|message| &message.name);
        self.check_unique(names.chain(enums.iter().map(|enumeration| &enumeration.name)))?;
        for message in messages {
            message.full_name = self.add(scope, &message.name, SymbolKind::Message, origin)?;
            self.declare_in(
                &message.full_name,
                origin,
                &mut message.messages,
                &mut message.enums,
                &message.extends,
            )?;
        }
        for enumeration in enums {
            enumeration.full_name = self.add(scope, &enumeration.name, SymbolKind::Enum, origin)?;
        }
        for field in extends.iter().flat_map(|extend| &extend.fields) {
            let repeated = field.label == Some(Label::Repeated);
            self.add(scope, &field.name, SymbolKind::Extension { repeated }, origin)?;
        }
        Ok(())
    }

    fn resolve_in(
        &mut self,
        scope: &str,
        messages: &mut [Message],
        enums: &mut [Enum],
        extends: &mut [Extend],
    ) -> Linked {
        for message in messages {
            self.message(message)?;
        }
        for enumeration in enums {
            self.options(scope, &mut enumeration.options)?;
            for value in &mut enumeration.values {
                self.options(scope, &mut value.options)?;
            }
        }
        for extend in extends {
            self.type_name(scope, &mut extend.extendee)?;
            self.fields(scope, &mut extend.fields)?;
            // The descriptor repeats the extendee for each field.
            self.spend(extend.fields.len().saturating_mul(extend.extendee.written.len()))?;
        }
        Ok(())
    }

    fn message(&mut self, message: &mut Message) -> Linked {
        let scope = &*message.full_name;
        self.options(scope, &mut message.options)?;
        self.fields(scope, &mut message.fields)?;
        for oneof in &mut message.oneofs {
            self.options(scope, &mut oneof.options)?;
            self.fields(scope, &mut oneof.fields)?;
        }
        for group in message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.groups).chain(&mut message.groups)
        {
            self.fields(scope, &mut group.fields)?;
        }
        for extensions in &mut message.extensions {
            let options: &mut Vec<Setting> = Arc::make_mut(&mut extensions.options);
            self.options(scope, options)?;
            // The normal form and the descriptor repeat the options for each range.
            self.spend(extensions.ranges.len().saturating_mul(options.iter().map(weight).sum()))?;
        }
        self.resolve_in(scope, &mut message.messages, &mut message.enums, &mut message.extends)
    }

    fn fields(&mut self, scope: &str, fields: &mut [Field]) -> Linked {
        for field in fields {
            // The path of a tagged field repeats its scope.
            self.spend(scope.len())?;
            let single = match &mut field.kind {
                Type::Map(_, value) => value,
                single => single,
            };
            if let Type::Named(name) = single {
                self.type_name(scope, name)?;
            }
            self.options(scope, &mut field.options)?;
        }
        Ok(())
    }

    fn options(&mut self, scope: &str, options: &mut [Setting]) -> Linked {
        for option in options.iter_mut().filter(|option| option.custom) {
            option.target = self.find(scope, &option.name, |symbols| &symbols.extensions)?;
        }
        Ok(())
    }

    fn type_name(&mut self, scope: &str, name: &mut TypeName) -> Linked {
        name.target = self.find(scope, &name.written, |symbols| &symbols.types)?;
        if name.target.is_none() && self.checks == Checks::New { Err(unknown_type(name)) } else { Ok(()) }
    }

    fn find(
        &mut self,
        scope: &str,
        name: &str,
        table: fn(&Symbols) -> &IndexMap<Arc<str>, Symbol>,
    ) -> Result<Option<Symbol>, InvalidSchema> {
        let (mut scope, name) = name.strip_prefix('.').map_or((scope, name), |absolute| ("", absolute));
        loop {
            self.spend(scope.len() + name.len())?;
            self.candidate.clear();
            self.candidate.extend([scope, if scope.is_empty() { "" } else { "." }, name]);
            let candidate = self.candidate.as_str();
            let found = table(&self.symbols).get(candidate).or_else(|| table(self.built_in).get(candidate));
            if found.is_some() || scope.is_empty() {
                return Ok(found.cloned());
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
    }
}

pub(super) fn unknown_type(name: &TypeName) -> InvalidSchema {
    let name = &name.written;
    InvalidSchema(format!("the type {name} is not declared: add a reference to the schema that declares it"))
}

/// Estimates the printed size of an option.
fn weight(option: &Setting) -> usize {
    fn of(value: &Value) -> usize {
        64 + match value {
            Value::List(items) => items.iter().map(of).sum(),
            Value::Message(fields) => fields.iter().map(|(name, value)| name.len() + of(value)).sum(),
            Value::Text(text) | Value::Number(text) | Value::Word(text) => text.len(),
        }
    }
    option.full_name().len() + of(&option.whole_value())
}
