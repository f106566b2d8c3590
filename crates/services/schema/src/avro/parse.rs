//! Turns the JSON text of a schema into a table of types.
//!
//! It accepts what Java's `Schema.Parser` accepts: comments, a name that is used before its definition, and
//! a second, equal definition of a type. Attributes of the wrong JSON type are mostly ignored.

use chronik_types::{SortedMap, SortedSet};
use indexmap::{IndexMap, IndexSet};

use super::name::{self, Name, clip, in_field};
use super::types::{Budget, Enum, Field, Kind, Named, Record, Type, TypeId, Types, primitive};
use super::{defaults, number, tags};
use crate::json::{Leniency, Members};
use crate::{Checks, InvalidSchema, Json};

/// The most bytes in all full names together. Each name repeats its namespace, which the text has only once.
const NAME_BYTES_MAX: usize = 8 << 20;
/// The most JSON values in a text. A megabyte of the shortest fields has fewer.
const VALUES_MAX: usize = 120_000;
/// The longest array of bytes that Java allocates.
const FIXED_BYTES_MAX: i64 = i32::MAX as i64 - 8;

const TYPE_ATTRIBUTES: [&str; 10] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "type", "values"];
const FIELD_ATTRIBUTES: [&str; 6] = ["aliases", "default", "doc", "name", "order", "type"];

type Parsed<T> = Result<T, InvalidSchema>;

fn invalid<T>(problem: String) -> Parsed<T> {
    Err(InvalidSchema(problem))
}

/// Parses the dependencies of a schema and then the schema, into one table.
pub(super) struct Parser {
    types: Types,
    /// The names that were used and are not defined yet. As in Java, each has a record without fields as its
    /// placeholder until the end of the text.
    undefined: IndexMap<String, TypeId>,
    /// The type that replaces each placeholder.
    defined_later: SortedMap<TypeId, TypeId>,
    /// The entries that the primitive types without properties share.
    primitives: Vec<TypeId>,
    /// Whether a field of the current record refers to a type whose definition is not complete. Such a record is added
    /// to `unrepeatable`, since Java refuses a second definition of it.
    has_open_reference: bool,
    unrepeatable: SortedSet<TypeId>,
    name_bytes: usize,
    /// The budget for checking defaults.
    budget: Budget,
    /// The first default that was refused while a name was undefined. If a name stays undefined, that is the error.
    refused_default: Option<InvalidSchema>,
    checks: Checks,
}

impl Parser {
    pub(super) fn new() -> Parser {
        Parser::with_dependencies_of(&Types::default())
    }

    /// Returns a parser that has already parsed the dependencies in `types`.
    pub(super) fn with_dependencies_of(types: &Types) -> Parser {
        let count = types.dependency_count;
        let by_name = types.by_name.iter().filter(|(_, id)| id.0 < count);
        let by_name = by_name.map(|(name, &id)| (name.clone(), id)).collect();
        Parser {
            types: Types { all: types.all[..count].to_vec(), by_name, dependency_count: count },
            undefined: IndexMap::new(),
            defined_later: SortedMap::new(),
            primitives: Vec::new(),
            has_open_reference: false,
            unrepeatable: SortedSet::new(),
            name_bytes: 0,
            budget: Budget::new(defaults::STEPS_MAX),
            refused_default: None,
            checks: Checks::Stored,
        }
    }

    /// Adds the types of a text, and returns its top-level type. Earlier texts become its dependencies.
    pub(super) fn parse(&mut self, text: &str, checks: Checks) -> Parsed<TypeId> {
        let mut json = Json::parse_with(text, Leniency { comments: true, trailing_text: false })
            .map_err(|error| InvalidSchema(format!("the schema is not valid JSON: {error}")))?;
        if count_values(&json) > VALUES_MAX {
            return invalid(format!("the schema has more than {VALUES_MAX} JSON values"));
        }
        number::respell(&mut json);
        self.checks = checks;
        self.types.dependency_count = self.types.all.len();
        let root = self.any(&json, "")?;
        self.replace_placeholders();
        match self.undefined.first() {
            None => self.refused_default.take().map_or(Ok(root), Err),
            Some((name, _)) => invalid(format!(
                "type {} is not defined: correct its name, define it, or add a reference to its schema",
                clip(name)
            )),
        }
    }

