//! `chronik user`: SCRAM users, and the groups of all users.

mod add;
mod delete;
mod groups;
mod list;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// Add a user, or change a user's password
    Add(add::Arguments) => add::run,
    /// List the users with their SCRAM mechanisms and their groups
    List(list::Arguments) => list::run,
    /// Add a user to groups, so that the ACLs for Group:NAME apply to the user
    Join(groups::Arguments) => groups::join,
    /// Remove a user from groups
    Leave(groups::Arguments) => groups::leave,
    /// Delete users' passwords, groups and delegation tokens, and end their sessions
    Delete(delete::Arguments) => delete::run,
}
