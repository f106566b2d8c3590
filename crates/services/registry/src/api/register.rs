//! Registers a schema.
//!
//! An equal version is returned if there is one, in any mode. Otherwise the mode must allow the request, the schema
//! inherits metadata and rules, and it must be compatible. It gets the next version number, and the id that it already
//! has in the context or else the next one. In IMPORT mode, the request gives the id and may give the version number,
//! nothing is inherited, and compatibility is not checked.

use std::sync::Arc;

use chronik_schema::Checks;

use super::call::{Call, describe};
use super::lookup::{Candidate, Found};
use super::{Response, Right, compatibility, subjects, tags};
use crate::error::{Code, Error};
use crate::model::fields::Fields;
use crate::model::{Config, Content, Metadata, Mode, RuleSet, SchemaId, VersionNumber, name};
use crate::record::Record;
use crate::state::Version;

/// Up to this many tagged entities are checked one by one, to drop those that the new schema no longer has.
const TRIED_MAX: usize = 200;

/// What a request asks to be registered.
pub(super) struct Submission {
    /// The schema. If its text is empty, the schema of the latest version is used.
    pub(super) content: Content,
    /// The requested id, which is allowed only in IMPORT mode.
    pub(super) id: Option<SchemaId>,
    /// The number that the version must get. With [`VersionNumber::LATEST`], it must become the latest version.
    pub(super) version: Option<VersionNumber>,
    pub(super) normalizes: bool,
}

impl Submission {
    pub(super) fn read(call: &Call<'_>, subject: &str, fields: Fields<'_>) -> Result<Submission, Error> {
        Ok(Submission {
            id: fields.int("id")?.filter(|id| *id >= 0).map(SchemaId),
            version: fields
                .int("version")?
                .filter(|number| *number != 0)
                .map(|number| VersionNumber(number.max(-1))),
            content: Content::read(fields)?,
            normalizes: call.normalizes(subject),
        })
    }
}

pub(super) fn register(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    call.require(Right::Write, &subject)?;
    let body = call.body()?;
    let fields = Fields::of("the body", &body)?;
    let mut submission = Submission::read(call, &subject, fields)?;
    apply_tags(call, &subject, fields, &mut submission)?;
    let found = submit(call, &subject, submission)?;
    respond(call, &found)
}

