//! `/topics/new`: creates a topic. Validation is left to the broker.

use anyhow::Result;
use chronik_admin::NewTopic;
use maud::html;

use crate::page;
use crate::parts::command;
use crate::visit::{Answer, Visit, link};

/// Renders the form for a new topic.
pub(crate) fn ask(visit: &Visit) -> Result<Answer> {
    let body = html! {
        section.narrow.card {
            h1 { "New topic" }
            form method="post" action="/topics/new" {
                input type="hidden" name="token" value=(visit.token());
                label { "Name" input name="name" required autofocus maxlength="249" pattern="[a-zA-Z0-9._\\-]+" title="Letters, digits, . _ -"; }
                label { "Partitions" input name="partitions" type="number" min="1" placeholder="the brokers' default"; }
                label { "Replication factor" input name="replication-factor" type="number" min="1" placeholder="the brokers' default"; }
                label { "Settings, one per line; durations and sizes may have units"
                    textarea name="settings" rows="3" cols="40" placeholder="retention.ms=7d\nretention.bytes=10GiB" {}
                }
                button.main { "Create" }
            }
            (command(visit, "topic create NAME --partitions 6 --config retention.ms=7d"))
        }
    };
    Ok(Answer::Page(page::frame(visit, "New topic", &body)))
}

/// Creates the topic.
pub(crate) fn create(visit: &Visit) -> Result<Answer> {
    let lines = visit.field("settings").lines().filter(|line| !line.trim().is_empty());
    let settings = lines.map(|line| chronik_admin::text::setting(line.trim()));
    let settings =
        settings.collect::<Result<_, _>>().map_err(|reason| anyhow::anyhow!("A setting: {reason}"))?;
    let topic = NewTopic {
        name: visit.field("name").to_owned(),
        partitions: visit.number("partitions")?,
        replication_factor: visit.number("replication-factor")?,
        settings,
    };
    visit.client().create_topic(&topic, false)?;
    Ok(Answer::Redirect(link("/records", &[("topic", &topic.name)])))
}
