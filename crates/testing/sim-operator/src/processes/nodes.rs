//! The nodes' processes, and the faults that signals and limits can cause.
//!
//! A supervisor thread ends each fault after its time, even while the operator waits for a command. It also reads the
//! logs, and restarts a node that has ended by itself.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use chronik_admin::platform::{elapsed, random};
use chronik_types::{NodeId, SortedMap};
use parking_lot::Mutex;
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process};

use super::plan::Plan;
use super::{child, print};

/// The faults. `blackout` kills all nodes. `no-descriptors` keeps a node from opening files or sockets. `store-away`
/// stops the store's process, or takes its folder away as if it were not mounted.
pub(super) const FAULTS: &[&str] = &["crash", "blackout", "freeze", "no-descriptors", "store-away"];
const FAULT_MS: std::ops::Range<u64> = 200..8000;
/// How long a node may take to stop, before it is killed.
const STOP_MAX: Duration = Duration::from_secs(30);
const RESTART_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(50);
/// What a node logs when it panics, whether or not the process then exits.
const PANIC: &str = "a bug in the node";
/// What a node says when it refuses to start without the store's folder.
const NOT_MOUNTED: &str = "create or mount the folder";

pub(super) enum Store {
    Folder(PathBuf),
    Server(Option<Pid>),
}

/// What ends a fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Repair {
    Store,
    Start(NodeId),
    Resume(NodeId),
    Descriptors(NodeId),
}

struct Node {
    file: PathBuf,
    log: File,
    reader: BufReader<File>,
    /// The part of a line that has been written so far.
    line: Vec<u8>,
    /// The last error that the node has logged since it started.
    error: String,
    child: Option<Child>,
    /// Whether the operator wants the node to run.
    is_wanted: bool,
}

struct NodesState {
    binary: PathBuf,
    store: Store,
    nodes: SortedMap<NodeId, Node>,
    /// When each repair is due.
    repairs: SortedMap<Repair, Duration>,
    ends: Vec<(NodeId, String)>,
}

pub(super) struct Nodes(Arc<Mutex<NodesState>>);

impl Nodes {
    pub(super) fn new(plan: &Plan, store: Store) -> Result<Nodes> {
        let mut nodes = SortedMap::new();
        for id in plan.ids() {
            let path = plan.root.join(format!("node-{id}.log"));
            let log = child::log(&path)?;
            let reader = BufReader::new(File::open(path)?);
            let file = plan.file(id);
            let error = String::new();
            nodes.insert(
                id,
                Node { file, log, reader, line: Vec::new(), error, child: None, is_wanted: false },
            );
        }
        let state = NodesState {
            binary: plan.binary.clone(),
            store,
            nodes,
            repairs: SortedMap::new(),
            ends: Vec::new(),
        };
        let state = Arc::new(Mutex::new(state));
        let supervised = Arc::downgrade(&state);
        std::thread::Builder::new().name("supervisor".to_owned()).spawn(move || {
            while let Some(state) = supervised.upgrade() {
                state.lock().supervise(elapsed());
                std::thread::sleep(TICK);
            }
        })?;
        Ok(Nodes(state))
    }

    pub(super) fn start(&self, id: NodeId) {
        let mut state = self.0.lock();
        state.node(id).is_wanted = true;
        state.repair(Repair::Start(id));
    }

    pub(super) fn stop(&self, id: NodeId, is_clean: bool) {
        self.0.lock().node(id).is_wanted = false;
        if is_clean {
            self.0.lock().signal(id, Signal::TERM);
            self.0.lock().signal(id, Signal::CONT);
            let deadline = elapsed() + STOP_MAX;
            while self.0.lock().node(id).child.is_some() {
                if elapsed() > deadline {
                    print(&format!("  node {id} does not stop, and is killed"));
                    break;
                }
                std::thread::sleep(TICK);
            }
        }
        self.0.lock().kill(id);
    }

    pub(super) fn inject(&self, fault: &str, id: NodeId) {
        let state = &mut *self.0.lock();
        let repairs = match fault {
            "crash" | "blackout" => {
                let hit: Vec<_> =
                    state.nodes.keys().copied().filter(|it| *it == id || fault == "blackout").collect();
                for id in &hit {
                    state.kill(*id);
                }
                hit.into_iter().map(Repair::Start).collect()
            }
            "freeze" => {
                state.signal(id, Signal::STOP);
                vec![Repair::Resume(id)]
            }
            "no-descriptors" => {
                state.limit_descriptors(id, Some(0));
                vec![Repair::Descriptors(id)]
            }
            "store-away" => {
                state.store.set_away(true);
                vec![Repair::Store]
            }
            other => panic!("real processes have no fault {other}; there are {}", FAULTS.join(", ")),
        };
        for repair in repairs {
            let millis = FAULT_MS.start + random() as u64 % (FAULT_MS.end - FAULT_MS.start);
            state.repairs.insert(repair, elapsed() + Duration::from_millis(millis));
        }
    }

