//! Tags on the records and fields in a schema's text: finding them, and registering a version with others.

use chronik_schema::{Checks, Entity, EntityKind, Json, Tagged};

use super::call::Call;
use super::register::{self, Submission};
use super::{Response, Right, subjects};
use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::model::{Content, Metadata, RuleSet, VersionNumber, name};
use crate::state::Version;

/// The most tagged entities that are carried over one by one, when some of them no longer exist.
const TRIED_MAX: usize = 200;

fn read(fields: Fields<'_>) -> Result<Tagged, Error> {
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

/// Applies the tags that a registration asks to add, remove or carry over from the latest version.
pub(super) fn apply_requested(
    call: &Call<'_>,
    subject: &str,
    fields: Fields<'_>,
    submission: &mut Submission,
) -> Result<(), Error> {
    let mut add = fields.objects("schemaTagsToAdd", read)?;
    let remove = fields.objects("schemaTagsToRemove", read)?;
    let propagates = fields.flag("propagateSchemaTags")? == Some(true);
    if add.is_empty() && remove.is_empty() && !propagates {
        return Ok(());
    }
    let latest = call.state.version(subject, VersionNumber::LATEST);
    let content = &mut submission.content;
    if let Some(latest) = latest.filter(|_| content.text.is_empty()) {
        let metadata = content.metadata.take();
        let rule_set = content.rule_set.take();
        *content = Content { metadata, rule_set, ..(*latest.content).clone() };
    }
    let schema = call.candidate(subject, content.clone(), false, Checks::Stored)?.schema;
    if let Some(latest) = latest.filter(|_| propagates) {
        let mut carried = call.parse(latest)?.tags();
        if carried.len() <= TRIED_MAX {
            carried.retain(|tagged| {
                call.check_time().is_ok() && schema.with_tags(std::slice::from_ref(tagged), &[]).is_ok()
            });
        }
        add.splice(..0, carried);
    }
    content.text = schema.with_tags(&add, &remove)?;
    submission.version = submission.version.or(Some(VersionNumber::LATEST));
    Ok(())
}

pub(super) fn edit(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    call.require(Right::Write, &subject)?;
    let body = call.body()?;
    let fields = Fields::of("the body", &body)?;
    let version = subjects::find(call, false)?;
    if version.context() != name::split(&subject).0 {
        return Err(Error::no_subject(&subject));
    }
    let add = fields.objects("tagsToAdd", read)?;
    let remove = fields.objects("tagsToRemove", read)?;
    let content = Content {
        text: call.parse(version)?.with_tags(&add, &remove)?,
        metadata: fields.object("metadata", Metadata::read)?.map(Box::new),
        rule_set: rules(call, &subject, fields)?.map(Box::new),
        ..(*version.content).clone()
    };
    let number =
        fields.int("newVersion")?.filter(|number| *number > 0).map_or(VersionNumber::LATEST, VersionNumber);
    let submission = Submission { content, id: None, version: Some(number), normalizes: false };
    let found = register::submit(call, &subject, submission)?;
    register::respond(call, &found)
}

/// Returns the rule set that an edit asks for; `None` to inherit the latest version's.
fn rules(call: &Call<'_>, subject: &str, fields: Fields<'_>) -> Result<Option<RuleSet>, Error> {
    let merge = fields.object("rulesToMerge", RuleSet::read)?;
    let remove = fields.set("rulesToRemove")?;
    let whole = fields.object("ruleSet", RuleSet::read)?;
    if merge.is_none() && remove.is_empty() {
        return Ok(whole);
    }
    let latest = || call.state.version(subject, VersionNumber::LATEST)?.content.rule_set.as_deref().cloned();
    let mut rules = whole.or_else(latest).unwrap_or_default().merged(merge.unwrap_or_default());
    rules.remove(&remove);
    Ok(Some(rules))
}
