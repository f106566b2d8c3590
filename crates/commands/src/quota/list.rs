//! `chronik quota list`.

use anyhow::Result;
use chronik_admin::view;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let quotas = arguments.connect.client().quotas()?;
    printer.list(&view::access::quotas(&quotas), "no quotas; set one with `chronik quota set`")
}