    pub(super) fn heal(&self) {
        self.0.lock().supervise(Duration::MAX);
    }

    pub(super) fn take_ends(&self) -> Vec<(NodeId, String)> {
        std::mem::take(&mut self.0.lock().ends)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        let state = &mut *self.0.lock();
        state.repairs.clear();
        state.store.set_away(false);
        state.nodes.values_mut().filter_map(|node| node.child.take()).for_each(|mut it| child::kill(&mut it));
    }
}

impl NodesState {
    /// Notes the nodes that have panicked or ended, and makes the repairs that are due by `until`.
    fn supervise(&mut self, until: Duration) {
        for (id, node) in &mut self.nodes {
            let status = node.child.as_mut().and_then(|child| child.try_wait().expect("it is a child"));
            for line in node.new_lines() {
                if line.contains(PANIC) {
                    self.ends.push((*id, format!("it panics: {line}")));
                } else if line.contains(" ERROR ") || line.starts_with("error") {
                    print(&format!("  node {id} logs: {line:.400}"));
                    node.error = line;
                }
            }
            let Some(status) = status else { continue };
            node.child = None;
            // A node that has not installed its signal handlers yet is killed by SIGTERM, and then has no exit code.
            let has_stopped = !node.is_wanted && status.code().is_none_or(|code| code == 0);
            if !has_stopped && !node.error.contains(NOT_MOUNTED) {
                self.ends.push((*id, format!("{status}: {}", node.error)));
            }
            self.repairs.insert(Repair::Start(*id), elapsed() + RESTART_DELAY);
        }
        for (repair, _) in self.repairs.extract_if(.., |_, due| *due <= until).collect::<Vec<_>>() {
            self.repair(repair);
        }
    }

    fn repair(&mut self, repair: Repair) {
        match repair {
            Repair::Store => self.store.set_away(false),
            Repair::Resume(id) => self.signal(id, Signal::CONT),
            Repair::Descriptors(id) => self.limit_descriptors(id, getrlimit(Resource::Nofile).maximum),
            Repair::Start(id) => {
                let mut command = child::command(&self.binary);
                let node = self.node(id);
                if node.is_wanted && node.child.is_none() {
                    let log = || node.log.try_clone().expect("a descriptor is free");
                    command.arg("start").arg(&node.file).stdout(log()).stderr(log());
                    node.child = Some(command.spawn().expect("setpriv, of util-linux, is installed"));
                    node.error.clear();
                }
            }
        }
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("the script names a node of its cluster")
    }

    fn kill(&mut self, id: NodeId) {
        self.supervise(Duration::ZERO);
        self.node(id).child.take().iter_mut().for_each(child::kill);
    }

    fn signal(&mut self, id: NodeId, signal: Signal) {
        if let Some(child) = &self.node(id).child {
            kill_process(Pid::from_child(child), signal).expect("a child exists until it is waited for");
        }
    }

    fn limit_descriptors(&mut self, id: NodeId, current: Option<u64>) {
        let Some(pid) = self.node(id).child.as_ref().map(Pid::from_child) else { return };
        // Do not take the descriptors from a process that is still loading its libraries, because it would fail to
        // start.
        if current != Some(0) || chronik_os::process_usage(Some(pid)).threads > Some(1) {
            // The call fails if the process is exiting, which does not matter.
            let _ = chronik_os::limit_descriptors(pid, current);
        }
    }
}

impl Node {
    /// Returns the complete lines that were appended to the node's log since the last call.
    fn new_lines(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        while self.reader.read_until(b'\n', &mut self.line).is_ok() && self.line.ends_with(b"\n") {
            lines.push(String::from_utf8_lossy(&std::mem::take(&mut self.line)).trim_end().to_owned());
        }
        lines
    }
}

impl Store {
    fn set_away(&self, is_away: bool) {
        match self {
            Store::Folder(folder) => {
                let away = folder.with_extension("away");
                let [from, to] = if is_away { [folder, &away] } else { [&away, folder] };
                if from.exists() {
                    fs::rename(from, to).expect("nobody else creates the store's folder");
                }
            }
            Store::Server(Some(pid)) => {
                let signal = if is_away { Signal::STOP } else { Signal::CONT };
                kill_process(*pid, signal).expect("the store's process runs");
            }
            Store::Server(None) => {}
        }
    }
}
