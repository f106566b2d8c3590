//! A run: builds the cluster, carries out a script, and reports the first violation.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use chronik_admin::{Client, Topic};
use chronik_runtime::tasks::Tasks;
use chronik_types::{NodeId, SortedMap, SortedSet};

use crate::coverage::Coverage;
use crate::draw::Draw;
use crate::excuses::Excuses;
use crate::layout::Layout;
use crate::ledger::{Ending, Shared};
use crate::load::wire::Wire;
use crate::settings::{Overrides, Settings};
use crate::site::{Site, User};
use crate::standby::Standby;
use crate::terminal::{self, Apis, Terminal};

/// The topic that [`User::Alice`] is denied.
pub(crate) const SECRET: &str = "secret";
/// The timeout for anything that the cluster must do once the faults have ended.
pub(crate) const BOUND: Duration = Duration::from_mins(1);
/// How long the mirror may take to copy settings and offsets. A change may just miss one of the mirror's rounds. The
/// rounds are 2 s apart, and each waits up to 2 s for markers, and then for the records to be copied.
pub(crate) const FOLLOWING_TIME: Duration = Duration::from_secs(8);

/// Where the steps of a run come from.
pub enum Script {
    /// The steps are drawn from a seed.
    Drawn { seed: u64, length: Length, focus: Focus },
    /// The steps are given, without empty lines and comments. A check follows the last step.
    Given(Vec<String>),
    /// The first lines are given, at least the one that describes the cluster. The rest are drawn.
    Continued { lines: Vec<String>, seed: u64, length: Length },
}

/// What a drawn script is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Focus {
    All,
    /// Delayed delivery: retry backoffs and key order in share groups, and schedules.
    Queues,
    /// The Iceberg table of one topic.
    Tables,
    /// Searches by key in one topic.
    Search,
}

/// When a drawn script ends.
#[derive(Clone, Copy)]
pub enum Length {
    Rounds(u32),
    /// The script ends with the round in which this time has passed.
    Time(Duration),
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// The lines that were carried out. As [`Script::Given`] they repeat the run.
    pub script: Vec<String>,
    /// The first violation: its kind, a colon, and the details.
    pub violation: Option<String>,
    pub coverage: Coverage,
}

/// The operator at one cluster.
pub(crate) struct Operator {
    /// The name of the cluster's site.
    pub(crate) name: String,
    /// The standby clusters, by name. Empty unless this cluster hosts the applications.
    pub(crate) standbys: SortedMap<String, Standby>,
    pub(crate) site: Box<dyn Site>,
    pub(crate) layout: Layout,
    pub(crate) terminals: SortedMap<User, Terminal>,
    pub(crate) commands: clap::Command,
    /// The super user's connections.
    pub(crate) client: Client,
    pub(crate) wire: Wire,
    /// Owns the tasks of the load's clients.
    pub(crate) tasks: Arc<Tasks>,
    pub(crate) table_reader: Arc<Tasks>,
    pub(crate) ledger: Shared,
    pub(crate) coverage: Coverage,
    pub(crate) settings: Settings,
    pub(crate) excuses: Excuses,
    pub(crate) round: Round,
    /// The cluster's topics, as of the last step.
    pub(crate) topics: Vec<Topic>,
    /// The nodes that the operator has stopped.
    pub(crate) stopped: SortedSet<NodeId>,
    /// For each node, the ids of its lost log directories that held the only replica of some partition.
    pub(crate) lost_dirs: SortedMap<NodeId, Vec<String>>,
    /// The topics whose syncs were ever relaxed.
    pub(crate) relaxed: SortedSet<String>,
    /// The file of each registered schema, by id.
    pub(crate) schemas: SortedMap<i64, String>,
    pub(crate) backup: Option<Backup>,
}

