//! `chronik schema import`: registers the lines of `schema export` under their ids and version numbers.
//!
//! Each subject is in IMPORT mode while it is written. Nothing that the registry has is overwritten: a
//! conflict is found before the first write. An import that failed can be run again.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use chronik_admin::note;
use chronik_admin::schemas::{Registry, Stored, escape};
use chronik_admin::text::{counted, file};
use chronik_registry::model::name;
use chronik_schema::Json;
use chronik_types::{SortedMap, SortedSet};
use serde_json::json;

use super::Target;
use crate::Printer;
use crate::output::print::printable;

#[derive(clap::Args)]
pub struct Arguments {
    /// The output of `chronik schema export`
    file: PathBuf,
}

/// A line of the file.
struct Line {
    kind: String,
    subject: String,
    value: Json,
}

fn read(text: &str) -> Result<Line> {
    let json = Json::parse(text)?;
    let member = |name| json.get(name).with_context(|| format!("it has no {name}"));
    let text = |name| member(name).map(|value| value.as_str().unwrap_or_default().to_owned());
    Ok(Line { kind: text("type")?, subject: text("subject")?, value: member("value")?.clone() })
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let path = arguments.file.display();
    let text = file::read(&arguments.file)?;
    let lines = (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim().is_empty())
        .map(|(number, line)| read(line).with_context(|| format!("{path}, line {number}")));
    let (versions, settings): (Vec<_>, Vec<_>) =
        lines.collect::<Result<Vec<_>>>()?.into_iter().partition(|line| line.kind == "version");
    let versions = versions.into_iter().map(|line| Stored::new(line.value)).collect::<Result<Vec<_>>>()?;
    let mut registry = target.open()?;
    let missing = in_order(missing(&mut registry, &versions)?);
    missing.iter().try_for_each(|stored| import(&mut registry, stored))?;
    // Soft-delete in reverse order, since a version cannot be deleted while a live one refers to it.
    for stored in missing.iter().rev().filter(|stored| stored.is_deleted) {
        let path = format!("/subjects/{}/versions/{}", escape(&stored.subject), stored.version);
        registry.call("DELETE", &path, None)?;
    }
    // Apply the modes last, because a subject in READONLY mode refuses the other changes.
    for kind in ["association", "config", "mode"] {
        for Line { subject, value, .. } in settings.iter().filter(|line| line.kind == kind) {
            apply(&mut registry, kind, subject, value)
                .with_context(|| format!("the {kind} of '{subject}'"))?;
        }
    }
    let imported = missing.len();
    let present = versions.len() - missing.len();
    printer.document(&json!({ "imported": imported, "present": present }))?;
    printer.line(format!("imported {}; the registry had {present} already", counted(imported, "version")))
}

/// Returns the versions that are missing from the registry. Fails if a version conflicts with an existing one.
fn missing<'a>(registry: &mut Registry, versions: &'a [Stored]) -> Result<Vec<&'a Stored>> {
    let present = registry.list("deleted=true&subjectPrefix=:*:")?;
    let id = |stored: &Stored| (name::split(&stored.subject).0.to_owned(), stored.id);
    let by_id: SortedMap<_, _> = present.iter().map(|stored| (id(stored), stored)).collect();
    let by_number: SortedMap<_, _> =
        present.iter().map(|stored| ((&stored.subject, stored.version), stored.id)).collect();
    let mut missing = Vec::new();
    for stored in versions {
        let Stored { subject, version, .. } = stored;
        match (by_number.get(&(subject, *version)), by_id.get(&id(stored))) {
            (Some(other), _) if *other != stored.id => {
                bail!(
                    "version {version} of {subject} has the id {other} here, not {}; nothing was imported",
                    stored.id
                );
            }
            (_, Some(owner)) if !is_same(registry, owner, stored) => bail!(
                "id {} of {subject} belongs to another schema here, version {} of {}; nothing was imported",
                stored.id,
                owner.version,
                owner.subject
            ),
            (Some(_), _) => {}
            (None, _) => missing.push(stored),
        }
    }
    Ok(missing)
}

/// Whether two versions have the same schema. Different texts are compared by meaning, because a registry reformats the
/// schemas that it imports.
fn is_same(registry: &mut Registry, present: &Stored, exported: &Stored) -> bool {
    let mut parse = |stored: &Stored| registry.parse(&stored.subject, &stored.content).ok();
    present.content.text == exported.content.text
        || parse(present)
            .zip(parse(exported))
            .is_some_and(|(present, exported)| present.is_equivalent(&exported))
}

/// Sorts versions topologically, so that each comes after the versions that it refers to.
fn in_order(mut rest: Vec<&Stored>) -> Vec<&Stored> {
    let mut sorted = Vec::new();
    while !rest.is_empty() {
        let pending: SortedSet<_> =
            rest.iter().map(|stored| (stored.subject.clone(), stored.version)).collect();
        let waits = |stored: &&Stored| {
            let context = name::split(&stored.subject).0;
            let mut references = stored.content.references.iter();
            references.any(|to| pending.contains(&(name::within(context, &to.subject), to.version.0.into())))
        };
        let (waiting, ready): (Vec<_>, Vec<_>) = rest.into_iter().partition(waits);
        if ready.is_empty() {
            // The remaining versions have circular references. The registry will report that.
            return [sorted, waiting].concat();
        }
        sorted.extend(ready);
        rest = waiting;
    }
    sorted
}

fn import(registry: &mut Registry, stored: &Stored) -> Result<()> {
    let subject = &stored.subject;
    let version = stored.version;
    let mode = format!("/mode/{}", escape(subject));
    let before = registry.find(&mode)?;
    registry.call("PUT", &format!("{mode}?force=true"), Some(&Json::object([("mode", "IMPORT".into())])))?;
    let answer =
        registry.call("POST", &format!("/subjects/{}/versions", escape(subject)), Some(&stored.json));
    match before {
        Some(before) => registry.call("PUT", &format!("{mode}?force=true"), Some(&before))?,
        None => registry.call("DELETE", &mode, None)?,
    };
    let answer = answer.with_context(|| format!("import version {version} of {subject}"))?;
    if answer.get("schema").is_some_and(|text| text.as_str() != Some(&stored.content.text)) {
        note!(
            "warning: version {version} of {} is stored with another text, and so another GUID",
            printable(subject)
        );
    }
    Ok(())
}

fn apply(registry: &mut Registry, kind: &str, subject: &str, value: &Json) -> Result<()> {
    let mut members = value.as_object().context("it is no JSON object")?.clone();
    if kind == "association" {
        members.insert("associations".to_owned(), Json::array([value.clone()]));
        return registry.call("POST", "/associations", Some(&Json::from(members))).map(drop);
    }
    let path = format!("/{kind}/{}", escape(subject));
    // Treat these values as unset: a registry reports them for the default context even if nobody has set them.
    let defaults = [r#"{"compatibilityLevel":"BACKWARD"}"#, r#"{"mode":"READWRITE"}"#];
    let is_set =
        |value: &Json| !["", ":.__GLOBAL:"].contains(&subject) || !defaults.contains(&&*value.to_string());
    let present = registry.find(&path)?.filter(is_set);
    if present.as_ref() == Some(value) || !is_set(value) {
        return Ok(());
    }
    if let Some(present) = present {
        note!("{}", printable(&format!("warning: the {kind} of '{subject}' stays {present}, not {value}")));
        return Ok(());
    }
    if let Some(level) = members.shift_remove("compatibilityLevel") {
        members.insert("compatibility".to_owned(), level);
    }
    registry.call("PUT", &format!("{path}?force=true"), Some(&Json::from(members))).map(drop)
}
