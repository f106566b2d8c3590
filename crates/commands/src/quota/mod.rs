//! `chronik quota`: lists and changes the quotas of users, clients and addresses.

mod delete;
mod list;
mod set;

use crate::options::connect::Connect;

use anyhow::Result;
use chronik_admin::Entity;
use chronik_admin::text::quota::KEYS;

/// The name of the default entity on the command line.
const EVERYBODY: &str = "*";

crate::subcommands! {
    shared: Connect;
    /// List all quotas
    List(list::Arguments) => list::run,
    /// Set quotas for a user, a client id or an address
    Set(set::Arguments) => set::run,
    /// Delete quotas
    Delete(delete::Arguments) => delete::run,
}

/// The entity that a quota applies to.
#[derive(clap::Args)]
#[group(required = true, multiple = true)]
struct EntityArguments {
    /// A user; '*' is the default for all users without a quota of their own
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A client id, or '*' for the default. With --user: that user's clients with this id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// An IP address, or '*' for the default; for connection_creation_rate only
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "client_id"])]
    ip: Option<String>,
}

impl EntityArguments {
    fn entity(&self) -> Entity {
        let parts = [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)];
        let named = parts.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?)));
        named.map(|(kind, name)| (kind.to_owned(), (name != EVERYBODY).then(|| name.clone()))).collect()
    }
}

/// Checks that `text` is a known quota key.
fn key(text: &str) -> Result<String, String> {
    if KEYS.iter().any(|(known, _)| *known == text) {
        return Ok(text.to_owned());
    }
    let known: Vec<&str> = KEYS.iter().map(|(key, _)| *key).collect();
    Err(format!("{text:?} is not a quota; valid are {}", known.join(", ")))
}
