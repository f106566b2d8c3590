//! Compares a new schema with the versions of its subject.
//!
//! As in Confluent's registry, versions are tried from the newest back, and the first that fails is reported. The
//! message for a broken compatibility rule has Confluent's `errorType`, which tools search for, but says in plain words
//! who would break, where, and what to do. A *hazard* is a compatible change that alters the values a reader gets.
//! Other registries ignore hazards. This one refuses a decimal's new scale and a time's new unit, and warns of the
//! rest. The config's `chronikStrict` makes all of them errors if it is true, and all of them warnings if it is false.

use std::fmt::Write;
use std::sync::Arc;

use chronik_schema::{Checks, Hazard, Incompatibility, Json};
use chronik_types::SortedSet;

use super::call::Call;
use super::lookup::Candidate;
use super::{Response, Right};
use crate::error::{Code, Error};
use crate::model::fields::{Fields, Object};
use crate::model::{Config, Content, Level, Metadata, VersionNumber, name};
use crate::state::Version;

/// The maximum number of warnings, over all compared versions.
const WARNINGS_MAX: usize = 100;

const UNIT_REMEDY: &str = "add a new field instead; or allow the change with `chronik schema config SUBJECT --strict \
    false`, which sets \"chronikStrict\": false in the config of the subject";

#[derive(Default)]
struct Verdict {
    /// Empty if the schema is compatible.
    messages: Vec<String>,
    warnings: Vec<String>,
}

fn at(path: &str) -> String {
    if path.is_empty() { String::new() } else { format!(" at {path}") }
}

fn message(found: &Incompatibility, roles: &str) -> String {
    let Incompatibility { kind, path, problem, example, remedy } = found;
    let mut text = format!("{roles}{}: {problem}.", at(path));
    if let Some(example) = example {
        let _ = write!(text, " Example: {example}.");
    }
    format!("{{errorType:'{kind}', description:'{text}', remedy:'{remedy}'}}")
}

/// Compares the new schema with one version. A stored schema that cannot be parsed counts as incompatible.
fn compare(call: &Call<'_>, config: &Config, new: &Candidate, version: &Version, verdict: &mut Verdict) {
    let level = config.level.unwrap_or_default();
    let policy = config.policy.unwrap_or_default();
    let number = version.number;
    let format = new.content.format;
    let old_format = version.content.format;
    if format != old_format {
        return verdict
            .messages
            .push(format!("The schema type differs: version {number} is {old_format}, not {format}"));
    }
    let old = match call.parse(version) {
        Ok(old) => old,
        Err(error) => return verdict.messages.push(format!("Version {number} cannot be compared: {error}")),
    };
    if level.is_forward() {
        let roles = format!(
            "Consumers with version {number} (reader) would fail on records of the new schema (writer)"
        );
        verdict
            .messages
            .extend(old.incompatibilities(&new.schema, policy).iter().map(|it| message(it, &roles)));
    }
    if level.is_backward() {
        let roles = format!(
            "Consumers with the new schema (reader) would fail on records of version {number} (writer)"
        );
        verdict
            .messages
            .extend(new.schema.incompatibilities(&old, policy).iter().map(|it| message(it, &roles)));
    }
    if verdict.messages.is_empty() && config.strict != Some(false) {
        // Fields are paired by the reader's aliases and promotions, so each direction may find what the other misses.
        let mut found = new.schema.unit_changes(&old);
        let mut roles = format!(
            "Consumers with the new schema (reader) would misread records of version {number} (writer)"
        );
        if found.is_empty() && level.is_forward() {
            found = old.unit_changes(&new.schema);
            roles = format!(
                "Consumers with version {number} (reader) would misread records of the new schema (writer)"
            );
        }
        verdict.messages.extend(found.into_iter().map(|Hazard { kind, path, problem }| {
            message(
                &Incompatibility { kind, path, problem, example: None, remedy: UNIT_REMEDY.to_owned() },
                &roles,
            )
        }));
    }
    if verdict.messages.is_empty() {
        let hazards = new
            .schema
            .hazards(&old)
            .into_iter()
            .map(|it| format!("{}{} since version {number}: {}", it.kind, at(&it.path), it.problem));
        if config.strict == Some(true) {
            verdict.messages.extend(hazards);
        } else {
            verdict.warnings.extend(hazards);
        }
    }
    verdict.warnings.truncate(WARNINGS_MAX);
    if !verdict.messages.is_empty() {
        verdict.messages.push(format!("{{oldSchemaVersion: {number}}}"));
        verdict.messages.push(format!("{{oldSchema: '{}'}}", version.content.text));
    }
}

