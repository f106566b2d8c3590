//! `chronik transaction why`: shows the transactions that block `read_committed` consumers, and how to end each.

use anyhow::{Result, bail};
use chronik_admin::text::counted;
use chronik_admin::text::time;
use chronik_admin::transactions::{self, ONGOING, Open};
use chronik_admin::view::View;
use chronik_admin::{Error, facts};
use chronik_types::Millis;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The topic whose consumers wait [default: all topics]
    topic: Option<String>,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let topics = match &arguments.topic {
        Some(name) => match client.topic_in_part(name, &[]) {
            Err(Error::MissingTopic { .. }) => {
                bail!(
                    "there is no topic {name}; for a transactional id, use `chronik transaction describe {name}`"
                )
            }
            found => vec![found?.0],
        },
        None => client.retry(|client| client.metadata(None, false))?.topics,
    };
    let found = transactions::open(&mut client, &topics)?;
    let offline =
        topics.iter().flat_map(|topic| &topic.partitions).filter(|one| one.leader.is_none()).count();
    if offline > 0 {
        chronik_admin::note!(
            "the transactions of {} without a leader are unknown; see `chronik cluster status`",
            counted(offline, "partition")
        );
    }
    // A coordinator leaves out the ids that the user may not describe, without an error.
    let sees_all = client.retry(facts::brokers)?.is_all_allowed;
    let is_known = |open: &Open| sees_all || open.coordinated.is_some() || open.committed_by.is_some();
    let view = View::of(&found)
        .json("topic", |open| &open.at.topic)
        .json("partition", |open| open.at.partition)
        .json("startOffset", |open| open.at.producer.current_txn_start_offset.0)
        .json("producerId", |open| open.at.producer.producer_id.0)
        .json("hanging", |open| is_known(open).then_some(open.coordinated.is_none()))
        .json("transactionalId", |open| Some(&*open.coordinated.as_ref()?.transactional_id))
        .json("state", |open| Some(&*open.coordinated.as_ref()?.transaction_state))
        .json("openSince", |open| super::open_since(open.coordinated.as_ref()?));
    printer.document(&view)?;
    if found.is_empty() {
        let others = if offline > 0 { " in the other partitions" } else { "" };
        return printer.line(format!("no open transaction keeps consumers waiting{others}"));
    }
    found.iter().try_for_each(|open| printer.line(explain(open, is_known(open))))
}

fn explain(open: &Open, is_known: bool) -> String {
    let partition = open.partition_name();
    let offset = open.at.producer.current_txn_start_offset;
    let waits = format!("{partition}: consumers wait at offset {offset}");
    if !is_known {
        return format!(
            "{waits} for a transaction of producer {}\n  whether it hangs is unknown: it belongs to no transactional id \
             that you may describe, so ask an administrator",
            open.at.producer.producer_id.0
        );
    }
    let Some(state) = &open.coordinated else {
        let reason = match open.committed_by.as_deref().map(crate::output::print::printable) {
            Some(id) => format!("{id} may have committed it, but its coordinator will send no marker"),
            None => {
                "it belongs to no transactional id that you may describe, so it will not time out".to_owned()
            }
        };
        return format!(
            "{waits} for a hanging transaction of producer {}\n  {reason}\n  \
             to end it: chronik transaction abort --partition {partition} --start-offset {offset}",
            open.at.producer.producer_id.0
        );
    };
    let id = crate::output::print::printable(&state.transactional_id);
    if &*state.transaction_state != ONGOING {
        return format!(
            "{waits} for {id}\n  it is in state {}: its marker is being written\n  if that lasts: chronik cluster why {partition}",
            &*state.transaction_state
        );
    }
    let since = state.transaction_start_time_ms;
    format!(
        "{waits} for {id}\n  open since {}; times out at {}\n  to end it now: chronik transaction abort {id}",
        time::format(Millis(since)),
        time::format(Millis(since.saturating_add(state.transaction_timeout_ms.into())))
    )
}
