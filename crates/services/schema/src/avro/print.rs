//! Prints a schema as Java's `Schema.toString()` does, which is the text that the registry stores.
//!
//! A named type is defined where it is first used. That can nest it deeper than the parsed text did, so the
//! printer refuses what the JSON parser would not read back.

use std::fmt::Write;

use super::name::Name;
use super::types::{Field, Kind, Named, Type, TypeId, Types, primitive};
use super::{defaults, number};
use crate::json::{DEPTH_MAX, Members, Quoted};
use crate::{InvalidSchema, Json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// Types from dependencies are printed as their names.
    Stored,
    /// Types of dependencies are defined in the text.
    Resolved,
    /// Like `Resolved`, but properties, aliases and the members of values are sorted.
    Comparable,
    /// Confluent's normal form. Properties are sorted, with the logical type first. Defaults are spelled as their
    /// field's type. `error` becomes `record`, and empty namespaces and the empty `doc` of a type are left out. A field
    /// keeps an empty `doc`.
    Normalized,
}

pub(super) fn print(types: &Types, root: TypeId, style: Style) -> Result<String, InvalidSchema> {
    let mut is_defined = vec![false; types.all.len()];
    if matches!(style, Style::Stored | Style::Normalized) {
        is_defined[..types.dependency_count].fill(true);
    }
    let mut printer = Printer { types, style, is_defined, out: String::new(), depth: 0, is_too_deep: false };
    printer.any(root, "");
    if printer.is_too_deep {
        return Err(InvalidSchema(format!(
            "with each type defined where it is first used, the schema is nested more than {DEPTH_MAX} levels deep"
        )));
    }
    Ok(printer.out)
}

/// Returns the properties that make up a type's logical type, if it is one that Avro defines for that type.
fn logical_properties(ty: &Type) -> &'static [&'static str] {
    let number = |name: &str| ty.properties.get(name).and_then(Json::as_i64);
    match (ty.properties.get("logicalType").and_then(Json::as_str).unwrap_or_default(), &ty.kind) {
        ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
            match (number("precision"), number("scale").unwrap_or(0)) {
                (Some(1..), 0) => &["logicalType", "precision"],
                (Some(precision), scale @ 1..) if scale <= precision => {
                    &["logicalType", "precision", "scale"]
                }
                _ => &[],
            }
        }
        ("big-decimal", Kind::Bytes)
        | ("uuid", Kind::String | Kind::Fixed(16))
        | ("duration", Kind::Fixed(12))
        | ("date" | "time-millis", Kind::Int)
        | (
            "time-micros"
            | "timestamp-millis"
            | "timestamp-micros"
            | "timestamp-nanos"
            | "local-timestamp-millis"
            | "local-timestamp-micros"
            | "local-timestamp-nanos",
            Kind::Long,
        ) => &["logicalType"],
        _ => &[],
    }
}

struct Printer<'a> {
    types: &'a Types,
    style: Style,
    is_defined: Vec<bool>,
    out: String,
    depth: usize,
    is_too_deep: bool,
}

