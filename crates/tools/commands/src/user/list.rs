//! `chronik user list`.

use anyhow::Result;
use chronik_admin::{users, view};

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {}

pub fn run(_: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let users = users::all(&mut connect.client())?;
    printer.list(&view::access::users(&users), "no users; add one with `chronik user add NAME`")
}