    fn replace_placeholders(&mut self) {
        let defined = std::mem::take(&mut self.defined_later);
        let replace = |id: &mut TypeId| *id = defined.get(id).copied().unwrap_or(*id);
        for ty in &mut self.types.all[self.types.dependency_count..] {
            match &mut ty.kind {
                Kind::Array(item) | Kind::Map(item) => replace(item),
                Kind::Union(branches) => branches.iter_mut().for_each(replace),
                Kind::Record(record) => record.fields.values_mut().for_each(|field| replace(&mut field.ty)),
                _ => {}
            }
        }
        for placeholder in defined.into_keys() {
            self.types[placeholder] = Type::of(Kind::Null);
        }
    }

    pub(super) fn finish(self) -> Types {
        self.types
    }

    fn add(&mut self, ty: Type) -> TypeId {
        self.types.all.push(ty);
        TypeId(self.types.all.len() - 1)
    }

    fn any(&mut self, json: &Json, namespace: &str) -> Parsed<TypeId> {
        let members = match json {
            Json::String(name) => return self.reference(name, namespace),
            Json::Array(branches) => return self.union(branches, namespace),
            Json::Object(members) => members,
            other => {
                return invalid(format!("{other} is not a type: expected a name, an object or an array"));
            }
        };
        let keyword = required_text(members, "type", "a type")?;
        let mut inner = |attribute: &str| match members.get(attribute) {
            Some(json) => self.any(json, namespace),
            None => invalid(format!("the {keyword} has no \"{attribute}\"")),
        };
        let kind = match (keyword, primitive(keyword)) {
            (_, Some(kind)) => kind,
            ("array", _) => Kind::Array(inner("items")?),
            ("map", _) => Kind::Map(inner("values")?),
            ("record" | "error" | "enum" | "fixed", _) => return self.named(keyword, members, namespace),
            _ => return self.reference(keyword, namespace),
        };
        Ok(self.add(Type { kind, named: None, properties: properties(members, &TYPE_ATTRIBUTES) }))
    }

