//! Finds the subschema that a `$ref` points to, in the schema or in its dependencies. Nothing is ever fetched.
//!
//! A resource is a document, or a subschema with an `$id`. A dependency is known by its reference's name and by
//! its `$id`.
//!
//! The target of a `$dynamicRef` or `$recursiveRef` depends on the resources through which it was reached: its scope.
//! A subschema is loaded once for each scope, so that nothing is left to resolve for a validation.

use chronik_types::SortedMap;
use indexmap::IndexMap;

use crate::Json;

/// An `$id` is ignored if it and its base URI are longer together. A longer address in a `$ref` is not found.
const URI_BYTES_MAX: usize = 512;
/// The maximum number of scopes, since each can add another copy of the graph.
pub(super) const SCOPES_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Six,
    Seven,
    Of2019,
    Of2020,
}

/// A subschema, and the index of the resource that it is in.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub schema: &'a Json,
    resource: usize,
}

struct Resource<'a> {
    schema: &'a Json,
    uri: String,
    draft: Draft,
    anchors: IndexMap<&'a str, &'a Json>,
    /// The dynamic anchors by name. The name of a `$recursiveAnchor` is empty.
    dynamic_anchors: IndexMap<&'a str, &'a Json>,
}

/// An index into `Resolver::scopes`. The default is the scope without anchors.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope(usize);

#[derive(Default)]
pub(super) struct Resolver<'a> {
    resources: Vec<Resource<'a>>,
    by_uri: IndexMap<String, usize>,
    /// The index of each resource, by the address of its schema in memory.
    by_address: SortedMap<*const Json, usize>,
    /// For each scope, the outermost dynamic anchor of each name.
    scopes: Vec<IndexMap<&'a str, Place<'a>>>,
    /// The scope that results when a resource is entered from a scope.
    entered: SortedMap<(Scope, usize), Option<Scope>>,
}

impl Draft {
    /// Returns the draft whose meta-schema has this URI.
    pub(super) fn of(uri: &str) -> Option<Draft> {
        let path = uri.strip_prefix("http://").or(uri.strip_prefix("https://"))?.split('#').next()?;
        Some(match path.strip_prefix("json-schema.org/")?.strip_suffix("/schema")? {
            "draft-04" => Draft::Four,
            "draft-06" => Draft::Six,
            "draft-07" => Draft::Seven,
            "draft/2019-09" => Draft::Of2019,
            "draft/2020-12" => Draft::Of2020,
            _ => return None,
        })
    }
}

/// Returns whether a keyword's value is an object that has a subschema for each name.
pub(super) fn has_named_schemas(keyword: &str) -> bool {
    matches!(
        keyword,
        "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies" | "dependentSchemas"
    )
}

/// Returns whether a keyword's value is data, in which nothing is a keyword.
pub(super) fn has_data(keyword: &str) -> bool {
    matches!(keyword, "enum" | "const" | "default" | "examples")
}

impl<'a> Resolver<'a> {
    /// Adds the schema and its dependencies, and returns the place of the schema.
    pub(super) fn new(document: &'a Json, dependencies: &'a [(String, Json)]) -> (Resolver<'a>, Place<'a>) {
        let mut resolver = Resolver { scopes: vec![IndexMap::new()], ..Resolver::default() };
        let root = resolver.add_document("", document, Draft::Seven);
        let base = resolver.resources[root.resource].uri.clone();
        let draft = resolver.draft(root);
        for (name, dependency) in dependencies {
            let resource = resolver.add_document(name, dependency, draft).resource;
            resolver.by_uri.entry(join(&base, name)).or_insert(resource);
        }
        (resolver, root)
    }

    pub(super) fn draft(&self, place: Place<'_>) -> Draft {
        self.resources[place.resource].draft
    }

