//! Executes one line of a script, and records the excuses that it gives: the differences from the acknowledged data
//! that the checks must then accept.
//!
//! | line | meaning |
//! | --- | --- |
//! | `chronik ...` | a command |
//! | `elect`, `reassign` and so on | a request that no command sends (see `requests`) |
//! | `load KIND TOPIC [GROUP]` | starts a client (see `load`) |
//! | `load KIND SCHEDULE for TARGET` | starts a producer of records that are due later |
//! | `unique-keys` | from now on, producers overwrite few of their records |
//! | `expire TOPIC` | sets the topic's `retention.ms` to 1 for about a second |
//! | `pause GROUP` | the group's clients leave, until the next check |
//! | `node N stop`, `kill`, `start` | stops the node cleanly, kills it, or starts it |
//! | `node N restart [KEY=VALUE]` | restarts the node; the setting stays in its config file until the next check |
//! | `node N replace`, `replace-disk` | wipes all of the node's log directories, or all but the first |
//! | `fault NAME N` | injects a fault at node N |
//! | `wait MILLISECONDS` | sleeps |
//! | `verify-table TOPIC` | `chronik table verify` must find no difference |
//! | `check` | ends a round |
//! | `disaster` | the cluster is lost, and restored from its bucket |
//! | `undelete TOPIC` | deletes and undeletes the topic, between two checks |
//! | `wrong-clock N DAYS` | shifts node N's clock by DAYS for a few seconds, between two checks |
//! | `backup` | takes a snapshot of all disks, at one instant |
//! | `restore` | resets all disks to the backup, then recovers and confirms the quorum, between two checks |
//! | `recover [without N]` | like `restore`, but uses only the backup's metadata; node N loses its disks |
//! | `site NAME ROLES...` | builds another cluster, a standby; the first cluster is `east` |
//! | `at NAME STEP` | a step at a standby |
//! | `mirror NAME [latest=TOPIC] [blind] [failback]` | the standby mirrors everything; `blind` hides the settings |
//! | `cut-over NAME`, `fail-over NAME MILLISECONDS` | moves the applications to the standby, between two checks |
//!
//! Prefix a command, a request or a client with `as alice` or `as app` to run it as that user.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::{Changes, Error};
use chronik_config::{Scope, TableMode, find};
use chronik_metadata::cluster::InternalTopic;
use chronik_types::NodeId;

use crate::excuses::{ALL, Excuse, METADATA_LAG_MS, SCHEMAS};
use crate::ledger::{Job, Ledger, Place, Scheduled};
use crate::load::read::{EARLIEST_LOCAL, Replica};
use crate::operator::{BOUND, Operator, SECRET, Untiering};
use crate::settings::{Level, TARGET, TIERING, changes_in};
use crate::site::User;
use crate::terminal::Outcome;
use crate::{load, requests};

/// The operator interrupts an ordinary command after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// The commands that may run for much longer than an ordinary one.
const LONG: [&str; 8] = [
    "topic undelete",
    "table verify",
    "tier restore",
    "tier rebuild",
    "mirror start",
    "mirror recover",
    "mirror verify",
    "mirror cutover",
];
/// How long the operator waits for other replicas to take over from a node before its disk is replaced.
const TAKEOVER: Duration = Duration::from_secs(8);
/// Long enough for retention to run once.
const RETENTION_TIME: Duration = Duration::from_millis(1200);
/// The faults that only cause delays. They lose neither a node's memory nor its unsynced writes.
const DELAYS: [&str; 6] = ["freeze", "partition", "bad-network", "resets", "clock", "slow-disk"];

impl Operator {
    /// Carries out a line of the script.
    pub(crate) fn step(&mut self, line: &str) -> Result<()> {
        self.coverage.steps += 1;
        self.coverage.refused += u64::from(!self.act(line)?);
        if let Ok(topics) = self.client.all_topics() {
            self.topics = topics;
            self.note_holders(
                !self.round.has_faults && !self.round.has_outage && !self.round.gives_up_replicas,
            );
        }
        self.read_tables();
        self.note_excuses();
        self.check_ends()
    }