    /// Returns the type of this name: one in the enclosing namespace, else one without a namespace.
    fn reference(&mut self, name: &str, namespace: &str) -> Parsed<TypeId> {
        if let Some(kind) = primitive(name) {
            let shared = self.primitives.iter().copied().find(|&id| self.types.kind(id).is_same_as(&kind));
            return Ok(shared.unwrap_or_else(|| {
                let id = self.add(Type::of(kind));
                self.primitives.push(id);
                id
            }));
        }
        let full = self.name(name, namespace)?;
        let key = if name.contains('.') { name } else { full.full() };
        let inside = self.types.by_name.get(key);
        let bare = self.types.by_name.get(name);
        // Java registers a record only after parsing its fields. Until then, the record is found only from its own
        // namespace.
        let is_complete = |id: &&TypeId| !matches!(self.types.kind(**id), Kind::Null);
        let complete = inside.filter(is_complete).or(bare.filter(is_complete));
        self.has_open_reference |= complete.is_none();
        let lenient = if self.checks == Checks::Stored { bare } else { None };
        if let Some(&id) = complete.or(inside).or_else(|| self.undefined.get(key)).or(lenient) {
            return Ok(id);
        }
        let key = key.to_owned();
        let id = self
            .add(Type { named: Some(Box::new(Named::bare(full))), ..Type::of(Kind::Record(Box::default())) });
        self.undefined.insert(key, id);
        Ok(id)
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Parsed<TypeId> {
        let mut ids = Vec::new();
        let mut labels = IndexSet::new();
        for branch in branches {
            if matches!(branch, Json::Array(_)) {
                return invalid(
                    "a union cannot be a branch of a union: list its branches directly".to_owned(),
                );
            }
            let id = self.any(branch, namespace)?;
            let label = self.types[id].label();
            if !labels.insert(label.to_owned()) {
                return invalid(format!("a union has two branches of type {}", clip(label)));
            }
            ids.push(id);
        }
        Ok(self.add(Type::of(Kind::Union(ids))))
    }

    fn named(&mut self, keyword: &str, members: &Members, namespace: &str) -> Parsed<TypeId> {
        let named = self.naming(keyword, members, namespace)?;
        let name = named.name.clone();
        let within = |error| InvalidSchema(format!("{keyword} {}: {error}", clip(name.full())));
        let mut properties = properties(members, &TYPE_ATTRIBUTES);
        let kind = match keyword {
            "fixed" => fixed(members).map_err(within)?,
            "enum" => {
                properties.shift_remove("default");
                self.symbols(members).map_err(within)?
            }
            // Register a record before parsing its fields, which may refer to it. Until then its kind is `Null`, and an
            // object is refused as a default for it.
            _ => Kind::Null,
        };
        let mut ty = Type { kind, named: Some(Box::new(named)), properties };
        let first = self.types.by_name.get(name.full()).copied();
        let id = first.unwrap_or_else(|| self.define(&ty));
        if matches!(keyword, "record" | "error") {
            let outer = std::mem::take(&mut self.has_open_reference);
            let fields = self.fields(members, &name)?;
            if std::mem::replace(&mut self.has_open_reference, outer) && self.checks == Checks::New {
                self.unrepeatable.insert(id);
            }
            ty.kind = Kind::Record(Box::new(Record { is_error: keyword == "error", fields }));
        }
        if first.is_none() {
            self.types[id] = ty;
        } else if !self.types.are_equal(&self.types[id], &ty) {
            return invalid(format!("type {} has two definitions that differ", clip(name.full())));
        } else if self.unrepeatable.contains(&id) {
            return invalid(format!(
                "type {} is defined twice: write only its name the second time",
                clip(name.full())
            ));
        }
        Ok(id)
    }

    fn naming(&mut self, keyword: &str, members: &Members, namespace: &str) -> Parsed<Named> {
        let simple = required_text(members, "name", keyword)?;
        let name = self.name(simple, text(members, "namespace").unwrap_or(namespace))?;
        if primitive(name.full()).is_some() {
            return invalid(format!("{} is a primitive type, and cannot name another type", name.full()));
        }
        let is_new = self.checks == Checks::New;
        if is_new {
            name::check("type name", name.simple(), self.checks)?;
        }
        if is_new && !name.namespace().is_empty() {
            name.namespace().split('.').try_for_each(|part| name::check("namespace", part, Checks::New))?;
        }
        let mut aliases = IndexMap::new();
        for alias in alias_list(members)? {
            let alias = self.name(alias, name.namespace())?;
            if is_new {
                name::check("alias", alias.simple(), self.checks)?;
            }
            let dot = if alias.namespace().is_empty() && !name.namespace().is_empty() { "." } else { "" };
            aliases.insert([dot, alias.full()].concat(), alias);
        }
        Ok(Named { name, doc: text(members, "doc").map(str::to_owned), aliases })
    }

    fn name(&mut self, name: &str, namespace: &str) -> Parsed<Name> {
        let name = Name::new(name, namespace);
        self.count_name(&name)?;
        Ok(name)
    }

    fn count_name(&mut self, name: &Name) -> Parsed<()> {
        self.name_bytes += name.full().len();
        if self.name_bytes > NAME_BYTES_MAX {
            return invalid("the full names of the types take more than 8 MiB together".to_owned());
        }
        Ok(())
    }

    /// Enters the name of a new type, and returns the entry that is to hold it.
    fn define(&mut self, ty: &Type) -> TypeId {
        let named = ty.named.as_ref().map(|named| Box::new(Named::bare(named.name.clone())));
        let id = self.add(Type { named, ..Type::of(Kind::Null) });
        self.defined_later
            .extend(self.undefined.swap_remove(ty.label()).map(|placeholder| (placeholder, id)));
        self.types.by_name.insert(ty.label().to_owned(), id);
        id
    }

    fn symbols(&self, members: &Members) -> Parsed<Kind> {
        let mut symbols = IndexSet::new();
        let Some(list) = members.get("symbols").and_then(Json::as_array) else {
            return invalid("\"symbols\" must be an array".to_owned());
        };
        for symbol in list {
            let Some(symbol) = symbol.as_str() else {
                return invalid("a symbol must be a string".to_owned());
            };
            if self.checks == Checks::New {
                name::check("symbol", symbol, self.checks)?;
            }
            if !symbols.insert(symbol.to_owned()) {
                return invalid(format!("symbol {} is listed twice", clip(symbol)));
            }
        }
        match text(members, "default") {
            Some(default) if !symbols.contains(default) => {
                invalid(format!("the default {} is not one of the symbols", clip(default)))
            }
            default => Ok(Kind::Enum(Box::new(Enum { symbols, default: default.map(str::to_owned) }))),
        }
    }

    fn fields(&mut self, members: &Members, record: &Name) -> Parsed<IndexMap<String, Field>> {
        let Some(list) = members.get("fields").and_then(Json::as_array) else {
            return invalid(format!("record {} needs an array \"fields\"", clip(record.full())));
        };
        let mut fields = IndexMap::with_capacity(list.len());
        for json in list {
            let (Some(members), Some(name)) = (json.as_object(), json.get("name").and_then(Json::as_str))
            else {
                return invalid(format!("a field of record {} has no \"name\"", clip(record.full())));
            };
            let within = |error| in_field(record.simple(), name, error);
            name::check("field name", name, self.checks).map_err(within)?;
            let field = self.field(members, record).map_err(within)?;
            if self.checks == Checks::New && self.refused_default.is_none() {
                // Java checks a default against the types as far as they are parsed, and again at the end.
                match defaults::check_field(&self.types, &field, &mut self.budget).map_err(within) {
                    Err(error) if !self.undefined.is_empty() => self.refused_default = Some(error),
                    checked => checked?,
                }
            }
            if fields.insert(name.to_owned(), field).is_some() {
                return invalid(format!("record {} has two fields {}", clip(record.full()), clip(name)));
            }
        }
        Ok(fields)
    }

    fn field(&mut self, members: &Members, record: &Name) -> Parsed<Field> {
        let Some(json) = members.get("type") else { return invalid("it has no \"type\"".to_owned()) };
        let ty = self.any(json, record.namespace())?;
        let default = match (members.get("default"), self.types.kind(ty)) {
            (Some(Json::String(text)), Kind::Float | Kind::Double) => match number::parse_java(text) {
                Some(value) => Some(Json::Number(number::java_text(value))),
                None => return invalid(format!("the default \"{}\" is not a number", clip(text))),
            },
            (default, _) => default.cloned(),
        };
        let order = members.get("order").map(|order| order.as_str().unwrap_or_default().to_ascii_lowercase());
        let order = match order.as_deref() {
            None | Some("ascending") => None,
            Some("descending") => Some("descending"),
            Some("ignore") => Some("ignore"),
            Some(_) => return invalid("\"order\" must be ascending, descending or ignore".to_owned()),
        };
        if members.contains_key(tags::PROPERTY) {
            // The path of each tagged field repeats the record's name.
            self.count_name(record)?;
        }
        Ok(Field {
            ty,
            doc: text(members, "doc").map(str::to_owned),
            default,
            order,
            aliases: alias_list(members)?.into_iter().map(str::to_owned).collect(),
            properties: properties(members, &FIELD_ATTRIBUTES),
        })
    }
}

fn count_values(json: &Json) -> usize {
    1 + match json {
        Json::Array(items) => items.iter().map(count_values).sum(),
        Json::Object(members) => members.values().map(count_values).sum(),
        _ => 0,
    }
}

fn fixed(members: &Members) -> Parsed<Kind> {
    match members.get("size").and_then(Json::as_i64) {
        Some(size @ 0..=FIXED_BYTES_MAX) => Ok(Kind::Fixed(size as usize)),
        _ => invalid(format!("\"size\" must be an integer from 0 to {FIXED_BYTES_MAX}")),
    }
}

fn text<'a>(members: &'a Members, attribute: &str) -> Option<&'a str> {
    members.get(attribute)?.as_str()
}

fn required_text<'a>(members: &'a Members, attribute: &str, owner: &str) -> Parsed<&'a str> {
    text(members, attribute)
        .ok_or_else(|| InvalidSchema(format!("\"{attribute}\" of {owner} must be a string")))
}

fn alias_list(members: &Members) -> Parsed<Vec<&str>> {
    let Some(aliases) = members.get("aliases") else { return Ok(Vec::new()) };
    let names = aliases.as_array().and_then(|aliases| aliases.iter().map(Json::as_str).collect());
    names.ok_or_else(|| InvalidSchema("\"aliases\" must be an array of strings".to_owned()))
}

fn properties(members: &Members, reserved: &[&str]) -> Members {
    let custom = members.iter().filter(|(name, _)| !reserved.contains(&name.as_str()));
    custom.map(|(name, value)| (name.clone(), value.clone())).collect()
}
