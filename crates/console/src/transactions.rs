//! `/transactions`: the transactional ids that the visitor may describe, with the longest open transaction first.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_admin::Client;
use chronik_admin::admin::transactions::{self, Listed, ONGOING, TransactionState};
use chronik_admin::text::{named, time};
use chronik_net::clock;
use chronik_types::{Millis, NodeId};
use maud::{Markup, html};

use super::page;
use super::parts::{State, badge, broker_link, command, counted, live, unknown};
use super::table::{Table, search};
use super::visit::{Answer, Visit};

/// The most unfinished transactions of one coordinator whose details are fetched.
const DESCRIBED_MAX: usize = 2000;

struct Row {
    listed: Listed,
    /// Only for an unfinished transaction.
    state: Option<TransactionState>,
}

impl Row {
    fn open_ms(&self, now: Millis) -> Option<i64> {
        let began = self.state.as_ref()?.transaction_start_time_ms;
        (began >= 0).then(|| (now.0 - began).max(0))
    }
}

fn is_unfinished(listed: &Listed) -> bool {
    listed.state == ONGOING || listed.state.starts_with("Prepare")
}

fn rows(client: &mut Client, all: Vec<Listed>) -> Vec<Row> {
    let mut by_coordinator: BTreeMap<NodeId, Vec<&str>> = BTreeMap::new();
    for listed in all.iter().filter(|listed| is_unfinished(listed)) {
        by_coordinator.entry(listed.coordinator).or_default().push(&listed.id);
    }
    let mut states = BTreeMap::new();
    for (node, ids) in by_coordinator {
        let described = transactions::describe_at(client, node, &ids[..ids.len().min(DESCRIBED_MAX)]);
        let known = described.unwrap_or_default().into_iter().filter(|state| state.error_code.is_none());
        states.extend(known.map(|state| (state.transactional_id.to_string(), state)));
    }
    all.into_iter().map(|listed| Row { state: states.remove(&listed.id), listed }).collect()
}

/// Renders the list of transactions.
pub(crate) fn list(visit: &Visit) -> Result<Answer> {
    let mut client = visit.client();
    let mut all = client.retry(transactions::list)?;
    all.retain(|listed| visit.field("open").is_empty() || listed.state == ONGOING);
    let now = clock::now();
    let table = Table::new(visit, "")
        .text("Transactional id", |row: &Row| row.listed.id.clone())
        .text("State", |row| row.listed.state.clone())
        .number("Open for", |row| row.open_ms(now))
        .number("Timeout", |row| row.state.as_ref().map(|state| i64::from(state.transaction_timeout_ms)))
        .text("Partitions", |row| {
            row.state.as_ref().map(transactions::partitions).unwrap_or_default().join(" ")
        })
        .number("Producer id", |row| row.listed.producer)
        .number("Coordinator", |row| i64::from(row.listed.coordinator.0))
        .sorted_by("-open-for")
        .page(rows(&mut client, all));
    let found = html! {
        p.quiet { (counted(table.found, "transactional id")) }
        @if table.found > 0 { (table.render(|row| cells(row, now))) }
    };
    let body = html! {
        div.title { h1 { "Transactions" } }
        (search(visit, "Id, state or partition", Some(("open", "Only open transactions"))))
        div #found { (live(visit, &found)) }
        p.quiet {
            "In each of its partitions, an open transaction holds back the consumers with " code { "isolation.level=read_committed" }
            ". " code { "chronik transaction why" } " also finds hanging transactions, which no coordinator lists, and "
            code { "chronik transaction abort" } " ends one."
        }
        (command(visit, "transaction list"))
    };
    Ok(Answer::Page(page::frame(visit, "Transactions", &body)))
}

fn cells(row: &Row, now: Millis) -> Markup {
    let Row { listed, state } = row;
    let duration = |ms: Option<i64>| ms.map_or_else(unknown, |ms| time::age(Millis(0), Millis(ms)));
    html! {
        th scope="row" { (listed.id) }
        td { (badge(if is_unfinished(listed) { State::Warning } else { State::Neutral }, &listed.state)) }
        td.number { (duration(row.open_ms(now))) }
        td.number { (duration(state.as_ref().map(|state| state.transaction_timeout_ms.into()))) }
        td { @if let Some(state) = state { (named(&transactions::partitions(state))) } }
        td.number { (listed.producer) }
        td.number { (broker_link(listed.coordinator)) }
    }
}