    /// Carries out a line. Returns whether the cluster has accepted it.
    pub(crate) fn act(&mut self, line: &str) -> Result<bool> {
        self.site.note(&format!("> {line}"));
        self.excuses.now = self.now();
        let line = self.expand(line);
        let words: Vec<&str> = line.split_whitespace().collect();
        let (user, words) = match &words[..] {
            ["as", "alice", words @ ..] => (User::Alice, words),
            ["as", "app", words @ ..] => (User::App, words),
            words => (User::Admin, words),
        };
        match *words {
            ["load", kind, topic, ref rest @ ..] => {
                let (group, target) = match rest {
                    ["for", target] => (String::new(), Some((*target).to_owned())),
                    group => (group.concat(), None),
                };
                let job = Job { kind: kind.into(), topic: topic.into(), group, target, user };
                if job.is_queue() && self.ledger.lock().clients.iter().all(|it| it.job.group != job.group) {
                    self.settings.settle(Level::Group(job.group.clone()));
                }
                load::start(&mut *self.site, &self.tasks, &self.terminals[&user], &self.ledger, job)?;
            }
            ["unique-keys"] => self.ledger.lock().has_unique_keys = true,
            ["expire", topic] => self.expire(topic)?,
            ["pause", group] => {
                let clients = &mut self.ledger.lock().clients;
                clients.iter_mut().filter(|it| it.job.group == group).for_each(|it| it.is_paused = true);
            }
            ["node", id, verb, ref lines @ ..] => return self.at_node(self.parse_node(id)?, verb, lines),
            ["fault", name, id] => {
                let node = self.parse_node(id)?;
                self.round.has_faults = true;
                let is_outside = name.starts_with("store-") || name == "cut-off";
                self.round.has_outage |= !is_outside;
                self.round.loses_unsynced |= !is_outside && !DELAYS.contains(&name);
                if name.starts_with("disk-") {
                    self.round.faulty_disks.insert(node);
                    self.forget_holder(node);
                }
                match name {
                    "clock" => self.excuses.give(Excuse::Jump, ALL, &line),
                    "disk-full" => self.excuses.give(Excuse::Outrun, ALL, &line),
                    _ => {}
                }
                self.site.inject(name, node);
            }
            ["wait", millis] => self.client.sleep(Duration::from_millis(millis.parse()?)),
            ["verify-table", topic] => self.check_verdict(topic)?,
            ["starts-at", topic, offset] => self.check_start(topic, offset.parse()?)?,
            ["check"] => self.check(false)?,
            ["disaster"] => self.disaster()?,
            ["undelete", topic] => self.undelete(topic)?,
            ["wrong-clock", id, days] => self.wrong_clock(self.parse_node(id)?, days.parse()?)?,
            ["backup"] => self.back_up()?,
            ["restore"] => self.recover(true, None)?,
            ["recover"] => self.recover(false, None)?,
            ["recover", "without", id] => self.recover(false, Some(self.parse_node(id)?))?,
            ["recover-at-once", "without", id] => self.recover_at_once(false, Some(self.parse_node(id)?))?,
            ["site", name, ref roles @ ..] => self.add_site(name, roles)?,
            ["at", name, ref step @ ..] => {
                return self.with_standby(name, |_, standby| standby.operator.act(&step.join(" ")));
            }
            ["mirror", name, ref options @ ..] => {
                self.with_standby(name, |home, standby| home.start_mirror(standby, options))?;
            }
            ["cut-over", name] => self.move_to(name, None)?,
            ["fail-over", name, millis] => {
                self.move_to(name, Some(Duration::from_millis(millis.parse()?)))?;
            }
            _ => return self.request(user, words),
        }
        Ok(true)
    }

