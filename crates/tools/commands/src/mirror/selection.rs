//! The arguments that select a mirror and, optionally, a subset of its topics.

use anyhow::Result;
use chronik_admin::Client;
use chronik_admin::mirror::Mirror;

use crate::options::candidates::topics;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Selection {
    /// Name of the mirror
    pub name: String,
    /// A topic, or a pattern such as 'orders-*'; may be repeated [default: all of the mirror's topics]
    #[arg(long = "topic", value_name = "TOPIC", add = topics())]
    pub topics: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

impl Selection {
    /// Connects, and reads the mirror with the selected topics.
    pub fn open(&self) -> Result<(Client, Mirror)> {
        let mut client = self.connect.client();
        let mirror = Mirror::named(&mut client, &self.name, &self.topics)?;
        Ok((client, mirror))
    }
}