/// Applies the tags that a registration asks to add, remove or carry over from the latest version.
fn apply_tags(
    call: &Call<'_>,
    subject: &str,
    fields: Fields<'_>,
    submission: &mut Submission,
) -> Result<(), Error> {
    let mut add = fields.objects("schemaTagsToAdd", tags::read)?;
    let remove = fields.objects("schemaTagsToRemove", tags::read)?;
    let propagates = fields.flag("propagateSchemaTags")? == Some(true);
    if add.is_empty() && remove.is_empty() && !propagates {
        return Ok(());
    }
    let latest = call.state.version(subject, VersionNumber::LATEST);
    let content = &mut submission.content;
    if content.text.is_empty()
        && let Some(latest) = latest
    {
        let metadata = content.metadata.take();
        let rule_set = content.rule_set.take();
        *content = Content { metadata, rule_set, ..(*latest.content).clone() };
    }
    let schema = call.candidate(subject, content.clone(), false, Checks::Stored)?.schema;
    if propagates && let Some(latest) = latest {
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

/// Registers a version again, with other tags, metadata or rules.
pub(super) fn edit_tags(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    call.require(Right::Write, &subject)?;
    let body = call.body()?;
    let fields = Fields::of("the body", &body)?;
    let version = subjects::find(call, false)?;
    if version.context() != name::split(&subject).0 {
        return Err(Error::no_subject(&subject));
    }
    let add = fields.objects("tagsToAdd", tags::read)?;
    let remove = fields.objects("tagsToRemove", tags::read)?;
    let content = Content {
        text: call.parse(version)?.with_tags(&add, &remove)?,
        metadata: fields.object("metadata", Metadata::read)?.map(Box::new),
        rule_set: rules(call, &subject, fields)?.map(Box::new),
        ..(*version.content).clone()
    };
    let number =
        fields.int("newVersion")?.filter(|number| *number > 0).map_or(VersionNumber::LATEST, VersionNumber);
    let submission = Submission { content, id: None, version: Some(number), normalizes: false };
    let found = submit(call, &subject, submission)?;
    respond(call, &found)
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

/// Answers a registration. Only a caller that asks for them gets warnings, as a member of their own.
fn respond(call: &Call<'_>, found: &Found) -> Result<Response, Error> {
    let warnings = if call.flag("warnings") { call.warnings.clone() } else { Vec::new() };
    let shown = call.view_found(found, false)?.with("schemaTags", tags::find(call, &found.version)?);
    Ok(Response::ok(shown.with_all("warnings", warnings)))
}

/// Returns the version that has this schema, and writes it if there is none.
pub(super) fn submit(call: &mut Call<'_>, subject: &str, submission: Submission) -> Result<Found, Error> {
    let Submission { mut content, id, version, normalizes } = submission;
    name::check_subject(subject)?;
    content.rule_set.as_deref().map_or(Ok(()), RuleSet::check)?;
    let config = call.config(subject);
    let mode = call.state.mode(subject);
    let latest = call.state.version(subject, VersionNumber::LATEST).cloned();
    let has_text = !content.text.trim().is_empty();
    if !has_text && let Some(latest) = &latest {
        content =
            Content { metadata: content.metadata, rule_set: content.rule_set, ..(*latest.content).clone() };
    }
    // A schema that fails the checks for new schemas may already be in the subject. So keep the error in `flaw`, and
    // return it only if the lookup finds no such version.
    let is_lenient = mode == Mode::Import || config.validate_new_schemas == Some(false);
    let strictly = (!is_lenient).then(|| call.candidate(subject, content.clone(), normalizes, Checks::New));
    let (mut candidate, flaw) = match strictly.transpose() {
        Ok(Some(candidate)) => (candidate, None),
        Err(flaw) if mode == Mode::ReadWrite && id.is_none() && !call.state.has_subject(subject, true) => {
            return Err(flaw);
        }
        other => (call.candidate(subject, content, normalizes, Checks::Stored)?, other.err()),
    };
    let existing = |call: &Call<'_>, candidate: &Candidate| {
        let found = match version {
            None => candidate.find(call, subject, false),
            Some(VersionNumber::LATEST) => candidate.equivalent(call, latest.iter()),
            Some(number) => {
                let numbered = call.state.version(subject, number).filter(|found| !found.is_deleted);
                let same =
                    numbered.filter(|found| mode == Mode::Import && *found.content == candidate.content);
                same.map(|found| Found { version: Arc::clone(found), is_identical: true })
            }
        };
        found.filter(|found| id.is_none_or(|id| id == found.version.id))
    };
    if let Some(found) = existing(call, &candidate)
        && has_text
    {
        return Ok(found);
    }
    check_mode(call, subject, id.is_some())?;
    flaw.map_or(Ok(()), Err)?;
    let is_opaque =
        |content: &Content| content.rule_set.as_ref().is_some_and(|rules| rules.encodes_payloads());
    if is_opaque(&candidate.content) && !latest.as_ref().is_some_and(|latest| is_opaque(&latest.content)) {
        // The broker cannot validate payloads that such rules encode, so adding the rules needs a further right.
        call.require(Right::AlterConfigs, subject)?;
    }
    let highest = call.state.versions(subject).last().map_or(0, |highest| highest.number.0);
    let next = highest.checked_add(1).map(VersionNumber).ok_or_else(|| exhausted("version numbers"))?;
    let number = version.filter(|number| *number != VersionNumber::LATEST).unwrap_or(next);
    if mode != Mode::Import {
        if number != next {
            return Err(
                Code::InvalidSchema.with(format!("The next version of '{subject}' is {next}, not {number}."))
            );
        }
        let is_numbered = inherit(&mut candidate.content, &config, latest.as_deref()) || version.is_some();
        if let Some(found) = existing(call, &candidate)
            && !is_numbered
        {
            return Ok(found);
        }
        if is_numbered {
            let metadata = candidate.content.metadata.get_or_insert_default();
            metadata.properties.insert(Metadata::VERSION.to_owned(), number.to_string());
        }
        compatibility::check_references(call, subject, &candidate.content)?;
        compatibility::require(call, subject, &candidate)?;
    }
    write(call, subject, number, id, &candidate)
}

fn exhausted(what: &str) -> Error {
    Code::NotPermitted.with(format!("All {what} up to 2147483647 are used up: use another context."))
}

fn check_mode(call: &Call<'_>, subject: &str, has_id: bool) -> Result<(), Error> {
    call.check_writable(subject)?;
    let problem = match (call.state.mode(subject) == Mode::Import, has_id) {
        (true, false) => "is in IMPORT mode, where every schema needs an id",
        (false, true) => "is not in IMPORT mode, which a schema with an id needs",
        _ => return Ok(()),
    };
    Err(Code::NotPermitted.with(format!("{} {problem}. PUT /mode changes that.", describe(subject))))
}

/// Completes metadata and rules from the latest version and the config. Returns whether the result has a
/// version number in its metadata.
fn inherit(content: &mut Content, config: &Config, latest: Option<&Version>) -> bool {
    let metadata = content.metadata.take().or_else(|| latest?.content.metadata.clone());
    let layers =
        [config.default_metadata.clone(), metadata.map(|own| *own), config.override_metadata.clone()];
    content.metadata = layers.into_iter().flatten().reduce(Metadata::merged).map(Box::new);
    let rule_set = content.rule_set.take().or_else(|| latest?.content.rule_set.clone());
    let layers =
        [config.default_rule_set.clone(), rule_set.map(|own| *own), config.override_rule_set.clone()];
    content.rule_set = layers.into_iter().flatten().reduce(RuleSet::merged).map(Box::new);
    content.property(Metadata::VERSION).is_some()
}

fn write(
    call: &mut Call<'_>,
    subject: &str,
    number: VersionNumber,
    requested: Option<SchemaId>,
    candidate: &Candidate,
) -> Result<Found, Error> {
    let context = name::split(subject).0;
    let guid = candidate.content.guid();
    let fits = |id: &SchemaId| {
        call.state
            .with_id(context, *id)
            .first()
            .is_none_or(|owner| owner.guid == guid && candidate.has_text_of(owner))
    };
    let id = match requested.or_else(|| call.state.id_of(context, guid).filter(fits)) {
        Some(id) if fits(&id) => id,
        Some(id) => {
            return Err(Code::NotPermitted.with(format!("Id {id} already belongs to another schema.")));
        }
        None => {
            let highest = call.state.highest_id(context);
            let next = match call.caller.settings.id_range {
                Some(range) => range.after(highest),
                None => highest.0.checked_add(1).map(SchemaId),
            };
            next.ok_or_else(|| exhausted("ids"))?
        }
    };
    if call
        .state
        .version(subject, number)
        .is_some_and(|old| old.id != id && call.state.referrers(old).next().is_some())
    {
        let problem =
            format!("Version {number} of '{subject}' cannot be replaced: other schemas refer to it.");
        return Err(Code::NotPermitted.with(problem));
    }
    let is_replaced = |old: &&Arc<Version>| {
        old.is_deleted && old.id == id && old.number < number && call.state.referrers(old).next().is_none()
    };
    let replaced: Vec<_> =
        call.state.versions(subject).iter().filter(is_replaced).map(|old| old.key()).collect();
    replaced.iter().try_for_each(|key| call.remove(key))?;
    if !call.state.has_context(context) {
        call.write(Record::context(context))?;
    }
    call.store(subject, Record::schema(subject, number, id, &candidate.content, false))?;
    let version = call.state.version(subject, number).expect("it was just written");
    Ok(Found { version: Arc::clone(version), is_identical: true })
}