    /// Parses the id of a node of this cluster. A script can name a node of another site if shrinking has removed a
    /// cut-over or a failover.
    fn parse_node(&self, id: &str) -> Result<NodeId> {
        let node = NodeId(id.parse()?);
        ensure!(self.layout.nodes.contains_key(&node), "there is no node {node}");
        Ok(node)
    }

    fn expand(&self, line: &str) -> String {
        let line = line.replace("$FILES", concat!(env!("CARGO_MANIFEST_DIR"), "/files"));
        if !line.contains('$') {
            return line;
        }
        self.site.variables().iter().fold(line, |line, (name, value)| line.replace(name, value))
    }

    /// Runs a command without recording its effects in the model. `line` omits the leading `chronik`.
    pub(crate) fn command(&mut self, user: User, line: &str) -> Outcome {
        let line = self.expand(line);
        let time_limit =
            if LONG.iter().any(|command| line.starts_with(command)) { BOUND } else { COMMAND_TIMEOUT };
        self.terminals[&user].run(
            &mut self.commands,
            &line.split_whitespace().collect::<Vec<_>>(),
            time_limit,
        )
    }

    /// Runs a command or sends a request.
    fn request(&mut self, user: User, words: &[&str]) -> Result<bool> {
        let changes = changes_in(words);
        let began_ms = self.wire.env.now().0;
        let untiered = match *words {
            ["chronik", "topic", "alter", topic, ..]
                if changes.iter().any(|(key, to)| key == TIERING && to.as_deref() != Some("true")) =>
            {
                Some(topic)
            }
            ["replace-settings", topic, ..] => Some(topic),
            _ => None,
        };
        let untiered =
            untiered.filter(|topic| self.may_be_tiered(topic)).map(|topic| (topic, self.local_starts(topic)));
        let (words, outcome) = match words {
            ["chronik", words @ ..] => (words, self.command(user, &words.join(" "))),
            _ => {
                let result = requests::send(&mut self.terminals[&user].client(), words)?;
                (words, Outcome { output: String::new(), result: result.map_err(Into::into) })
            }
        };
        if let Err(error) = &outcome.result {
            self.site.note(&format!("  error: {:.300}", format!("{error:#}")));
        }
        if user == User::Alice {
            ensure!(
                !outcome.output.contains(&format!("of {SECRET}.")),
                "rights: alice reads records of {SECRET}"
            );
            // With this setting, Alice may use the cluster resource, which may have no ACL. The secret topic always has
            // an ACL.
            let mut allows =
                self.round.files.values().filter_map(|it| it.get("allow.everyone.if.no.acl.found"));
            let is_open = allows.any(|value| value == "true") && !words.iter().any(|it| it.contains(SECRET));
            if is_forbidden(words) && !is_open {
                ensure!(outcome.result.is_err(), "rights: alice may `{}`", words.join(" "));
                return Ok(false);
            }
        }
        let cause = outcome.result.as_ref().err().and_then(|error| error.downcast_ref::<Error>());
        let is_refused = matches!(cause, Some(Error::Refused { code, .. }) if !code.is_retriable());
        if !is_refused && let Some((topic, starts)) = untiered {
            let until_ms =
                if outcome.result.is_ok() { self.wire.env.now().0 + METADATA_LAG_MS } else { i64::MAX };
            self.excuse_remote_records(topic, starts, until_ms);
        }
        if let ["topic", verb @ ("alter" | "delete"), topic, ..] = *words
            && !is_refused
            && (verb == "delete" || changes.iter().any(|(key, _)| key == TARGET))
        {
            self.round.unscheduled_ms.entry(topic.to_owned()).or_insert(began_ms);
        }
        self.note_settings(words, changes, outcome.result.is_ok(), is_refused)?;
        self.note_words(words, &outcome)?;
        Ok(outcome.result.is_ok())
    }

