//! `chronik user`: SCRAM users.

mod add;
mod delete;
mod list;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// Add a user, or change a user's password
    Add(add::Arguments) => add::run,
    /// List the users and their SCRAM mechanisms
    List(list::Arguments) => list::run,
    /// Delete users' credentials; sessions that are open continue until they end
    Delete(delete::Arguments) => delete::run,
}
