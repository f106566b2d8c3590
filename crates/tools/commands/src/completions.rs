//! `chronik completions`: prints a shell completion script for commands, options, and the names of topics, groups and
//! profiles.
//!
//! The script calls back into `chronik`, which handles that before parsing its arguments ([`answer`]). Names come from
//! the cluster that a command without options would use. If that cluster does not respond quickly, there are no
//! candidates.

use anyhow::{Context, Result};
use clap_complete::env::Shells;
use clap_complete::{CompleteEnv, Shell};

use crate::Printer;

/// The environment variable that the script sets to request completions.
const VARIABLE: &str = "COMPLETE";

#[derive(clap::Args)]
pub struct Arguments {
    /// The shell; load the script with `source <(chronik completions bash)`
    #[arg(value_enum)]
    shell: Shell,
}

/// If a shell is requesting completions, prints them and exits the process.
pub fn answer(command: fn() -> clap::Command) {
    CompleteEnv::with_factory(command).var(VARIABLE).complete();
}

/// # Errors
/// The shell is unknown, or the output cannot be written.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let shells = Shells::builtins();
    let name = arguments.shell.to_string();
    let shell = shells.completer(&name).with_context(|| format!("{name} is not known"))?;
    let mut script = Vec::new();
    shell.write_registration(VARIABLE, "chronik", "chronik", "chronik", &mut script)?;
    printer.bytes(&script)
}

#[cfg(test)]
mod tests {
    use super::{Arguments, Shell, run};
    use crate::output::print::Output;
    use crate::output::written::Written;

    #[test]
    fn every_shell_gets_a_script_that_asks() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::PowerShell, Shell::Elvish] {
            let (mut printer, written) = Written::by_printer(Output::Text);
            run(&Arguments { shell }, &mut printer).unwrap();
            assert!(written.text().contains("COMPLETE") && written.text().contains("chronik"), "{shell}");
        }
    }
}