    fn note_settings(
        &mut self,
        words: &[&str],
        changes: Changes,
        is_accepted: bool,
        is_refused: bool,
    ) -> Result<()> {
        let level = match *words {
            ["topic", "create" | "alter", topic, ..] | ["replace-settings", topic, ..] => {
                Level::Topic(topic.into())
            }
            ["group", "alter", group, ..] => Level::Group(group.into()),
            ["config", "set", "--broker", id, ..] => Level::Broker(NodeId(id.parse()?)),
            ["config", "set", ..] => Level::Cluster,
            ["subscription", ..] => Level::Subscription,
            _ => return Ok(()),
        };
        let is_new = words.get(1) == Some(&"create");
        if is_accepted
            && is_new
            && !self.settings.checked.contains_key(&level)
            && !self.settings.cleared.contains(&level)
        {
            let values = changes.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
            self.settings.checked.insert(level.clone(), values.collect());
        }
        if is_accepted && !is_new {
            let scope = match level {
                Level::Topic(_) => Scope::Topic,
                Level::Group(_) => Scope::Group,
                Level::Subscription => Scope::ClientMetrics,
                _ => Scope::Broker,
            };
            let keys =
                changes.iter().filter(|(_, value)| value.is_some()).filter_map(|(key, _)| find(scope, key));
            self.coverage.keys.extend(keys.map(|key| (level.word(), key.name)));
        }
        // Record the settings of a refused creation too: a retried creation is refused if the first attempt succeeded.
        if !is_refused || is_new {
            self.settings.cleared.extend((words[0] == "replace-settings").then(|| level.clone()));
            self.settings.ask(level, changes);
        }
        Ok(())
    }

    /// Records the excuses that a command or request gives, and the step that undoes it.
    fn note_words(&mut self, words: &[&str], outcome: &Outcome) -> Result<()> {
        let word = &words.join(" ");
        match *words {
            ["topic", "delete", topic, ..] => {
                self.excuses.give(Excuse::Delete, topic, word);
                self.settings.cleared.insert(Level::Topic(topic.into()));
            }
            ["apply", _, "--prefix", topic, "--prune", ..] => {
                self.excuses.give(Excuse::Delete, topic, word);
                self.settings.cleared.insert(Level::Topic(topic.into()));
            }
            // A share group setting creates a share group. That blocks a consumer group which has not used the name
            // yet.
            ["group", "alter", group, ..] if outcome.json()["created"] == true => {
                let clients = &self.ledger.lock().clients;
                if clients.iter().any(|it| it.job.group == group && !it.job.is_queue()) {
                    self.excuses.give(Excuse::Move, group, word);
                }
            }
            ["topic", "alter", topic, "--partitions", ..] => self.excuses.give(Excuse::Grow, topic, word),
            ["topic", "trim", topic, "--before", offset, "--partition", partition, ..] => {
                self.excuses.trim(topic, partition.parse()?, offset.parse()?);
            }
            ["schedule", verb @ ("cancel" | "deliver"), schedule, "--id", id, ..] => {
                self.excuses.give(if verb == "cancel" { Excuse::Cancel } else { Excuse::Hurry }, id, word);
                self.note_withdrawn(schedule, outcome);
            }
            ["table", "erase", topic, "--key", key, ..] => {
                self.excuses.give(Excuse::Erase, &format!("{} {key}", topic.replace('.', "_")), word);
            }
            // The new table begins at the start of the log.
            ["table", "recreate", topic, ..] => self.excuses.give(Excuse::Outrun, topic, word),
            ["table", "drop", topic, ..] => {
                self.excuses.give(Excuse::Drop, &topic.replace('.', "_"), word);
                self.settings.ask(Level::Topic(topic.into()), vec![(TableMode::KEY.to_owned(), None)]);
            }
            ["schedule", "cancel", schedule, "--rejected", ..] => {
                self.excuses.give(Excuse::Discard, schedule, word);
            }
            ["group", "deliver", group, ..] => self.excuses.give(Excuse::Hurry, group, word),
            ["group", "reset" | "delete" | "delete-offsets" | "cancel", group, ..]
            | ["group", "copy-offsets", _, group, ..]
            | ["delete-share-offsets", group, ..] => {
                self.excuses.give(Excuse::Move, group, word);
            }
            ["tier", "restore", "--url", _] => self.excuses.extend_to_deleted(Excuse::Restore, word),
            ["group", "redrive", group, ..] => self.excuse_redriven(group, word),
            ["elect", "unclean", topic] if !requests::was_not_needed(&outcome.result) => {
                // A second unclean election may bring back records at offsets that a queue has passed in the meantime.
                if self.excuses.covers(Excuse::Lose, topic, 0) {
                    self.excuses.give(Excuse::Revive, topic, word);
                }
                self.excuses.lose_unreplicated(topic, word);
            }
            ["move-replica", topic, ..] if outcome.result.is_ok() => {
                self.ledger.lock().meet(topic, crate::ledger::Feature::Disks);
            }
            ["cluster", "unregister" | "resize", ..] => self.round.gives_up_replicas = true,
            ["cluster", "features", "--downgrade", ..] => {
                self.excuses.give(Excuse::Discard, ALL, word);
                self.round.undo.push("chronik cluster features --upgrade --execute".to_owned());
            }
            ["transaction", "abort", "--partition", partition, ..] => {
                let (topic, _) = partition.rsplit_once('-').context("a partition is TOPIC-NUMBER")?;
                self.excuses.give(Excuse::Tear, topic, word);
            }
            ["schema", "register", subject, file] => {
                let Some(id) = outcome.json()["id"].as_i64() else { return Ok(()) };
                let known = self.schemas.insert(id, file.to_owned()).unwrap_or_else(|| file.to_owned());
                ensure!(
                    known == file || self.may_have_lost_schemas(),
                    "schemas: {known} and {file} both got the id {id}"
                );
                self.ledger.lock().schema_ids.insert(subject.to_owned(), id as i32);
            }
            ["schema", "delete", _, "--permanent", ..] => self.excuses.give(Excuse::Compact, SCHEMAS, word),
            ["acl", "add", "app" | "Group:apps", ..] => {
                self.round.restricts_app = true;
                self.round.undo.push(format!("chronik acl delete {}", words[2..].join(" ")));
            }
            ["quota", "delete", ..] => self.ledger.lock().deleted_quotas += 1,
            ["quota", "set", _, ref whom @ ..] => {
                self.round.restricts_app = true;
                self.round.undo.push(format!("chronik quota delete {}", whom.join(" ")));
            }
            _ => {}
        }
        Ok(())
    }

