//! `/quotas`: the quotas of users, clients and addresses.

use anyhow::{Result, anyhow, bail};
use chronik_admin::Quota;
use chronik_admin::text::quota::{self, KEYS};
use chronik_admin::view::{self, Cell};
use maud::html;

use super::parts;
use crate::page;
use crate::parts::{bytes, command, confirm, count};
use crate::table::Table;
use crate::visit::{Answer, Visit};

/// The quota entity types.
const KINDS: &[&str] = &["user", "client-id", "ip"];
/// The form value that represents the default entity.
const DEFAULT: &str = "<default>";

fn limit(quota: &Quota) -> String {
    let value = quota.value;
    match &*quota.key {
        "producer_byte_rate" | "consumer_byte_rate" => format!("{}/s", bytes(value as i64)),
        _ if value.fract() == 0.0 => count(value as i64),
        _ => value.to_string(),
    }
}

/// Renders the quotas, and a form to set one.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let quotas = visit.client().quotas()?;
    let table = Table::new(visit, "", view::access::quotas(&quotas))
        .without("")
        .draw("Limit", |quota| html! { (limit(quota)) })
        .plain("", Cell::Text, |quota| remove(visit, quota))
        .page("entity");
    let body = html! {
        div.title { h1 { "Quotas" } (parts(visit)) }
        @if quotas.is_empty() { p.quiet { "No quotas." } } @else {
            (table.filter("Entity or quota"))
            (table.render())
        }
        section.card {
            h2 { "Set a quota" }
            form.filter method="post" action="/quotas" {
                input type="hidden" name="token" value=(visit.token());
                label { "Entity type" select name="kind" { @for kind in KINDS { option { (kind) } } } }
                label { "Name" input name="name" placeholder="empty for the default" size="26"; }
                label { "Quota" select name="key" { @for (key, words) in KEYS { option value=(key) title=(words) { (key) } } } }
                label { "Limit" input name="value" placeholder="10MB, or a number" required; }
                button.main { "Set" }
            }
        }
        (command(visit, "quota set producer_byte_rate=10MB --user alice"))
    };
    Ok(Answer::Page(page::frame(visit, "Quotas", &body)))
}

fn remove(visit: &Visit, quota: &Quota) -> maud::Markup {
    let mut fields = vec![("key", &*quota.key), ("remove", "1")];
    for (kind, name) in &quota.entity {
        fields.push((kind, name.as_deref().unwrap_or(DEFAULT)));
    }
    confirm(visit, "/quotas", &fields, "Remove", false)
}

/// Sets or removes a quota.
pub(crate) fn set(visit: &Visit) -> Result<Answer> {
    let key = visit.field("key");
    if !visit.field("remove").is_empty() {
        let named =
            KINDS.iter().map(|kind| (*kind, visit.raw_field(kind))).filter(|(_, name)| !name.is_empty());
        let entity = named.map(|(kind, name)| (kind.to_owned(), (name != DEFAULT).then(|| name.to_owned())));
        visit.client().alter_quotas(&entity.collect(), &[(key, None)])?;
        return Ok(Answer::Redirect("/quotas".to_owned()));
    }
    let kind = visit.field("kind");
    if !KINDS.contains(&kind) {
        bail!("{kind:?} cannot have quotas");
    }
    let (_, value) = quota::limit(&format!("{key}={}", visit.field("value")))
        .map_err(|reason| anyhow!("The limit: {reason}"))?;
    let name = Some(visit.field("name")).filter(|name| !name.is_empty()).map(str::to_owned);
    visit.client().alter_quotas(&vec![(kind.to_owned(), name)], &[(key, Some(value))])?;
    Ok(Answer::Redirect("/quotas".to_owned()))
}