    /// Returns the place of a value inside the subschema at `outer`.
    pub(super) fn inside(&self, outer: Place<'a>, schema: &'a Json) -> Place<'a> {
        Place {
            schema,
            resource: *self.by_address.get(&std::ptr::from_ref(schema)).unwrap_or(&outer.resource),
        }
    }

    pub(super) fn resolve(&self, from: Place<'a>, reference: &str) -> Option<Place<'a>> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = match address.len() {
            0 => from.resource,
            1..=URI_BYTES_MAX => {
                let absolute = join(&self.resources[from.resource].uri, address);
                *self.by_uri.get(&absolute).or_else(|| self.by_uri.get(&join("", address)))?
            }
            _ => return None,
        };
        let mut place = Place { schema: self.resources[resource].schema, resource };
        let fragment = percent_decode(fragment);
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return Some(Place {
                schema: self.resources[resource].anchors.get(fragment.as_str())?,
                resource,
            });
        }
        for step in fragment.split('/').skip(1) {
            let inner = match place.schema {
                Json::Array(items) => items.get(step.parse::<usize>().ok()?)?,
                other => other.get(&step.replace("~1", "/").replace("~0", "~"))?,
            };
            place = self.inside(place, inner);
        }
        Some(place)
    }

    /// Returns the scope of a subschema that is reached from `outer`, or `None` if it would exceed `SCOPES_MAX`.
    pub(super) fn enter(&mut self, outer: Scope, Place { resource, .. }: Place<'a>) -> Option<Scope> {
        *self.entered.entry((outer, resource)).or_insert_with(|| {
            let own = &self.resources[resource].dynamic_anchors;
            if own.keys().all(|name| self.scopes[outer.0].contains_key(name)) {
                return Some(outer);
            }
            let mut anchors = (self.scopes.len() <= SCOPES_MAX).then(|| self.scopes[outer.0].clone())?;
            for (name, schema) in own {
                anchors.entry(name).or_insert(Place { schema, resource });
            }
            self.scopes.push(anchors);
            Some(Scope(self.scopes.len() - 1))
        })
    }

    /// Returns the target of a dynamic reference that would lead to `found` as a `$ref`.
    pub(super) fn dynamic_target(&self, scope: Scope, reference: &str, found: Place<'a>) -> Place<'a> {
        let name = reference.split_once('#').map_or("", |(_, fragment)| fragment);
        let is_dynamic = self.resources[found.resource].dynamic_anchors.contains_key(name);
        if is_dynamic { self.scopes[scope.0].get(name).copied().unwrap_or(found) } else { found }
    }

    fn add_document(&mut self, name: &str, document: &'a Json, draft: Draft) -> Place<'a> {
        let name = name.trim_end_matches('#');
        let resource =
            self.add_resource(document, join("", name.get(..URI_BYTES_MAX).unwrap_or(name)), draft);
        self.scan(document, resource);
        self.inside(Place { schema: document, resource }, document)
    }

    fn add_resource(&mut self, schema: &'a Json, uri: String, draft: Draft) -> usize {
        let draft = schema.get("$schema").and_then(Json::as_str).and_then(Draft::of).unwrap_or(draft);
        // A document with an `$id` has two names.
        let resource = *self.by_address.entry(std::ptr::from_ref(schema)).or_insert(self.resources.len());
        self.by_uri.entry(uri.clone()).or_insert(resource);
        match self.resources.get_mut(resource) {
            Some(known) => known.uri = uri,
            None => self.resources.push(Resource {
                schema,
                uri,
                draft,
                anchors: IndexMap::new(),
                dynamic_anchors: IndexMap::new(),
            }),
        }
        resource
    }

    /// Finds the identifiers and anchors in a subschema.
    fn scan(&mut self, schema: &'a Json, mut resource: usize) {
        for item in schema.as_array().unwrap_or_default() {
            self.scan(item, resource);
        }
        let Some(members) = schema.as_object() else { return };
        let Resource { uri, draft, .. } = &self.resources[resource];
        let id = members.get(if *draft == Draft::Four { "id" } else { "$id" }).and_then(Json::as_str);
        let is_root = std::ptr::eq(schema, self.resources[resource].schema);
        let id_applies = is_root || *draft >= Draft::Of2019 || !members.contains_key("$ref");
        let id = if id_applies { id.unwrap_or_default() } else { "" };
        let (address, anchor) = id.split_once('#').unwrap_or((id, ""));
        if !address.is_empty() && uri.len() + address.len() <= URI_BYTES_MAX {
            resource = self.add_resource(schema, join(uri, address), *draft);
        }
        if !anchor.is_empty() {
            self.resources[resource].anchors.insert(anchor, schema);
        }
        for (keyword, value) in members {
            match (keyword.as_str(), value) {
                ("$anchor" | "$dynamicAnchor", Json::String(anchor)) => {
                    self.resources[resource].anchors.insert(anchor, schema);
                    if keyword == "$dynamicAnchor" {
                        self.resources[resource].dynamic_anchors.insert(anchor, schema);
                    }
                }
                ("$recursiveAnchor", Json::Bool(true))
                    if std::ptr::eq(schema, self.resources[resource].schema) =>
                {
                    self.resources[resource].dynamic_anchors.insert("", schema);
                }
                (_, Json::Object(named)) if has_named_schemas(keyword) => {
                    named.values().for_each(|inner| self.scan(inner, resource));
                }
                _ if has_data(keyword) => {}
                _ => self.scan(value, resource),
            }
        }
    }
}

/// Resolves a URI reference without a fragment against a base, which may be relative itself (RFC 3986, 5.2).
fn join(base: &str, reference: &str) -> String {
    let scheme_end =
        |uri: &str| uri.find([':', '/']).filter(|at| uri.as_bytes()[*at] == b':').map(|at| at + 1);
    if scheme_end(reference).is_some() {
        return reference.to_owned();
    }
    let (scheme, rest) = base.split_at(scheme_end(base).unwrap_or(0));
    if reference.starts_with("//") {
        return [scheme, reference].concat();
    }
    let host_end = rest.strip_prefix("//").map_or(0, |host| 2 + host.find('/').unwrap_or(host.len()));
    let (host, path) = rest.split_at(host_end);
    let mut joined = [scheme, host].concat();
    let root = joined.len();
    if !reference.starts_with('/') {
        joined.push_str(path.rfind('/').map_or(if host.is_empty() { "" } else { "/" }, |at| &path[..=at]));
    }
    for segment in reference.split_inclusive('/') {
        let folder = joined[root..].strip_suffix('/').filter(|folder| !folder.ends_with(".."));
        match (segment, folder) {
            ("./", _) | ("../", Some("")) => {}
            ("../", Some(folder)) => joined.truncate(root + folder.rfind('/').map_or(0, |at| at + 1)),
            _ => joined.push_str(segment),
        }
    }
    joined
}

fn percent_decode(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].iter().chain(&part.as_bytes()[2..])),
            None => bytes.extend(b"%".iter().chain(part.as_bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
