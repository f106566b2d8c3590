//! A cluster of real `chronik start` processes on the loopback interface.
//!
//! The super user connects to the PLAINTEXT inter-broker listener, and the other two users log in over SASL_SSL. All
//! three users log in to the schema registry. The faults must work without root, so none affects disks or the network.

mod child;
mod nodes;
mod plan;
mod platform;
mod program;

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use chronik_admin::platform::Platform;
use chronik_client::Address;
use chronik_config::NoOverrides;
use chronik_net::url::{self, Query};
use chronik_sim_operator::{Layout, PASSWORD, Program, Site, User};
use chronik_types::{NodeId, SortedMap, SortedSet};

use self::nodes::{FAULTS, Nodes, Store};
use self::plan::{AUTHORITY, Plan};
use self::platform::Login;
use self::program::Pipes;

/// What the cluster is made of.
#[derive(clap::Args, Clone)]
pub(crate) struct Options {
    /// The binary of the nodes
    #[arg(value_name = "CHRONIK")]
    binary: PathBuf,
    /// An empty object store, as in chronik.tier.url, with its keys in the environment [default: a folder]
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// The process of that store, which a fault then stops for a while
    #[arg(long, value_name = "PID", requires = "store")]
    store_process: Option<i32>,
    /// A client library, and the shell command of its program; may be repeated
    #[arg(long, value_name = "NAME=COMMAND")]
    library: Vec<String>,
}

pub(crate) struct Processes {
    plan: Plan,
    nodes: Nodes,
    /// The command of each library's program.
    libraries: SortedMap<String, String>,
    programs: Vec<Arc<Pipes>>,
}

/// Prints a line of the run's history, prefixed with the time of day in the format of the nodes' logs.
pub(crate) fn print(line: &str) {
    let millis = chronik_net::clock::now().0 % 86_400_000;
    let [hours, minutes, seconds] = [millis / 3_600_000, millis / 60_000 % 60, millis / 1000 % 60];
    // Ignore write errors, so that the run continues even if standard output is closed.
    let _ = writeln!(std::io::stdout(), "{hours:02}:{minutes:02}:{seconds:02}.{:03} {line}", millis % 1000);
}

impl Processes {
    /// Prepares the nodes' directories in `root`.
    pub(crate) fn new(options: Options, root: PathBuf, layout: &Layout) -> Result<Processes> {
        let libraries = options.library.iter().map(|library| {
            let (name, command) = library.split_once('=').context("--library needs NAME=COMMAND")?;
            Ok((name.to_owned(), command.to_owned()))
        });
        let libraries = libraries.collect::<Result<_>>()?;
        let (url, store) = match options.store {
            Some(url) => (url, Store::Server(options.store_process.and_then(rustix::process::Pid::from_raw))),
            None => {
                let folder = root.join("store");
                fs::create_dir(&folder)?;
                (format!("file://{}", folder.display()), Store::Folder(folder))
            }
        };
        let mut plan = Plan::new(options.binary, root, layout, url)?;
        plan.begin_cluster()?;
        Ok(Processes { nodes: Nodes::new(&plan, store)?, plan, libraries, programs: Vec::new() })
    }
}

impl Site for Processes {
    fn platform(&self, user: User) -> Arc<dyn Platform> {
        Arc::new(Login::new(user).expect("the certificates are in the repository"))
    }

    fn servers(&self, user: User) -> Vec<Address> {
        self.plan.servers(user)
    }

    fn variables(&self) -> SortedMap<String, String> {
        self.plan.variables()
    }

    fn start(&mut self, node: NodeId, extra: &SortedMap<String, String>) -> Result<(), String> {
        self.plan.write_file(node, extra).map_err(|error| format!("{error:#}"))?;
        self.nodes.start(node);
        Ok(())
    }

    fn stop(&mut self, node: NodeId, is_clean: bool) {
        self.nodes.stop(node, is_clean);
    }

    fn wipe(&mut self, node: NodeId, first: usize) -> Vec<String> {
        self.plan.wipe(node, first)
    }

    fn lose_cluster(&mut self) {
        for node in self.plan.ids() {
            self.nodes.stop(node, false);
            self.plan.wipe(node, 0);
        }
        self.plan.begin_cluster().expect("the first cluster was formatted in the same way");
    }

    fn faults(&self) -> &'static [&'static str] {
        FAULTS
    }

    fn inject(&mut self, fault: &str, node: NodeId) {
        self.nodes.inject(fault, node);
    }

    fn heal(&mut self) {
        self.nodes.heal();
    }

    fn take_ends(&mut self) -> Vec<(NodeId, String)> {
        self.nodes.take_ends()
    }

    fn metrics(&self) -> Vec<String> {
        let page = |node| url::read(&self.plan.metrics_url(node), &Query::get(&NoOverrides)).ok();
        self.plan
            .ids()
            .into_iter()
            .filter_map(page)
            .map(|page| String::from_utf8_lossy(&page).into_owned())
            .collect()
    }

    fn file_names(&self) -> SortedSet<String> {
        let mut dirs: Vec<PathBuf> =
            self.plan.ids().into_iter().flat_map(|node| self.plan.dirs(node)).collect();
        dirs.push(self.plan.root.join("store"));
        let mut names = SortedSet::new();
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
                names.insert(entry.file_name().to_string_lossy().into_owned());
                dirs.push(entry.path());
            }
        }
        names
    }

    fn note(&self, line: &str) {
        print(line);
    }

    fn libraries(&self) -> Vec<String> {
        self.libraries.keys().cloned().collect()
    }

    fn start_program(&mut self, library: &str, user: User) -> Result<Option<Arc<dyn Program>>> {
        let Some(command) = self.libraries.get(library) else { return Ok(None) };
        let servers = chronik_admin::text::joined(self.plan.servers(user), ",");
        let arguments = [&servers, user.name(), PASSWORD, AUTHORITY];
        let arguments = if user == User::Admin { &arguments[..1] } else { &arguments };
        let log = self.plan.root.join(format!("{library}-{}.log", self.programs.len()));
        let program = Arc::new(Pipes::start(command, arguments, &log)?);
        self.programs.push(Arc::clone(&program));
        Ok(Some(program))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        self.programs.iter().for_each(|program| program.kill());
    }
}