    /// Gives excuses for the records that a redrive may write again, outside of their transactions. These are the
    /// records that the queue has not accepted, because any of them may have a dead letter.
    fn excuse_redriven(&mut self, group: &str, word: &str) {
        let Ledger { records, scheduled, queues, clients, .. } = &mut *self.ledger.lock();
        let Some(queue) = queues.get(group) else { return };
        let is_read = |topic: &str| clients.iter().any(|it| it.job.group == group && it.job.topic == topic);
        for sent in records.iter_mut().filter(|sent| is_read(&sent.topic)) {
            let place = |offset| Place { topic_id: sent.topic_id, partition: sent.partition, offset };
            if sent.offset.is_none_or(|offset| !queue.accepted.contains(&place(offset))) {
                self.excuses.name(Excuse::Repeat, sent, word);
                self.excuses.name(Excuse::Tear, sent, word);
            }
        }
        for record in scheduled {
            if record.arrivals.keys().any(|place| !queue.accepted.contains(place)) {
                self.excuses.name(Excuse::Repeat, &mut record.sent, word);
            }
        }
    }

    /// Notes the records that a command says it has cancelled or delivered.
    fn note_withdrawn(&self, schedule: &str, outcome: &Outcome) {
        let scheduled = &mut self.ledger.lock().scheduled;
        for named in outcome.json()["records"].as_array().into_iter().flatten() {
            let record = scheduled.iter_mut().rfind(|Scheduled { sent, .. }| {
                sent.topic == schedule
                    && named["partition"] == sent.partition
                    && sent.offset.is_some_and(|offset| named["offset"] == offset)
            });
            if let Some(record) = record.filter(|it| it.id.as_deref() == named["id"].as_str()) {
                record.is_withdrawn = true;
            }
        }
    }