impl Printer<'_> {
    fn sorts(&self) -> bool {
        matches!(self.style, Style::Comparable | Style::Normalized)
    }

    /// Writes the comma before an item or a member, unless it is the first.
    fn separate(&mut self) {
        if !self.out.is_empty() && !self.out.ends_with(['[', '{', ':']) {
            self.out.push(',');
        }
    }

    fn nested(&mut self, [open, close]: [char; 2], content: impl FnOnce(&mut Self)) {
        self.is_too_deep |= self.depth == DEPTH_MAX;
        if !self.is_too_deep {
            self.separate();
            self.out.push(open);
            self.depth += 1;
            content(self);
            self.depth -= 1;
            self.out.push(close);
        }
    }

    fn object(&mut self, content: impl FnOnce(&mut Self)) {
        self.nested(['{', '}'], content);
    }

    fn array<T>(&mut self, items: impl IntoIterator<Item = T>, mut print: impl FnMut(&mut Self, T)) {
        self.nested(['[', ']'], |this| items.into_iter().for_each(|item| print(this, item)));
    }

    fn string(&mut self, text: &str) {
        self.separate();
        let _ = write!(self.out, "{}", Quoted(text));
    }

    fn key(&mut self, name: &str) -> &mut Self {
        self.string(name);
        self.out.push(':');
        self
    }

    fn optional(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.key(name).string(text);
        }
    }

    fn properties(&mut self, ty: &Type) {
        let first = if self.style == Style::Normalized { logical_properties(ty) } else { &[] };
        let mut properties = self.ordered(ty.properties.iter());
        properties.sort_by_key(|(name, _)| !first.contains(&name.as_str()));
        for (name, value) in properties {
            self.key(name).value(value);
        }
    }

    fn value(&mut self, value: &Json) {
        match value {
            Json::Array(items) => self.array(items, Self::value),
            Json::Object(members) => self.object(|this| this.members(members)),
            Json::Number(text) if !number::is_finite(text) => self.string(text),
            scalar => {
                self.separate();
                let _ = write!(self.out, "{scalar}");
            }
        }
    }

    fn members(&mut self, members: &Members) {
        for (name, value) in self.ordered(members.iter()) {
            self.key(name).value(value);
        }
    }

    /// Sorts by name, if this style sorts. Java compares strings by their UTF-16 units.
    fn ordered<'t, T>(&self, entries: impl Iterator<Item = (&'t String, T)>) -> Vec<(&'t String, T)> {
        // In UTF-16 the characters beyond U+FFFF come before those whose UTF-8 starts with 0xEE or 0xEF.
        let rank = |byte: u8| if matches!(byte, 0xee | 0xef) { byte + 0x10 } else { byte };
        let mut entries: Vec<_> = entries.collect();
        if self.sorts() {
            entries.sort_by_cached_key(|(name, _)| name.bytes().map(rank).collect::<Vec<_>>());
        }
        entries
    }

    fn any(&mut self, id: TypeId, namespace: &str) {
        let types = self.types;
        let ty = &types[id];
        match (&ty.kind, &ty.named) {
            (_, Some(named)) if self.is_defined[id.0] => self.string(relative(&named.name, namespace)),
            (_, Some(named)) => {
                self.is_defined[id.0] = true;
                self.object(|this| this.definition(ty, named, namespace));
            }
            (Kind::Union(branches), _) => self.array(branches, |this, &branch| this.any(branch, namespace)),
            (Kind::Array(inner) | Kind::Map(inner), _) => self.object(|this| {
                this.key("type").string(ty.kind.keyword());
                this.key(if matches!(ty.kind, Kind::Map(_)) { "values" } else { "items" })
                    .any(*inner, namespace);
                this.properties(ty);
            }),
            (kind, _) if ty.properties.is_empty() => self.string(kind.keyword()),
            (kind, _) => self.object(|this| {
                this.key("type").string(kind.keyword());
                this.properties(ty);
            }),
        }
    }

    fn definition(&mut self, ty: &Type, named: &Named, enclosing: &str) {
        let is_normalized = self.style == Style::Normalized;
        let is_error = matches!(&ty.kind, Kind::Record(record) if record.is_error) && !is_normalized;
        self.key("type").string(if is_error { "error" } else { ty.kind.keyword() });
        self.key("name").string(named.name.simple());
        let namespace = named.name.namespace();
        if if is_normalized { !namespace.is_empty() } else { namespace != enclosing } {
            self.key("namespace").string(namespace);
        }
        self.optional("doc", named.doc.as_deref().filter(|doc| !is_normalized || !doc.is_empty()));
        match &ty.kind {
            Kind::Fixed(size) => self.key("size").value(&Json::from(*size as i64)),
            Kind::Enum(values) => {
                self.key("symbols").array(&values.symbols, |this, symbol| this.string(symbol));
                self.optional("default", values.default.as_deref());
            }
            Kind::Record(record) => self.key("fields").array(&record.fields, |this, (name, field)| {
                this.object(|this| this.field(name, field, namespace));
            }),
            _ => {}
        }
        self.properties(ty);
        if !named.aliases.is_empty() {
            let aliases = self.ordered(named.aliases.iter());
            self.key("aliases").array(aliases, |this, (_, alias)| this.string(relative(alias, namespace)));
        }
    }

    fn field(&mut self, name: &str, field: &Field, namespace: &str) {
        self.key("name").string(name);
        self.key("type").any(field.ty, namespace);
        self.optional("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            if self.style != Style::Normalized {
                self.key("default").value(default);
            } else if let Some(default) = defaults::normalize(self.types, field.ty, default) {
                self.key("default").value(&default);
            }
        }
        self.optional("order", field.order);
        if !field.aliases.is_empty() {
            let aliases = self.ordered(field.aliases.iter().map(|alias| (alias, ())));
            self.key("aliases").array(aliases, |this, (alias, ())| this.string(alias));
        }
        self.members(&field.properties);
    }
}

/// Returns the name as Java writes it inside `namespace`. Java uses the simple name if the type is in that
/// namespace and the simple name is not a type keyword such as `record` or `int`, and otherwise the full name.
fn relative<'a>(name: &'a Name, namespace: &str) -> &'a str {
    let is_keyword = matches!(name.simple(), "record" | "enum" | "array" | "map" | "union" | "fixed")
        || primitive(name.simple()).is_some();
    if name.namespace() == namespace && !is_keyword { name.simple() } else { name.full() }
}
