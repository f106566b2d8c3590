//! `/topic/set`: explains and changes one setting of a topic.

use anyhow::{Context, Result};
use chronik_admin::{Owner, Source};
use chronik_config::{Scope, find as find_key};
use maud::html;

use crate::page;
use crate::parts::{command, confirm, quoted, topic_link};
use crate::visit::{Answer, Visit, link};

/// Renders the setting's documentation and a form for its value.
pub(crate) fn ask(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let key = visit.field("key");
    let settings = visit.client().settings(&Owner::Topic(name.to_owned()))?;
    let setting = settings.iter().find(|setting| setting.name == key);
    let setting = setting.with_context(|| format!("topics have no setting {key:?}"))?;
    let known = find_key(Scope::Topic, key);
    let value = setting.value.as_deref().unwrap_or_default();
    let topic = quoted(name);
    let body = html! {
        section.narrow.card {
            h1 { code { (key) } }
            p { "Topic " (topic_link(name)) ". " @if let Some(known) = known { (known.doc) } }
            p.quiet { "This takes effect at once: a shorter retention, for example, deletes older records." }
            form method="post" action="/topic/set" {
                input type="hidden" name="token" value=(visit.token());
                input type="hidden" name="name" value=(name);
                input type="hidden" name="key" value=(key);
                label { "Value" input name="value" value=(value) size="40" autofocus; }
                button.main { "Set" }
            }
            @if setting.source == Source::Topic {
                p { "Without this override, the topic uses the brokers' default." }
                (confirm(visit, "/topic/set", &[("name", name), ("key", key), ("unset", "1")], "Reset to default", false))
            }
            (command(visit, &format!("topic alter {topic} --set {key}={}", quoted(value))))
        }
    };
    Ok(Answer::Page(page::frame(visit, key, &body)))
}

/// Sets or removes the topic's override.
pub(crate) fn set(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let key = visit.field("key");
    let value = visit.field("unset").is_empty().then(|| visit.field("value").to_owned());
    visit.client().alter_settings(&[(Owner::Topic(name.to_owned()), vec![(key.to_owned(), value)])])?;
    Ok(Answer::Redirect(link("/topic", &[("name", name)])))
}
