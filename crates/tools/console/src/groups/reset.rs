//! `/group/reset`: resets a group's offsets, in all or some partitions. The page shows each partition's old and new
//! offset before anything is committed.

use anyhow::{Context, Result, bail};
use chronik_admin::group::{self, Kind, To};
use chronik_admin::view::{self, Cell};
use maud::{Markup, html};

use crate::page;
use crate::parts::{command, confirm, count, counted, quoted};
use crate::table::Table;
use crate::visit::{Answer, Visit, link};

/// The reset strategies: the form value and the label.
const STRATEGIES: &[(&str, &str)] = &[
    ("earliest", "to earliest"),
    ("latest", "to latest"),
    ("datetime", "to a time (UTC):"),
    ("offset", "to an offset:"),
    ("shift", "shift by (negative: back):"),
];

/// Parses the reset target from the form. Also returns the equivalent command-line option.
fn to(visit: &Visit) -> Result<(To, String)> {
    let value = visit.field("value");
    let number = || value.parse::<i64>().with_context(|| format!("{value:?} is not a number"));
    let to = match visit.field("to") {
        "earliest" => (To { to_earliest: true, ..To::default() }, "--to-earliest".to_owned()),
        "latest" => (To { to_latest: true, ..To::default() }, "--to-latest".to_owned()),
        "datetime" => (
            To { to_datetime: Some(value.to_owned()), ..To::default() },
            format!("--to-datetime {}", quoted(value)),
        ),
        "offset" => (To { to_offset: Some(number()?), ..To::default() }, format!("--to-offset {value}")),
        "shift" => (To { shift_by: Some(number()?), ..To::default() }, format!("--shift-by {value}")),
        other => bail!("{other:?} is not a reset strategy"),
    };
    Ok(to)
}

/// Returns the form's topics, each followed by its partitions as in `orders:0,2`.
fn topics(visit: &Visit) -> Result<Vec<String>> {
    let words =
        |name| visit.field(name).split([',', ' ']).filter(|word| !word.is_empty()).collect::<Vec<_>>();
    let topics = words("topic");
    let partitions = words("partitions").join(",");
    if topics.is_empty() && !partitions.is_empty() {
        bail!("Name the topic whose partitions are to be reset.");
    }
    let separator = if partitions.is_empty() { "" } else { ":" };
    Ok(topics.iter().map(|topic| format!("{topic}{separator}{partitions}")).collect())
}

/// Renders the reset form and, once it has been submitted, a preview of the new offsets.
pub(crate) fn ask(visit: &Visit) -> Result<Answer> {
    let id = visit.raw_field("id");
    let way = visit.field("to");
    let planned = if way.is_empty() { None } else { Some(plan(visit, id)?) };
    let body = html! {
        div.title { h1 { "Reset offsets of " a href=(link("/group", &[("id", id)])) { (id) } } }
        form.filter action="/group/reset" {
            input type="hidden" name="id" value=(id);
            label { "Reset" select name="to" { @for (value, text) in STRATEGIES {
                option value=(value) selected[*value == way] { (text) }
            } } }
            label { "Time, offset or number" input name="value" value=(visit.field("value")) placeholder="2026-03-01T12:00"; }
            label { "Topics" input name="topic" value=(visit.field("topic")) placeholder="all with committed offsets"; }
            label { "Partitions" input name="partitions" value=(visit.field("partitions")) placeholder="all, or 0,2" size="12"; }
            button.main { "Preview" }
        }
        @if let Some(planned) = planned { (planned) } @else { p.quiet { "Nothing changes until you confirm." } }
    };
    Ok(Answer::Page(page::frame(visit, &format!("Reset offsets of {id}"), &body)))
}

fn plan(visit: &Visit, id: &str) -> Result<Markup> {
    let mut client = visit.client();
    let (to, words) = to(visit)?;
    let topics = topics(visit)?;
    let found = group::describe_if_exists(&mut client, id)?;
    let (kind, members) = found.map_or((Kind::Classic, 0), |group| (group.kind, group.members.len()));
    let moves = group::plan(&mut client, id, kind, &topics, &to)?;
    let again: i64 = moves.iter().filter_map(|one| Some((one.from? - one.to).max(0))).sum();
    let skipped: i64 = moves.iter().filter_map(|one| Some((one.to - one.from?).max(0))).sum();
    let fields =
        [&[("id", id)], &["to", "value", "topic", "partitions"].map(|name| (name, visit.field(name)))[..]]
            .concat();
    let table = Table::new(visit, "", view::groups::reset(&moves))
        .rename("From", "Current offset")
        .rename("To", "New offset")
        .plain("", Cell::Text, |one| html! {
            @if let Some(beyond) = &one.beyond { span.quiet { (count(beyond.wanted)) " is not in the log" } }
        })
        .page("");
    let only = topics.iter().fold(String::new(), |only, topic| only + " --topic " + &quoted(topic));
    Ok(html! {
        p { "About " strong { (count(again)) } " records will be read again, and " strong { (count(skipped)) } " skipped." }
        @if let Some(warning) = kind.reset_warning() { p { (warning) } }
        (table.render())
        @if members > 0 {
            p.bad role="alert" { "The group has " (counted(members, "member")) ". Stop them first: they would keep reading from their current positions." }
        } @else {
            section { (confirm(visit, "/group/reset", &fields, "Reset offsets", true)) }
        }
        (command(visit, &format!("group reset {}{only} {words} --execute", quoted(id))))
    })
}

/// Commits the new offsets.
pub(crate) fn reset(visit: &Visit) -> Result<Answer> {
    let id = visit.raw_field("id");
    let mut client = visit.client();
    let kind = group::describe_if_exists(&mut client, id)?.map_or(Kind::Classic, |group| group.kind);
    let moves = group::plan(&mut client, id, kind, &topics(visit)?, &to(visit)?.0)?;
    group::execute(&mut client, id, kind, &moves)?;
    Ok(Answer::Redirect(link("/group", &[("id", id)])))
}
