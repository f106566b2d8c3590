//! `chronik transaction why`: shows the transactions that block `read_committed` consumers, and how to end each.

use anyhow::{Result, bail};
use chronik_admin::Error;
use chronik_admin::text::time;
use chronik_admin::transactions::{self, ONGOING, Open};
use chronik_admin::view::View;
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
        Some(name) => match client.topic(name, false) {
            Err(Error::MissingTopic { .. }) => {
                bail!(
                    "there is no topic {name}; for a transactional id, use `chronik transaction describe {name}`"
                )
            }
            found => vec![found?],
        },
        None => client.retry(|client| client.metadata(None, false))?.topics,
    };
    let found = transactions::open(&mut client, &topics)?;
    let view = View::of(&found)
        .json("topic", |open| &open.at.topic)
        .json("partition", |open| open.at.partition)
        .json("startOffset", |open| open.at.producer.current_txn_start_offset.0)
        .json("producerId", |open| open.at.producer.producer_id.0)
        .json("hanging", |open| open.coordinated.is_none())
        .json("transactionalId", |open| Some(&*open.coordinated.as_ref()?.transactional_id))
        .json("state", |open| Some(&*open.coordinated.as_ref()?.transaction_state))
        .json("openSince", |open| super::open_since(open.coordinated.as_ref()?));
    printer.document(&view)?;
    if found.is_empty() {
        return printer.line("no open transaction keeps consumers waiting");
    }
    found.iter().try_for_each(|open| printer.line(explain(open)))
}

fn explain(open: &Open) -> String {
    let partition = open.partition_name();
    let offset = open.at.producer.current_txn_start_offset;
    let waits = format!("{partition}: consumers wait at offset {offset}");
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
