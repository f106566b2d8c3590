//! `chronik topic list`: all topics with their metadata and size.

use anyhow::Result;
use chronik_admin::facts::brokers;
use chronik_admin::sizes::sizes;
use chronik_admin::view::{self, Cell};
use chronik_admin::{Client, Topic, mirror};

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Show Kafka's internal topics too, such as __consumer_offsets
    #[arg(long)]
    internal: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let mut topics = client.retry(Client::all_topics)?;
    topics.retain(|topic| arguments.internal || !topic.is_internal);
    let sizes = sizes(&mut client, &topics);
    let size = |topic: &Topic| sizes.get(&topic.name).map(|bytes| *bytes as i64);
    let if_empty = if topics.is_empty() && !client.retry(brokers)?.is_all_allowed {
        "no topics that you may describe; there may be others"
    } else {
        "no topics; create one with `chronik topic create NAME`"
    };
    let filled = mirror::filled(&mut client, &topics);
    let mut list = view::topics::list(&topics, &size);
    if !filled.is_empty() {
        list = list
            .field("mirror", "Mirror", Cell::Text, |topic| filled.get(&topic.name).map(|of| &*of.mirror))
            .field("mirrorState", "State", Cell::Text, |topic| {
                filled.get(&topic.name).map(|of| of.state.to_string())
            });
    }
    printer.list(&list, if_empty)
}
