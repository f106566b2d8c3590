//! `chronik user delete`: deletes the passwords and group memberships of the named users.

use anyhow::{Result, bail};
use chronik_admin::{Error, users};
use chronik_types::ErrorCode;
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::output::each::{Done, each};
use crate::terminal::confirm::confirm_deletion;

#[derive(clap::Args)]
pub struct Arguments {
    /// Names of the users
    #[arg(required = true)]
    names: Vec<String>,
    /// Succeed if a user does not exist
    #[arg(long)]
    if_exists: bool,
    /// Delete even the user that this command logs in as
    #[arg(long)]
    force: bool,
    /// Do not ask at a terminal
    #[arg(long, short)]
    yes: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let own = connect.options().security.and_then(|security| security.user());
    if let Some(own) = own.filter(|own| !arguments.force && arguments.names.contains(own)) {
        bail!("you are logged in as {own}, and could not log in again; add --force if that is what you want");
    }
    confirm_deletion(arguments.yes, "user", &arguments.names, "Passwords and group memberships are lost.")?;
    let mut client = connect.client();
    each(&arguments.names, printer, |name| {
        let was_there = users::delete(&mut client, name)?;
        if !was_there && !arguments.if_exists {
            let message = Some("see `chronik user list`");
            return Err(Error::check(format!("user {name}"), ErrorCode::ResourceNotFound, message)
                .expect_err("the code is an error's"));
        }
        let text =
            if was_there { format!("deleted user {name}") } else { format!("there is no user {name}") };
        Ok(Done { document: json!({ "name": name, "deleted": was_there }), text })
    })
}
