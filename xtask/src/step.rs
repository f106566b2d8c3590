//! One timed step of a longer task. If it fails, the error gives the command line that repeats it.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

/// The unit of the times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// A command to run in the root of the checkout.
#[derive(Clone)]
pub struct Step {
    pub name: &'static str,
    pub program: String,
    pub arguments: Vec<String>,
    pub environment: Vec<(String, String)>,
}

/// The time that a step took. `cpu` is zero on systems other than Linux.
#[derive(Clone, Copy)]
pub struct Cost {
    pub wall: Duration,
    pub cpu: Duration,
}

/// A step's CPU priority.
#[derive(Clone, Copy)]
pub enum Priority {
    Normal,
    /// The step gets only the CPU time that others leave unused.
    Lowest,
}

impl Step {
    /// Creates a step by splitting `line` at white space. Quoting is not supported.
    pub fn new(name: &'static str, line: &str) -> Self {
        let mut words = line.split_whitespace().map(String::from);
        let program = words.next().unwrap_or_default();
        Self { name, program, arguments: words.collect(), environment: Vec::new() }
    }

    /// Replaces the program with one whose path may contain spaces.
    pub fn program(mut self, program: &Path) -> Self {
        self.program = program.to_string_lossy().into_owned();
        self
    }

    /// Appends one argument, which may contain spaces.
    pub fn argument(mut self, argument: &str) -> Self {
        self.arguments.push(argument.into());
        self
    }

    pub fn env(mut self, key: &str, value: &str) -> Self {
        self.environment.push((key.into(), value.into()));
        self
    }

    /// Returns this step with the given priority. The step is terminated when the calling thread ends, even if this
    /// process is killed.
    pub fn at(&self, priority: Priority) -> Self {
        let outer = match priority {
            Priority::Normal => Step::new(self.name, "setpriv --pdeathsig TERM"),
            // With autogroups (sched(7)), Linux first divides CPU time among sessions, and each suite has its own. So
            // `nice` is not enough: the step also gets its own session, with the lowest priority.
            Priority::Lowest => Step::new(self.name, "setpriv --pdeathsig TERM setsid nice -n 19 sh -c")
                .argument(r#"{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec "$0" "$@""#),
        };
        let mut outer = outer.argument(&self.program);
        outer.arguments.extend_from_slice(&self.arguments);
        Step { environment: self.environment.clone(), ..outer }
    }

    /// Whether the step runs tests with real clients.
    pub fn is_suite(&self) -> bool {
        self.program == "clients/run"
    }

    /// Returns the shell command line that repeats this step.
    pub fn line(&self) -> String {
        let environment = self.environment.iter().map(|(key, value)| format!("{key}={value}"));
        let words = environment.chain([self.program.clone()]).chain(self.arguments.iter().cloned());
        words.collect::<Vec<_>>().join(" ")
    }

    /// Returns the command, without the variables that `cargo run` sets for xtask itself. Some build scripts watch
    /// those, so a nested cargo would compile their crates and all dependents again.
    pub fn command(&self, root: &Path) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).current_dir(root);
        for (key, _) in std::env::vars_os() {
            if key
                .to_str()
                .is_some_and(|key| key.starts_with("CARGO_PKG_") || key.starts_with("CARGO_MANIFEST_"))
            {
                command.env_remove(key);
            }
        }
        command.envs(self.environment.iter().cloned());
        command
    }

    /// Runs the step with inherited stdout and stderr.
    pub fn run(&self, root: &Path) -> Result<Cost> {
        eprintln!("\n== {}: {}", self.name, self.line());
        let (status, cost) =
            measure(&mut self.command(root)).with_context(|| format!("run {}", self.program))?;
        let took = seconds(cost.wall);
        ensure!(
            status.success(),
            "{} failed after {took} ({status}); repeat it with: {}",
            self.name,
            self.line()
        );
        eprintln!("== {}: ok in {took}", self.name);
        Ok(cost)
    }

    /// Runs the step at the lowest priority, beside others. Its output is shown only if it fails.
    pub fn run_aside(&self, root: &Path) -> Result<Cost> {
        let output = tempfile::NamedTempFile::new()?;
        let mut command = self.at(Priority::Lowest).command(root);
        command.stdout(output.as_file().try_clone()?).stderr(output.as_file().try_clone()?);
        let (status, cost) = measure(&mut command).context("run setpriv")?;
        if !status.success() {
            let output = String::from_utf8_lossy(&std::fs::read(output)?).into_owned();
            bail!("{output}\n{} failed ({status}); repeat it with: {}", self.name, self.line());
        }
        Ok(cost)
    }
}

/// Runs a command to its end.
fn measure(command: &mut Command) -> Result<(ExitStatus, Cost)> {
    let start = Instant::now();
    let mut child = command.spawn()?;
    // Until a process is reaped, Linux shows its times, and those of the descendants that it has waited for.
    waitid(WaitId::Pid(Pid::from_child(&child)), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?;
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap_or_default();
    let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(4);
    let ticks: u32 = times.filter_map(|ticks| ticks.parse::<u32>().ok()).sum();
    Ok((child.wait()?, Cost { wall: start.elapsed(), cpu: CLOCK_TICK * ticks }))
}

/// The options that choose among the steps of a task.
#[derive(clap::Args)]
pub struct Selection {
    /// Run only these steps (by name or as `suite:NAME`, may be repeated)
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// Leave these steps out (may be repeated)
    #[arg(long, value_name = "STEP")]
    skip: Vec<String>,
    /// Print the steps and their commands, and run none
    #[arg(long)]
    list: bool,
}

impl Selection {
    /// Returns the chosen steps, or `None` after listing them.
    pub fn choose(&self, mut steps: Vec<Step>) -> Result<Option<Vec<Step>>> {
        let is_named = |step: &Step, name: &String| match name.strip_prefix("suite:") {
            Some(suite) => step.is_suite() && step.arguments.iter().any(|argument| argument == suite),
            None => name == step.name,
        };
        for name in self.only.iter().chain(&self.skip) {
            ensure!(
                steps.iter().any(|step| is_named(step, name)),
                "there is no step {name}; --list shows the steps"
            );
        }
        steps.retain(|step| {
            let is_in = |names: &[String]| names.iter().any(|name| is_named(step, name));
            (self.only.is_empty() || is_in(&self.only)) && !is_in(&self.skip)
        });
        if !self.list {
            return Ok(Some(steps));
        }
        for step in &steps {
            eprintln!("{:<15} {}", step.name, step.line());
        }
        Ok(None)
    }
}

/// Runs the steps in order, and continues after a failure.
///
/// # Errors
/// At least one step has failed. The error lists all failed steps.
pub fn run_all(steps: &[Step], root: &Path) -> Result<()> {
    let failures: Vec<_> =
        steps.iter().filter_map(|step| Some(format!("{:#}", step.run(root).err()?))).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Formats a duration as `12.3 s`.
pub fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::Step;

    #[test]
    fn a_step_prints_the_line_that_repeats_it() {
        let step = Step::new("x", "cargo test -p  x").env("A", "1");
        assert_eq!(step.line(), "A=1 cargo test -p x");
    }
}
