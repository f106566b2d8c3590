//! Further clusters, which mirror the one that has the applications.
//!
//! The applications' cluster is the *home*, and the others are *standbys*. After a cut-over or a failover, the checks
//! require the new home to have everything that the old one acknowledged: the ledger (what clients sent and were told)
//! and the excuses (the differences that are allowed) move with the applications.
//! The commands are those of docs/use/leave-hosted-kafka.md and docs/use/second-site.md.

mod copies;
mod moves;
mod verify;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_admin::text::joined;
use chronik_metadata::cluster::InternalTopic;
use chronik_types::{NodeId, TopicId};
use serde_json::Value;

use crate::layout::Layout;
use crate::operator::{BOUND, Operator};
use crate::site::User;
use crate::standby::{Mirror, Standby};

/// The ACLs of a blind mirror's user, which may not read the source's settings.
const RIGHTS: [&str; 5] =
    ["read topic:*", "read topic:_schemas", "write topic:*", "describe group:*", "write transactional-id:*"];

impl Operator {
    /// Builds a cluster. `roles` is as in a script's first line. The second cluster's nodes are numbered from 11.
    pub(crate) fn add_site(&mut self, name: &str, roles: &[&str]) -> Result<()> {
        let mut layout: Layout = format!("cluster {}", roles.join(" ")).parse()?;
        let first = 10 * (self.standbys.len() as i32 + 1);
        layout.nodes = layout.nodes.into_iter().map(|(id, roles)| (NodeId(first + id.0), roles)).collect();
        let site = self.site.neighbour(&layout)?;
        let mut operator = Operator::new(name, site, layout, &self.terminals[&User::Admin].apis);
        operator.begin()?;
        self.standbys.insert(name.to_owned(), Standby { operator, mirror: None });
        Ok(())
    }

    /// Calls `work` with the home and the named standby. `work` may swap their roles.
    pub(crate) fn with_standby<T>(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Operator, &mut Standby) -> Result<T>,
    ) -> Result<T> {
        let mut standby = self.standbys.remove(name).with_context(|| format!("{name} is no standby"))?;
        let outcome = work(self, &mut standby);
        self.standbys.insert(standby.operator.name.clone(), standby);
        outcome
    }

    /// Has a standby mirror all topics. With the option `failback`, it does so by a failback.
    pub(crate) fn start_mirror(&mut self, standby: &mut Standby, options: &[&str]) -> Result<()> {
        let copy = &mut standby.operator;
        let name = self.name.clone();
        let late = options.iter().find_map(|option| option.strip_prefix("latest="));
        let mut mirror = Mirror {
            is_blind: options.contains(&"blind"),
            late: late.map(String::from),
            ..Mirror::default()
        };
        for former in copy.insist("mirror list")?.as_array().into_iter().flatten() {
            let former = text(&former["name"]);
            copy.insist(&format!("mirror stop {former} --yes"))?;
            copy.insist(&format!("mirror delete {former}"))?;
        }
        let mut source =
            joined(self.site.servers(if mirror.is_blind { User::App } else { User::Admin }), ",");
        if mirror.is_blind {
            for right in RIGHTS {
                self.insist(&format!("acl add mirror {right}"))?;
            }
            source += " --source-config $FILES/mirror.properties --topic-config cleanup.policy=delete";
        }
        copy.insist(&format!("mirror create {name} --source {source}"))?;
        if let Some(topic) = late {
            copy.insist(&format!("mirror start {name} --topic {topic} --from latest"))?;
            // Wait out the clock skew. `--from latest` uses the command's clock, but a broker's clock may have stamped
            // the records.
            self.client.sleep(Duration::from_millis(self.site.clock_error_ms() as u64));
            let (id, logs) = self.read(topic)?;
            mirror.floors.extend(logs.iter().map(|log| ((id, log.partition), log.end)));
        }

        let start = format!("mirror start {name} --topic *");
        if options.contains(&"failback") {
            self.fail_back(copy, &mut mirror, &start)?;
        } else {
            copy.insist(&start)?;
        }
        standby.mirror = Some(mirror);
        Ok(())
    }

    /// Runs a command that a guide prescribes, and returns its JSON output. `line` omits the leading `chronik`.
    pub(crate) fn order(&mut self, line: &str) -> Result<Value> {
        self.site.note(&format!("> at {} chronik {line}", self.name));
        let outcome = self.command(User::Admin, line);
        let printed = outcome.json();
        outcome.result.with_context(|| format!("a guide fails: `{line}` at {}", self.name)).map(|()| printed)
    }

    /// Retries [`Operator::order`] until the command succeeds or times out.
    pub(crate) fn insist(&mut self, line: &str) -> Result<Value> {
        self.within(BOUND, |operator| operator.order(line))
    }

    pub(crate) fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topics.iter().find(|topic| topic.name == name).map(|topic| topic.id)
    }

    /// Returns the topics that belong to applications, and the registry's.
    fn own_topics(&mut self) -> Result<Vec<String>> {
        self.topics = self.within(BOUND, |operator| Ok(operator.client.all_topics()?))?;
        Ok(self.topics.iter().map(|topic| topic.name.clone()).filter(|name| is_mirrored(name)).collect())
    }

    /// Ends a standby's faults, and waits until all its partitions are served.
    fn repair(&mut self) -> Result<()> {
        self.site.heal();
        for node in self.stopped.clone() {
            self.act(&format!("node {node} start"))?;
        }
        self.within(BOUND, |operator| {
            let trouble = operator.partition_trouble();
            ensure!(trouble.is_none(), "not served: at {}, {trouble:?}", operator.name);
            Ok(())
        })
    }
}

/// Whether a topic is the applications' or the registry's, and not the brokers' own.
fn is_mirrored(topic: &str) -> bool {
    InternalTopic::find(topic, None).is_none()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
