//! The tags of records and fields, which are the strings in their property `confluent:tags`.
//!
//! The path of a record is its full name, and a field's name follows after a dot. Types of dependencies are
//! not part of the text, so they are neither listed nor edited.

use indexmap::{IndexMap, IndexSet};

use super::name::clip;
use super::types::{Kind, Type, TypeId, Types};
use crate::json::Members;
use crate::{Entity, EntityKind, InvalidSchema, Json, Tagged};

pub(super) const PROPERTY: &str = "confluent:tags";

pub(super) fn list(types: &Types) -> Vec<Tagged> {
    let mut found = Vec::new();
    let mut add = |kind, path: &[&str], properties: &Members| {
        let tags = Vec::from_iter(tags_in(properties));
        if !tags.is_empty() {
            found.push(Tagged { entity: Entity { kind, path: path.join(".") }, tags });
        }
    };
    for ty in types.own() {
        let Kind::Record(record) = &ty.kind else { continue };
        add(EntityKind::Record, &[ty.label()], &ty.properties);
        for (name, field) in &record.fields {
            add(EntityKind::Field, &[ty.label(), name], &field.properties);
        }
    }
    found
}

/// Returns the types with tags added, and then removed.
pub(super) fn edit(types: &Types, add: &[Tagged], remove: &[Tagged]) -> Result<Types, InvalidSchema> {
    // Grouped by entity, so that each list of tags is rebuilt once.
    let mut changes: IndexMap<_, [IndexSet<&String>; 2]> = IndexMap::new();
    let records = records_by_name(types);
    for (side, list) in [add, remove].into_iter().enumerate() {
        for Tagged { entity, tags } in list {
            let place = locate(types, &records, entity).ok_or_else(|| {
                let kind = if entity.kind == EntityKind::Record { "record" } else { "field" };
                InvalidSchema(format!("the schema has no {kind} {}", clip(&entity.path)))
            })?;
            changes.entry(place).or_default()[side].extend(tags);
        }
    }
    let mut edited = types.clone();
    for ((id, field), [added, removed]) in changes {
        let properties = match (&mut edited[id], field) {
            (Type { kind: Kind::Record(record), .. }, Some(field)) => &mut record.fields[field].properties,
            (ty, _) => &mut ty.properties,
        };
        let mut tags = tags_in(properties);
        tags.extend(added.into_iter().cloned());
        tags.retain(|tag| !removed.contains(tag));
        if tags.is_empty() {
            properties.shift_remove(PROPERTY);
        } else {
            properties.insert(PROPERTY.to_owned(), Json::array(tags));
        }
    }
    Ok(edited)
}

fn tags_in(properties: &Members) -> IndexSet<String> {
    let tags = properties.get(PROPERTY).and_then(Json::as_array).unwrap_or_default();
    tags.iter().filter_map(Json::as_str).map(str::to_owned).collect()
}

/// Returns the records by their full names, and each simple name with the first record that has it.
fn records_by_name(types: &Types) -> IndexMap<&str, TypeId> {
    let mut records = IndexMap::new();
    for (id, ty) in (types.dependency_count..).map(TypeId).zip(types.own()) {
        if let (Kind::Record(_), Some(named)) = (&ty.kind, &ty.named) {
            records.entry(named.name.simple()).or_insert(id);
            records.insert(named.name.full(), id);
        }
    }
    records
}

/// Returns the record that an entity belongs to and, if the entity is a field, the field's position.
fn locate(
    types: &Types,
    records: &IndexMap<&str, TypeId>,
    entity: &Entity,
) -> Option<(TypeId, Option<usize>)> {
    let path = entity.path.strip_prefix('.').unwrap_or(&entity.path);
    if entity.kind == EntityKind::Record {
        return Some((*records.get(path)?, None));
    }
    let (record, field) = path.rsplit_once('.')?;
    let id = *records.get(record)?;
    let Kind::Record(record) = types.kind(id) else { return None };
    Some((id, Some(record.fields.get_index_of(field)?)))
}