fn reserved(content: &Content) -> SortedSet<&str> {
    let names = content.property(Metadata::RESERVED).unwrap_or_default().split(',');
    names.map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// Judges a schema against `versions`, which are in ascending order.
fn judge(call: &Call<'_>, config: &Config, new: &Candidate, versions: &[&Arc<Version>]) -> Verdict {
    let level = config.level.unwrap_or_default();
    // Find the schema's compatibility group. A schema without metadata inherits the latest version's. Versions without
    // the group's property form a group too.
    let latest = if new.content.metadata.is_none() { versions.last() } else { None };
    let described = latest.map_or(&new.content, |latest| &*latest.content);
    let group = config.group.as_deref().map(|name| (name, described.property(name)));
    let in_group =
        |version: &&&Arc<Version>| group.is_none_or(|(name, value)| version.content.property(name) == value);
    let newest_first = versions.iter().rev().filter(in_group);
    let mut verdict = Verdict::default();
    let count = match level {
        Level::None => 0,
        _ if level.is_transitive() => usize::MAX,
        _ => 1,
    };
    for version in newest_first.clone().take(count) {
        compare(call, config, new, version, &mut verdict);
        if !verdict.messages.is_empty() {
            break;
        }
    }
    let validates_fields = config.validate_fields == Some(true);
    if validates_fields {
        let names = reserved(&new.content);
        let before = newest_first.take(1).flat_map(|latest| reserved(&latest.content));
        let dropped = before.filter(|name| !names.contains(name));
        verdict.messages.extend(
            dropped.map(|name| format!("The field name '{name}' must stay in {}", Metadata::RESERVED)),
        );
        let used = names.iter().filter(|name| new.schema.has_field(name));
        verdict
            .messages
            .extend(used.map(|name| format!("The field name '{name}' is listed in {}", Metadata::RESERVED)));
    }
    if !verdict.messages.is_empty() {
        verdict
            .messages
            .push(format!("{{validateFields: '{validates_fields}', compatibility: '{}'}}", level.name()));
    }
    verdict
}

/// Refuses a schema that is incompatible with the live versions of its subject.
pub(super) fn require(call: &mut Call<'_>, subject: &str, new: &Candidate) -> Result<(), Error> {
    let versions: Vec<_> = call.state.live(subject).collect();
    let Verdict { messages, warnings } = judge(call, &call.config(subject), new, &versions);
    if messages.is_empty() {
        call.warnings.extend(warnings);
        return Ok(());
    }
    // Applications' tests look for "incompatible with an earlier schema".
    Err(Code::Incompatible.with(format!(
        "The schema is incompatible with an earlier schema of subject \"{subject}\", details: [{}]",
        messages.join(", ")
    )))
}

pub(super) fn with_subject(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    call.require(Right::Describe, &subject)?;
    test(call, &subject, &call.state.live(&subject).collect::<Vec<_>>())
}

pub(super) fn with_version(call: &mut Call<'_>) -> Result<Response, Error> {
    let subject = call.subject();
    let number = call.version_number()?;
    call.require(Right::Describe, &subject)?;
    let version = call.state.version(&subject, number).filter(|version| !version.is_deleted);
    if version.is_none() && number != VersionNumber::LATEST {
        return Err(Error::no_version(&subject, number));
    }
    test(call, &subject, version.as_slice())
}

fn test(call: &Call<'_>, subject: &str, versions: &[&Arc<Version>]) -> Result<Response, Error> {
    let config = call.config(subject);
    let is_verbose = call.flag("verbose");
    let checks = if config.validate_new_schemas == Some(false) { Checks::Stored } else { Checks::New };
    let candidate = Content::read(Fields::of("the body", &call.body()?)?).and_then(|content| {
        let candidate = call.candidate(subject, content, call.normalizes(subject), checks)?;
        check_references(call, subject, &candidate.content).map(|()| candidate)
    });
    let verdict = match candidate {
        Ok(candidate) => judge(call, &config, &candidate, versions),
        Err(error) if is_verbose && error.code == Code::InvalidSchema => {
            Verdict { messages: vec![error.message], warnings: Vec::new() }
        }
        Err(error) => return Err(error),
    };
    // A client may treat any entry in `messages` as a refusal, so warnings go into a separate member.
    let warnings = if call.flag("warnings") { verdict.warnings } else { Vec::new() };
    let body = Object::default()
        .with("is_compatible", verdict.messages.is_empty())
        .with("messages", is_verbose.then(|| Json::array(verdict.messages)))
        .with_all("warnings", warnings);
    Ok(Response::ok(body))
}

/// Refuses a new reference to a soft-deleted version.
pub(super) fn check_references(call: &Call<'_>, subject: &str, content: &Content) -> Result<(), Error> {
    for reference in &content.references {
        let target = call.state.referenced(name::split(subject).0, reference)?;
        if target.is_deleted {
            return Err(Code::InvalidSchema.with(format!(
                "The reference '{}' names version {} of subject '{}', which is deleted.",
                reference.name, target.number, target.subject
            )));
        }
    }
    Ok(())
}
