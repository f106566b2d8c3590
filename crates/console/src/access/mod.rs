//! The console's Access section: users, ACLs and quotas.

mod quotas;
mod rules;
mod users;

pub(crate) use quotas::{set as set_quota, show as quotas};
pub(crate) use rules::{
    add as add_rule, ask_delete as ask_delete_rule, delete as delete_rule, show as rules,
};
pub(crate) use users::{
    add as add_user, ask_delete as ask_delete_user, delete as delete_user, show as users,
};

use maud::{Markup, html};

use super::visit::Visit;

/// Renders the navigation between the three pages.
fn parts(visit: &Visit) -> Markup {
    let path = visit.path();
    html! {
        nav.parts aria-label="Access" {
            @for (to, name) in [("/users", "Users"), ("/rules", "ACLs"), ("/quotas", "Quotas")] {
                a href=(to) aria-current=[(to == path).then_some("page")] { (name) }
            }
        }
    }
}
