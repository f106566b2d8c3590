//! `/schemas`: the subjects that the visitor may describe, each with its latest version.

use std::sync::Arc;

use anyhow::Result;
use chronik_admin::text::time;
use chronik_registry::Version;
use chronik_schema::Json;
use chronik_types::Millis;
use maud::html;

use super::no_registry_page;
use crate::page;
use crate::parts::{command, count, counted};
use crate::registry::Registry;
use crate::table::{Table, search};
use crate::visit::{Answer, Visit, link};

struct Subject {
    latest: Arc<Version>,
    versions: usize,
}

fn subjects(registry: &Registry) -> Result<Vec<Subject>> {
    let schemas = registry.schemas()?;
    // The API applies the ACLs. The details come from the state, which saves a request for each subject.
    let allowed = registry.get("/subjects")?;
    let names = allowed.as_array().unwrap_or_default().iter().filter_map(Json::as_str);
    let mut subjects = Vec::new();
    schemas.pick(Box::new(|state| {
        subjects.extend(names.filter_map(|name| {
            Some(Subject {
                latest: Arc::clone(state.live(name).next_back()?),
                versions: state.live(name).count(),
            })
        }));
        None
    }))?;
    Ok(subjects)
}

/// Renders the list of subjects.
pub(crate) fn list(visit: &Visit) -> Result<Answer> {
    if !Registry::is_enabled(visit) {
        return Ok(no_registry_page(visit));
    }
    let subjects = Table::new(visit, "")
        .text("Subject", |subject: &Subject| subject.latest.subject.to_string())
        .text("Format", |subject| subject.latest.content.format.name().to_owned())
        .number("Versions", |subject| subject.versions as i64)
        .number("Latest version", |subject| i64::from(subject.latest.number.0))
        .number("Schema id", |subject| i64::from(subject.latest.id.0))
        .number("Registered", |subject| subject.latest.timestamp_ms)
        .sorted_by("subject")
        .page(subjects(&Registry::open(visit, &mut visit.client())?)?);
    let body = html! {
        div.title { h1 { "Schemas" } }
        (search(visit, "Subject or format", None))
        div #found {
            p.quiet { (counted(subjects.found, "subject")) }
            @if subjects.found == 0 {
                p { "Serializers register their schemas, and so does " code { "chronik schema register" } "." }
            } @else { (subjects.render(|Subject { latest, versions }| html! {
                th scope="row" { a href=(link("/schema", &[("subject", &latest.subject)])) { (&*latest.subject) } }
                td { (latest.content.format.name()) }
                td.number { (count(*versions as i64)) }
                td.number { (latest.number.0) }
                td.number { (latest.id.0) }
                td.number { time { (time::format(Millis(latest.timestamp_ms))) } }
            })) }
        }
        (command(visit, "schema list"))
    };
    Ok(Answer::Page(page::frame(visit, "Schemas", &body)))
}
