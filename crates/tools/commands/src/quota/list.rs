//! `chronik quota list`.

use anyhow::Result;
use chronik_admin::view;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {}

pub fn run(_: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let quotas = connect.client().quotas()?;
    printer.list(&view::access::quotas(&quotas), "no quotas; set one with `chronik quota set`")
}
