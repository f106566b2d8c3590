//! `chronik chaos`: asks a running `chronik dev` for one fault.

use anyhow::{Context, Result, bail};
use chronik_commands::Printer;
use chronik_config::NoOverrides;
use chronik_net::url::{self, Body};
use serde_json::Value;

use super::fault::Fault;

/// The environment variable in which `chronik dev` passes the URL to its command.
pub const URL_VARIABLE: &str = "CHRONIK_CHAOS_URL";

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    fault: Fault,
    /// The address for faults that `chronik dev` prints, and passes to its command
    #[arg(long, env = URL_VARIABLE, hide_env_values = true, default_value = "http://localhost:9504")]
    url: String,
}

/// Runs `chronik chaos`. Returns when the fault is over or, for a fault with a trigger, once it is armed.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    const ADVICE: &str = "only `chronik dev` can inject faults: start it, and pass the fault address that it prints \
        with --url";
    let body = Body { content: serde_json::to_vec(&arguments.fault)?.into(), ..Body::empty(None) };
    let (_, answer) = url::exchange("POST", &arguments.url, body, &NoOverrides).context(ADVICE)?;
    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
    let Some(message) = answer["message"].as_str() else {
        bail!("{}", answer["error"].as_str().unwrap_or(ADVICE));
    };
    printer.document(&answer)?;
    printer.line(message)
}
