//! `chronik user list`.

use anyhow::Result;
use chronik_admin::admin::credentials::{self, User, shown};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let users = credentials::find(&mut arguments.connect.client(), None)?.unwrap_or_default();
    if printer.is_json() {
        return printer.document(&users.iter().map(json).collect::<Vec<_>>());
    }
    if users.is_empty() {
        return printer.line("no users; add one with `chronik user add NAME`");
    }
    let row = |user: &User| {
        let each = user.credentials.iter().map(|(hash, count)| format!("{} ({count})", shown(*hash)));
        vec![user.name.clone(), each.collect::<Vec<_>>().join(", ")]
    };
    printer.table(&["USER", "MECHANISMS (ITERATIONS)"], users.iter().map(row).collect())
}

fn json(user: &User) -> serde_json::Value {
    let each = user.credentials.iter();
    let each = each.map(|(hash, count)| json!({ "mechanism": shown(*hash), "iterations": count }));
    json!({ "name": user.name, "credentials": each.collect::<Vec<_>>() })
}
