//! The JSON form, in requests and responses, of the tags on a schema's records and fields.

use chronik_schema::{Entity, EntityKind, Json, Tagged};

use super::call::Call;
use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::state::Version;

pub(super) fn read(fields: Fields<'_>) -> Result<Tagged, Error> {
    let entity = |entity: Fields<'_>| {
        let kind = match entity.required_text("entityType")?.to_ascii_lowercase().as_str() {
            "sr_record" => EntityKind::Record,
            "sr_field" => EntityKind::Field,
            _ => return Err(Code::BadRequest.with("'entityType' must be sr_record or sr_field.")),
        };
        Ok(Entity { kind, path: entity.required_text("entityPath")? })
    };
    let missing = || Code::BadRequest.with("Tags need a 'schemaEntity'.");
    Ok(Tagged {
        entity: fields.object("schemaEntity", entity)?.ok_or_else(missing)?,
        tags: fields.texts("tags")?,
    })
}

fn to_json(Tagged { entity, tags }: Tagged) -> Object {
    let kind = if entity.kind == EntityKind::Record { "sr_record" } else { "sr_field" };
    let entity = Object::default().with("entityPath", entity.path).with("entityType", kind);
    Object::default().with("schemaEntity", entity).with("tags", Json::array(tags))
}

/// Returns the entities that have one of the tags in the `findTags` parameter; `None` without it.
pub(super) fn find(call: &Call<'_>, version: &Version) -> Result<Option<Json>, Error> {
    if call.parameter("findTags").is_none() {
        return Ok(None);
    }
    let is_wanted = |tag: &String| call.parameters("findTags").any(|wanted| wanted == "*" || wanted == tag);
    let found = call.parse(version)?.tags().into_iter().filter(|tagged| tagged.tags.iter().any(is_wanted));
    Ok(Some(Json::array(found.map(to_json))))
}
