//! `chronik acl list`.

use anyhow::Result;
use chronik_admin::text::acl::{Resource, User};
use chronik_admin::view;
use chronik_metadata::acl::{Acl, AclFilter, PatternFilter, WILDCARD_PRINCIPAL};
use chronik_types::acl::PatternType;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Only ACLs that apply to this user, including wildcard ACLs
    user: Option<User>,
    /// Only ACLs that apply to this resource, such as topic:orders, including wildcard and prefixed ACLs
    #[arg(long, short)]
    resource: Option<Resource>,
}

impl Arguments {
    fn is_wanted(&self, acl: &Acl) -> bool {
        let of_user = |user: &User| *acl.principal == *user.0 || &*acl.principal == WILDCARD_PRINCIPAL;
        self.user.as_ref().is_none_or(of_user)
            && self.resource.as_ref().is_none_or(|wanted| applies_to(acl, wanted))
    }
}

fn applies_to(acl: &Acl, wanted: &Resource) -> bool {
    let pattern = match wanted.pattern {
        PatternType::Literal => PatternFilter::Match,
        prefixed @ PatternType::Prefixed => PatternFilter::Exactly(prefixed),
    };
    let filter = AclFilter {
        resource: Some(wanted.kind),
        pattern,
        name: Some(wanted.name.as_str().into()),
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };
    filter.matches(acl)
}

/// Runs `chronik acl list`.
///
/// # Errors
/// The cluster has no authorizer, or the client is not authorized to describe ACLs.
pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut acls = connect.client().acls()?;
    acls.retain(|acl| arguments.is_wanted(acl));
    printer.list(&view::access::acls(&mut acls), "no ACLs")
}
