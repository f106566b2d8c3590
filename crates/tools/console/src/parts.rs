//! Formatting helpers and HTML fragments shared by the pages.

use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_admin::health::{Finding, Severity};
use chronik_admin::text::{plural, size};
use chronik_types::NodeId;
use maud::{Markup, html};

use super::visit::{Visit, link};

pub(crate) use chronik_admin::text::quoted;

/// The shortest time between two reloads of a page's self-refreshing part (see [`live`]).
const RELOAD_MIN: Duration = Duration::from_secs(5);
/// The reload interval is at least this many times the page's rendering time, so that an open page puts little load on
/// the node.
const RELOAD_FACTOR: u32 = 20;

/// Formats a byte count as the commands do, such as `1.5 GiB`.
pub(crate) fn bytes(count: i64) -> String {
    size(count.max(0) as u64)
}

/// Returns the placeholder for an unknown value.
pub(crate) fn unknown() -> String {
    "–".to_owned()
}

/// Formats a number as `1 234 567`, with non-breaking spaces.
pub(crate) fn count(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push('\u{202f}');
        }
        text.push(digit);
    }
    text
}

/// Formats a count with its noun: `3 topics`, `1 topic`.
pub(crate) fn counted(number: usize, what: &str) -> String {
    format!("{} {}", count(number as i64), plural(number, what))
}

/// The status that a badge's colour conveys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Neutral,
    Good,
    Warning,
    Bad,
}

/// Renders a coloured label. The text must make sense without the colour.
pub(crate) fn badge(tone: Tone, text: &str) -> Markup {
    let class = match tone {
        Tone::Neutral => "badge",
        Tone::Good => "badge good",
        Tone::Warning => "badge odd",
        Tone::Bad => "badge bad",
    };
    html! { span class=(class) { (text) } }
}

/// Renders the worst of the findings about one thing as a badge.
pub(crate) fn status(findings: &[Finding]) -> Markup {
    if findings.iter().any(Finding::is_wrong) {
        badge(Tone::Bad, "failing")
    } else if findings.is_empty() {
        badge(Tone::Good, "healthy")
    } else {
        badge(Tone::Warning, "warning")
    }
}

/// Renders findings with their remedies.
pub(crate) fn explained(findings: &[Finding]) -> Markup {
    html! { @for one in findings {
        p {
            @if one.severity != Severity::Fine { (status(std::slice::from_ref(one))) " " }
            (with_code(&one.to_string()))
            @if !one.remedy.is_empty() { br; span.quiet { "What to do: " (with_code(&one.remedy)) } }
        }
    } }
}

/// Renders a text, with the parts between backticks as `<code>`.
pub(crate) fn with_code(text: &str) -> Markup {
    html! { @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// Renders the command line that is equivalent to the page.
pub(crate) fn command(visit: &Visit, arguments: &str) -> Markup {
    html! {
        p.command {
            span.label { "On the command line" }
            code { (visit.command(arguments)) }
            button.quiet.copy type="button" hidden { "Copy" }
        }
    }
}

/// Renders a button that posts `fields` to `path`, with the CSRF token.
pub(crate) fn confirm(
    visit: &Visit,
    path: &str,
    fields: &[(&str, &str)],
    label: &str,
    is_danger: bool,
) -> Markup {
    html! {
        form method="post" action=(path) {
            input type="hidden" name="token" value=(visit.token());
            @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
            button class=(if is_danger { "danger" } else { "main" }) { (label) }
        }
    }
}

/// Renders a form that posts the `name` of a topic or mirror to `path`. The visitor must confirm by typing the name
/// into the field `sure`.
pub(crate) fn confirm_by_name(visit: &Visit, path: &str, name: &str, label: &str) -> Markup {
    html! {
        form method="post" action=(path) {
            input type="hidden" name="token" value=(visit.token());
            input type="hidden" name="name" value=(name);
            label { "Type its name to confirm" input name="sure" required autocomplete="off" autofocus; }
            button.danger { (label) }
        }
    }
}

/// Returns the name that the form of [`confirm_by_name`] has sent, if the visitor has typed it correctly.
pub(crate) fn confirmed_name(visit: &Visit) -> Result<&str> {
    let name = visit.field("name");
    ensure!(visit.field("sure") == name, "Nothing was deleted: the name that you typed is not {name}.");
    Ok(name)
}

/// Renders a remark in place of a value.
pub(crate) fn quiet(text: &str) -> Markup {
    html! { span.quiet { (text) } }
}

pub(crate) fn topic_link(name: &str) -> Markup {
    html! { a href=(link("/topic", &[("name", name)])) { (name) } }
}

pub(crate) fn group_link(id: &str) -> Markup {
    html! { a href=(link("/group", &[("id", id)])) { @if id.is_empty() { "(without a name)" } @else { (id) } } }
}

pub(crate) fn broker_link(id: NodeId) -> Markup {
    html! { a href=(link("/broker", &[("id", &id.to_string())])) { (id) } }
}

/// Wraps the part of a page that htmx reloads. A page has at most one.
pub(crate) fn live(visit: &Visit, content: &Markup) -> Markup {
    let seconds = (visit.began.elapsed() * RELOAD_FACTOR).max(RELOAD_MIN).as_secs();
    html! { div #live hx-get=(visit.here) hx-trigger={ "every " (seconds) "s" } hx-select="#live" hx-swap="outerHTML" { (content) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short_and_readable() {
        assert_eq!(count(-1_234_567), "-1\u{202f}234\u{202f}567");
        assert_eq!([count(999), counted(1, "topic"), counted(2, "topic")], ["999", "1 topic", "2 topics"]);
        assert_eq!([quoted("a-b"), quoted("it's"), quoted("")], ["a-b", r"'it'\''s'", "''"]);
    }
}