    /// Lets retention delete the few records that a topic has so far.
    fn expire(&mut self, topic: &str) -> Result<()> {
        let level = Level::Topic(topic.to_owned());
        let before = self.settings.checked.get(&level).and_then(|all| all.get("retention.ms"));
        let back = before.map_or("--unset retention.ms".to_owned(), |ms| format!("--set retention.ms={ms}"));
        // Skip a topic that is only compacted, or that has a local retention, which must not exceed `retention.ms`.
        if self.settings.constant(&level, "cleanup.policy", "") != Some("compact")
            && self.settings.constant(&level, "local.retention.ms", "") == Some("")
        {
            self.insist(&format!("topic alter {topic} --set retention.ms=1"))?;
            self.client.sleep(RETENTION_TIME);
            self.insist(&format!("topic alter {topic} {back}"))?;
            self.excuses.expire_until(topic, self.wire.env.now().0 + METADATA_LAG_MS, "retention.ms");
        }
        Ok(())
    }

    fn may_be_tiered(&self, topic: &str) -> bool {
        self.settings.values(&Level::Topic(topic.to_owned()), TIERING).contains(&Some("true"))
    }

    /// Gives excuses for the records that switching a topic's tiering off may delete. These are the records below the
    /// local start offsets `starts`, and those sent before `until_ms` that local retention may have removed since.
    pub(crate) fn excuse_remote_records(
        &mut self,
        topic: &str,
        starts: Option<Vec<(i32, i64)>>,
        until_ms: i64,
    ) {
        let is_unread = starts.is_none() || self.round.untiered.get(topic).is_some_and(|it| it.is_unread);
        self.round.untiered.insert(topic.to_owned(), Untiering { until_ms, is_unread });
        for (partition, start) in starts.into_iter().flatten() {
            self.excuses.trim(topic, partition, start);
        }
    }

    /// Returns the lowest local start offset among the replicas of each partition. Returns `None` during a
    /// reassignment, or if a replica does not answer.
    pub(crate) fn local_starts(&mut self, topic: &str) -> Option<Vec<(i32, i64)>> {
        if !requests::moving(&mut self.client).is_ok_and(|moving| moving.is_empty()) {
            return None;
        }
        let wire = &mut self.wire;
        wire.reset();
        self.client.block_on(async {
            let route = wire.route(topic).await.ok()?;
            let mut starts = Vec::new();
            for (partition, replicas) in (0..).zip(&route.partitions) {
                let mut lowest = i64::MAX;
                for address in replicas {
                    let replica = Replica { route: &route, partition, address };
                    lowest = lowest.min(wire.offset(replica, EARLIEST_LOCAL, false).await.ok()?);
                }
                starts.push((partition, lowest));
            }
            Some(starts)
        })
    }

