//! The part of `/topic` about tiered storage: what is local, remote and waiting for its upload.

use chronik_admin::admin::tier::{ENABLE_KEY, READ_ONLY_KEY, Status, TieredPartition, is_read_only};
use chronik_admin::text::time;
use chronik_admin::{Client, Partition, Setting, Topic};
use chronik_types::Millis;
use maud::{Markup, html};

use crate::parts::{State, badge, bytes, count};

/// Renders the section, with a row for each of `shown`. It is empty unless the topic is tiered.
pub(super) fn section(
    client: &mut Client,
    topic: &Topic,
    settings: &[Setting],
    shown: &[&Partition],
) -> Markup {
    let value = |key| settings.iter().find(|one| one.name == key).and_then(|one| one.value.as_deref());
    if value(ENABLE_KEY) != Some("true") {
        return html! {};
    }
    let status = Status::ask(client, std::slice::from_ref(topic)).unwrap_or_default();
    let all = || status.partitions.values().flat_map(|partitions| partitions.values());
    let sum = |of: fn(&TieredPartition) -> i64| all().map(of).fold(0, i64::saturating_add);
    let states = status.brokers.iter().filter_map(|(id, answer)| Some((id, answer.as_ref().ok()?.as_ref()?)));
    html! { section { h2 { "Tiered storage" }
        @if is_read_only(value(READ_ONLY_KEY)) { p { (badge(State::Warning, "read-only")) " This topic follows a bucket, or is being restored." } }
        @for (id, state) in states.filter(|(_, state)| !state.failure.is_empty()) {
            p { (badge(State::Bad, "store failing")) " Broker " (id) ": " (&*state.failure) }
        }
        @if all().next().is_none() {
            p.quiet { "No leader reports its state. Only Chronik brokers do, to users who may describe the cluster." }
        } @else {
            dl.facts {
                div { dt { "Remote size" } dd { (bytes(sum(|one| one.remote_bytes))) } }
                div { dt { "Remote segments" } dd { (count(sum(|one| one.segments.into()))) } }
                div { dt title="Closed segments that are not uploaded yet" { "Upload lag" } dd { (bytes(sum(|one| one.lag_bytes))) } }
            }
            div.scroll { table {
                thead { tr {
                    @for heading in ["Partition", "Local start offset", "Remote end offset", "Remote size", "Segments", "Upload lag"] { th.number { (heading) } }
                } }
                tbody { @for one in shown.iter().filter_map(|partition| status.partition(&topic.name, partition.index)) { tr {
                    th.number scope="row" { (one.partition_index) }
                    td.number { (count(one.local_start.0)) }
                    td.number { (count(one.uploaded_end.0)) }
                    td.number { (bytes(one.remote_bytes)) }
                    td.number { (count(one.segments.into())) }
                    td.number { (bytes(one.lag_bytes)) @if one.lag_ms > 0 { ", " (time::age(Millis(0), Millis(one.lag_ms))) } }
                } } }
            } }
        }
    } }
}