/// What the operator knew when a backup was taken.
pub(crate) struct Backup {
    pub(crate) taken_ms: i64,
    pub(crate) round: u32,
    pub(crate) topics: Vec<Topic>,
    pub(crate) settings: Overrides,
    /// The serial numbers of the records that had an offset.
    pub(crate) stored: SortedSet<usize>,
    pub(crate) endings: Vec<Ending>,
    pub(crate) schemas: SortedMap<i64, String>,
    pub(crate) schema_ids: SortedMap<String, i32>,
    pub(crate) lost_dirs: SortedMap<NodeId, Vec<String>>,
}

/// What the next check must know, besides the settings and the excuses.
#[derive(Default)]
pub(crate) struct Round {
    /// The steps that undo changes other than settings.
    pub(crate) undo: Vec<String>,
    /// The lines that were added to each node's file.
    pub(crate) files: SortedMap<NodeId, SortedMap<String, String>>,
    pub(crate) has_faults: bool,
    /// Whether a node was stopped, or had a fault after which it may be fenced.
    pub(crate) has_outage: bool,
    /// Whether a fault may have discarded writes that were not synced.
    pub(crate) loses_unsynced: bool,
    pub(crate) faulty_disks: SortedSet<NodeId>,
    /// For each node, the ids of its replaced log directories whose partitions all had a leader elsewhere at the time.
    pub(crate) replaced_dirs: SortedMap<NodeId, Vec<String>>,
    /// Whether ACLs or quotas may keep [`User::App`] from working.
    pub(crate) restricts_app: bool,
    /// Whether a broker or a disk was given up, so that a partition may need an unclean election.
    pub(crate) gives_up_replicas: bool,
    /// The topics whose tiering may have been switched off.
    pub(crate) untiered: SortedMap<String, Untiering>,
    /// For each schedule that was deleted or whose target was changed, the time when that was requested.
    pub(crate) unscheduled_ms: SortedMap<String, i64>,
}

/// Which records of a topic may have been only in the bucket when its tiering was switched off.
pub(crate) struct Untiering {
    /// Records that were sent after this time have stayed on the local disks.
    pub(crate) until_ms: i64,
    /// Whether the replicas' local start offsets could not be read.
    pub(crate) is_unread: bool,
}

/// A safety violation, which retrying the check cannot cure.
#[derive(Debug)]
pub(crate) struct Final(anyhow::Error);

impl fmt::Display for Final {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#}", self.0)
    }
}

/// Marks a violation of safety, after which [`Operator::within`] does not try again.
pub(crate) fn for_good(violation: anyhow::Error) -> anyhow::Error {
    anyhow::Error::msg(Final(violation))
}

/// Runs a script on the cluster that `build` creates from the script's first line. Any panic counts as a violation.
pub fn run(script: Script, build: impl FnOnce(&Layout) -> Result<Box<dyn Site>>) -> Report {
    let mut report = Report::default();
    let outcome = catch_unwind(AssertUnwindSafe(|| carry_out(script, build, &mut report)));
    let outcome = outcome.unwrap_or_else(|panic| Err(anyhow!("{}", text_of(&*panic))));
    Report { violation: outcome.err().map(|error| format!("{error:#}")), ..report }
}

fn text_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic")
}

fn carry_out(
    script: Script,
    build: impl FnOnce(&Layout) -> Result<Box<dyn Site>>,
    report: &mut Report,
) -> Result<()> {
    let (mut draw, given) = match script {
        Script::Drawn { seed, length, focus } => {
            let (draw, cluster) = Draw::new(seed, length, focus);
            (Some(draw), vec![cluster])
        }
        Script::Given(lines) => (None, lines),
        Script::Continued { lines, seed, length } => (Some(Draw::new(seed, length, Focus::All).0), lines),
    };
    let mut given = given.into_iter();
    let cluster = given.next().context("the script is empty")?;
    let layout: Layout = cluster.parse()?;
    report.script.push(cluster);
    let mut operator = Operator::new("east", build(&layout)?, layout, &Apis::default());
    operator.begin()?;
    while let Some(line) = given.next().or_else(|| draw.as_mut()?.next(&operator)) {
        report.script.push(line.clone());
        operator.step(&line)?;
    }
    operator.check(true)?;
    operator.coverage.apis.clone_from(&operator.terminals[&User::Admin].apis.lock());
    let ledger = operator.ledger.lock();
    operator.coverage.records = ledger.records.iter().filter(|record| record.offset.is_some()).count() as u64;
    operator.coverage.scheduled = ledger.scheduled.iter().filter(|it| !it.arrivals.is_empty()).count() as u64;
    operator.coverage.by_libraries = ledger.by_libraries.clone();
    operator.coverage.balanced = operator.site.balanced();
    report.coverage = operator.coverage.clone();
    Ok(())
}

