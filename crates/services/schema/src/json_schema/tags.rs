//! Tags of objects and properties: the keyword `confluent:tags`.
//!
//! A path lists each step from the root: `object.NAME` for a property, `array` for the items, `oneof.0` for a branch,
//! and `definitions.NAME` for a definition. A path that ends in `object` names the object itself, as an entity of kind
//! `Record`.

use indexmap::IndexSet;

use crate::{Entity, EntityKind, InvalidSchema, Json, Tagged};

const KEYWORD: &str = "confluent:tags";

/// Entities with longer paths are not listed.
const PATH_BYTES_MAX: usize = 1024;

/// The word for a step in a path, and the keyword that it leads into.
const STEPS: [(&str, &str); 7] = [
    ("object", "properties"),
    ("array", "items"),
    ("allof", "allOf"),
    ("anyof", "anyOf"),
    ("oneof", "oneOf"),
    ("definitions", "definitions"),
    ("$defs", "$defs"),
];

pub(super) fn find(document: &Json) -> Vec<Tagged> {
    let mut found = Vec::new();
    visit(document, &mut String::new(), EntityKind::Record, &mut found);
    found
}

pub(super) fn edit(document: &mut Json, add: &[Tagged], remove: &[Tagged]) -> Result<(), InvalidSchema> {
    let changes = add.iter().map(|tagged| (tagged, true)).chain(remove.iter().map(|tagged| (tagged, false)));
    for (Tagged { entity, tags: changed }, adds) in changes {
        let missing = || InvalidSchema(format!("the schema has no object or property '{}'", entity.path));
        let schema = locate(document, entity.path.trim_start_matches('.')).ok_or_else(missing)?;
        let mut tags = tags(schema);
        if adds {
            tags.extend(changed.iter().cloned());
        } else {
            let removed: IndexSet<_> = changed.iter().collect();
            tags.retain(|tag| !removed.contains(tag));
        }
        let Json::Object(members) = schema else { return Err(missing()) };
        if tags.is_empty() {
            members.shift_remove(KEYWORD);
        } else {
            members.insert(KEYWORD.to_owned(), Json::array(tags));
        }
    }
    Ok(())
}

fn tags(schema: &Json) -> IndexSet<String> {
    let tags = schema.get(KEYWORD).and_then(Json::as_array).unwrap_or_default();
    tags.iter().filter_map(Json::as_str).map(str::to_owned).collect()
}

/// Collects the tagged entities in `schema`. `path` is its path, which is empty or ends with a dot.
fn visit(schema: &Json, path: &mut String, kind: EntityKind, found: &mut Vec<Tagged>) {
    let length = path.len();
    if length > PATH_BYTES_MAX {
        return;
    }
    let tags: Vec<_> = tags(schema).into_iter().collect();
    if !tags.is_empty() {
        let path =
            if kind == EntityKind::Field { path[..length - 1].to_owned() } else { format!("{path}object") };
        found.push(Tagged { entity: Entity { kind, path }, tags });
    }
    for (word, keyword) in STEPS {
        let mut descend = |steps: &[&str], inner, kind| {
            path.extend(steps.iter().flat_map(|step| [*step, "."]));
            visit(inner, path, kind, found);
            path.truncate(length);
        };
        match schema.get(keyword) {
            Some(Json::Array(items)) => {
                for (index, item) in items.iter().enumerate() {
                    descend(&[word, &index.to_string()], item, EntityKind::Record);
                }
            }
            Some(items) if keyword == "items" => descend(&[word], items, EntityKind::Record),
            Some(Json::Object(named)) => {
                let kind = if keyword == "properties" { EntityKind::Field } else { EntityKind::Record };
                for (name, inner) in &**named {
                    descend(&[word, name], inner, kind);
                }
            }
            _ => {}
        }
    }
}

fn locate<'a>(mut schema: &'a mut Json, mut path: &str) -> Option<&'a mut Json> {
    fn split(path: &str) -> (&str, &str) {
        path.split_once('.').unwrap_or((path, ""))
    }
    while !matches!(path, "" | "object") {
        let (word, rest) = split(path);
        let (_, keyword) = STEPS.into_iter().find(|(known, _)| *known == word)?;
        let Json::Object(members) = schema else { return None };
        (schema, path) = match members.get_mut(keyword)? {
            Json::Array(items) => {
                let (index, rest) = split(rest);
                (items.get_mut(index.parse::<usize>().ok()?)?, rest)
            }
            items if keyword == "items" => (items, rest),
            Json::Object(named) => {
                // A name may have dots of its own.
                let ends = rest.match_indices('.').map(|(at, _)| at).take(16).chain([rest.len()]);
                let end = ends.filter(|end| named.contains_key(&rest[..*end])).last()?;
                (named.get_mut(&rest[..end])?, rest.get(end + 1..).unwrap_or_default())
            }
            _ => return None,
        };
    }
    Some(schema)
}
