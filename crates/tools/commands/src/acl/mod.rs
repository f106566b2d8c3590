//! `chronik acl`: lists and changes ACLs, and explains them.

mod change;
mod list;
mod why;

use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// List ACLs: all of them, or those for a user or a resource
    List(list::Arguments) => list::run,
    /// Add an ACL that allows or denies an operation: `chronik acl add alice read,write topic:orders`
    Add(change::Arguments) => change::add,
    /// Delete an ACL; takes the same arguments as `add`
    Delete(change::Arguments) => change::delete,
    /// Show whether a user is authorized for an operation, which ACL decides that, and how to allow it
    Why(why::Arguments) => why::run,
}