impl Operator {
    pub(crate) fn new(name: &str, site: Box<dyn Site>, layout: Layout, apis: &Apis) -> Operator {
        let terminal = |user| Terminal {
            platform: site.platform(user),
            servers: site.servers(user),
            apis: apis.clone(),
        };
        let terminals =
            SortedMap::from([User::Admin, User::App, User::Alice].map(|user| (user, terminal(user))));
        let admin = &terminals[&User::Admin];
        Operator {
            name: name.to_owned(),
            standbys: SortedMap::new(),
            table_reader: Tasks::new(admin.platform.env()),
            client: admin.client(),
            wire: Wire::new(admin),
            tasks: Tasks::new(admin.platform.env()),
            stopped: layout.nodes.keys().copied().collect(),
            commands: terminal::commands(),
            ledger: Shared::default(),
            coverage: Coverage::default(),
            settings: Settings::default(),
            excuses: Excuses::default(),
            round: Round::default(),
            topics: Vec::new(),
            lost_dirs: SortedMap::new(),
            relaxed: SortedSet::new(),
            schemas: SortedMap::new(),
            backup: None,
            site,
            layout,
            terminals,
        }
    }

    /// Starts the nodes of a new cluster, and gives the users their rights.
    pub(crate) fn begin(&mut self) -> Result<()> {
        for node in self.layout.nodes.keys().copied().collect::<Vec<_>>() {
            self.start(node).map_err(|reason| anyhow!("the first file is refused: {reason}"))?;
        }
        let brokers = self.layout.brokers().len();
        self.within(BOUND, |operator| {
            let joined = operator.client.brokers()?.len();
            (joined == brokers)
                .then_some(())
                .with_context(|| format!("not served: {joined} brokers have joined"))
        })?;
        // Alice gets her allow ACLs and her one deny ACL through user groups.
        let rights = ["app", "Group:staff"].into_iter().flat_map(|user| {
            ["topic", "group", "transactional-id"].map(|kind| format!("acl add {user} all {kind}:*"))
        });
        let groups = [
            "user join app apps".to_owned(),
            "user join alice staff outsiders".to_owned(),
            format!("acl add Group:outsiders all topic:{SECRET} --deny"),
        ];
        for line in rights.chain(groups) {
            self.within(BOUND, |operator| operator.command(User::Admin, &line).result)?;
        }
        self.settings.checked = self.within(BOUND, Operator::overrides)?;
        Ok(())
    }

    /// Repeats `attempt` until it succeeds, or returns its last error after `bound`.
    pub(crate) fn within<T>(
        &mut self,
        bound: Duration,
        mut attempt: impl FnMut(&mut Operator) -> Result<T>,
    ) -> Result<T> {
        let began = self.now();
        loop {
            self.check_ends()?;
            self.note_excuses();
            let outcome = attempt(self);
            let waited = self.now().saturating_sub(began);
            match outcome {
                Err(error) if waited <= bound && !error.is::<Final>() => {
                    self.site.note(&format!("  not yet: {:.300}", format!("{error:#}")));
                }
                outcome => return outcome,
            }
            self.client.sleep(Duration::from_millis(300) + waited / 8);
        }
    }

    /// Adds the new excuses to the history.
    pub(crate) fn note_excuses(&mut self) {
        self.excuses.notes.drain(..).for_each(|line| self.site.note(&line));
    }

    pub(crate) fn now(&self) -> Duration {
        self.wire.env.elapsed()
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.tasks.cancel();
        self.table_reader.cancel();
    }
}
