//! `/users`: SCRAM users. Passwords are salted and hashed here, as in `chronik user add`, and never shown again.

use anyhow::{Result, bail};
use chronik_admin::scram::{ITERATIONS, Salted};
use chronik_admin::view::{self, Cell};
use chronik_admin::{credentials, users};
use chronik_security::sasl::scram::Hash;
use maud::html;

use super::parts;
use crate::page;
use crate::parts::{command, confirm, counted, quoted};
use crate::table::Table;
use crate::visit::{Answer, Visit, link};

/// Renders the users, and a form to add one.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let users = users::all(&mut visit.client())?;
    let with_password = users.iter().filter(|user| !user.credentials.is_empty()).count();
    let table = Table::new(visit, "", view::access::users(&users))
        .draw("User", |user| html! { a href=(link("/rules", &[("q", &user.name)])) { (user.name) } })
        .plain(
            "",
            Cell::Text,
            |user| html! { a href=(link("/users/delete", &[("name", &user.name)])) { "Delete…" } },
        )
        .page("user");
    let body = html! {
        div.title { h1 { "Users" } (parts(visit)) }
        p.quiet { (counted(with_password, "user")) " can log in with SCRAM. Users of PLAIN and certificates are set in the brokers' configuration." }
        (table.filter("User"))
        @if !users.is_empty() { (table.render()) }
        section.card {
            h2 { "Add a user, or change a password" }
            form.filter method="post" action="/users" {
                input type="hidden" name="token" value=(visit.token());
                label { "Name" input name="name" required autocomplete="off"; }
                label { "Password" input type="password" name="password" required autocomplete="new-password" minlength="8"; }
                button.main { "Save" }
            }
        }
        (command(visit, "user add NAME"))
    };
    Ok(Answer::Page(page::frame(visit, "Users", &body)))
}

/// Adds a user, or changes a password.
pub(crate) fn add(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let password = visit.raw_field("password");
    if name.is_empty() || password.is_empty() {
        bail!("Enter a name and a password.");
    }
    let mut client = visit.client();
    for hash in [Hash::Sha256, Hash::Sha512] {
        credentials::set(&mut client, name, hash, &Salted::new(hash, password, ITERATIONS))?;
    }
    Ok(Answer::Redirect("/users".to_owned()))
}

/// Asks for confirmation before a user is deleted.
pub(crate) fn ask_delete(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let body = html! {
        section.narrow.card {
            h1 { "Delete user " (name) "?" }
            p { "This user loses the SCRAM password, and the rights of all groups. Open sessions of " (name) " continue until they end. ACLs for this user stay." }
            (confirm(visit, "/users/delete", &[("name", name)], "Delete the user", true))
            p { a href="/users" { "Cancel" } }
            (command(visit, &format!("user delete {}", quoted(name))))
        }
    };
    Ok(Answer::Page(page::frame(visit, &format!("Delete {name}"), &body)))
}

/// Deletes the user's passwords and group memberships.
pub(crate) fn delete(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    if !users::delete(&mut visit.client(), name)? {
        bail!("There is no user {name}.");
    }
    Ok(Answer::Redirect("/users".to_owned()))
}