    fn at_node(&mut self, node: NodeId, verb: &str, lines: &[&str]) -> Result<bool> {
        match verb {
            "stop" | "kill" => self.stop(node, verb == "stop"),
            "start" => self.start(node).map_err(anyhow::Error::msg).context("start: the file is refused")?,
            "restart" => {
                self.stop(node, true);
                let changes = changes_in(lines);
                let file = self.round.files.entry(node).or_default();
                let before = file.clone();
                file.extend(changes.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
                if let Err(reason) = self.start(node) {
                    self.site.note(&format!("  error: {reason}"));
                    self.round.files.insert(node, before);
                    return self.at_node(node, "start", &[]).map(|_| false);
                }
                self.settings.ask(Level::File(node), changes);
            }
            "replace" => return self.replace(node, 0),
            "replace-disk" => return self.replace(node, 1),
            other => bail!("a node cannot {other}"),
        }
        Ok(true)
    }

    pub(crate) fn stop(&mut self, node: NodeId, is_clean: bool) {
        if self.stopped.insert(node) {
            self.round.has_outage = true;
            self.site.stop(node, is_clean);
        }
    }

    pub(crate) fn start(&mut self, node: NodeId) -> Result<(), String> {
        if self.stopped.contains(&node) {
            let mut extra = self.round.files.get(&node).cloned().unwrap_or_default();
            extra.extend(
                self.lost_dirs.get(&node).map(|ids| ("chronik.log.dirs.lost".to_owned(), ids.join(","))),
            );
            self.site.start(node, &extra)?;
            self.stopped.remove(&node);
        }
        Ok(())
    }

    /// Kills a broker, empties its directories from the one with the index `first` on, and starts it. Only partitions
    /// that no other replica takes over may lose records.
    fn replace(&mut self, node: NodeId, first: usize) -> Result<bool> {
        self.site.heal();
        self.stop(node, false);
        let mut dependent = None;
        let _ = self.within(TAKEOVER, |operator| {
            // Require an active controller, because the brokers' metadata may be out of date without one.
            let quorum = chronik_admin::quorum::describe(&mut operator.client)?;
            operator.client.sleep(Duration::from_millis(500));
            ensure!(
                quorum.leader != node && !operator.client.brokers()?.contains(&node),
                "it is not fenced yet"
            );
            let needs_node =
                |it: &chronik_admin::Partition| it.replicas.contains(&node.0) && it.leader.is_none();
            let topics = operator
                .client
                .all_topics()?
                .into_iter()
                .filter(|topic| topic.partitions.iter().any(needs_node));
            dependent = Some(topics.map(|topic| topic.name).collect::<Vec<_>>());
            Ok(())
        });
        if let Some(dependent) = &dependent {
            let ids = self.site.wipe(node, first);
            self.forget_holder(node);
            if dependent.is_empty() {
                self.round.replaced_dirs.entry(node).or_default().extend(ids);
            } else {
                self.lost_dirs.entry(node).or_default().extend(ids);
                self.round.gives_up_replicas = true;
            }
            for topic in dependent {
                self.excuses.lose_unreplicated(topic, "the disk with the only copy is replaced");
            }
        }
        self.at_node(node, "start", &[]).map(|_| dependent.is_some())
    }

    /// Panics if a node has exited for an undocumented reason.
    pub(crate) fn check_ends(&mut self) -> Result<()> {
        for (node, reason) in self.site.take_ends() {
            let is_documented =
                self.round.faulty_disks.contains(&node) || reason.contains("registration.timeout");
            assert!(is_documented, "a node ends: node {node}: {reason}");
        }
        self.standbys.values_mut().try_for_each(|standby| standby.operator.check_ends())
    }
}

/// Whether a command or request needs rights that [`User::Alice`] lacks.
fn is_forbidden(words: &[&str]) -> bool {
    let is_secret = |name: &str| name == SECRET || name == format!("{SECRET}-value");
    match *words {
        _ if words.contains(&&*format!("{TARGET}={SECRET}")) => true,
        ["topic", "create" | "alter" | "trim" | "delete", topic, ..]
        | ["produce" | "replace-settings", topic, ..]
        | ["tier", "recall", topic, ..] => {
            is_secret(topic) || InternalTopic::find(topic, Some(SCHEMAS)).is_some()
        }
        ["topic", "describe", name, ..]
        | ["consume", name, ..]
        | ["table", "describe" | "verify" | "drop" | "erase" | "recreate", name, ..]
        | ["schema", "register" | "delete", name, ..] => is_secret(name),
        ["cluster", "status" | "why" | "can-stop" | "features", ..] => words.contains(&"--downgrade"),
        ["cluster" | "elect" | "reassign" | "move-replica" | "subscription", ..]
        | ["config" | "quota", "set" | "delete", ..]
        | ["acl" | "user", "add" | "delete" | "join" | "leave", ..] => true,
        _ => false,
    }
}
