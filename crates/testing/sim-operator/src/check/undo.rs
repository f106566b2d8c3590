//! Undoes the operator's changes of a round, and applies the documented remedies for the damage that they caused.

use anyhow::{Context, Result, ensure};
use chronik_admin::{Changes, Owner, Source};
use chronik_config::TableMode;
use chronik_metadata::cluster::InternalTopic;
use chronik_types::{ErrorCode, SortedMap, SortedSet};

use crate::draw::{DEAD_LETTER_SETTINGS, DEAD_LETTERS, FEATURES, QUEUE_SETTINGS};
use crate::excuses::{CATALOG, Excuse, SCHEMAS};
use crate::ledger::{Failure, Sent, Status};
use crate::operator::{BOUND, Operator};
use crate::requests::moving;
use crate::settings::{Level, Overrides, TARGET, TIERING};
use crate::site::User;

/// The setting that confirms the removal of a schedule's target. Without it, the removal is refused.
const CONSENT: &str = "chronik.schedule.delete.on.disable";

impl Operator {
    pub(super) fn undo(&mut self) -> Result<()> {
        self.site.note("the changes of this round are undone");
        self.resume_clients();
        for (node, lines) in std::mem::take(&mut self.round.files) {
            if !lines.is_empty() {
                self.stop(node, true);
            }
        }
        for node in self.stopped.clone() {
            self.act(&format!("node {node} start"))?;
        }
        let undo_all = |operator: &mut Operator| {
            operator.restart_for_disks()?;
            moving(&mut operator.client)?;
            for line in std::mem::take(&mut operator.round.undo) {
                // A step is also refused if there is nothing to undo. So it is retried only if the cluster does not
                // answer.
                if !operator.act(&line)? && moving(&mut operator.client).is_err() {
                    operator.round.undo.push(line);
                }
            }
            ensure!(operator.round.undo.is_empty(), "{:?} fail", operator.round.undo);
            operator.undo_settings()
        };
        self.within(BOUND, undo_all).context("cannot be undone")
    }

    fn undo_settings(&mut self) -> Result<()> {
        let mut failed = Vec::new();
        for (level, now) in self.overrides()? {
            let mut changes = self.to_undo(&level, &now);
            if changes.contains(&(TARGET.to_owned(), None)) {
                self.act(
                    &level.step(&vec![
                        (TARGET.to_owned(), None),
                        (CONSENT.to_owned(), Some("true".to_owned())),
                    ]),
                )?;
                changes.retain(|(key, _)| key != CONSENT);
                changes.push((CONSENT.to_owned(), None));
            }
            // A feature that was enabled or disabled in this round may make the former value invalid. In that case,
            // remove the override instead.
            let removals = changes.iter().map(|(key, _)| (key.clone(), None)).collect();
            if !changes.is_empty()
                && !self.act(&level.step(&changes))?
                && !self.act(&level.step(&removals))?
            {
                failed.extend(
                    changes
                        .iter()
                        .filter(|(key, _)| now.contains_key(key))
                        .map(|(key, _)| format!("{key} of {level:?}")),
                );
            }
        }
        ensure!(failed.is_empty(), "{failed:?} cannot be set back");
        for (_, target) in self.schedules() {
            if self.topics.iter().all(|topic| topic.name != target) {
                self.act(&format!("chronik topic create {target} --if-not-exists"))?;
            }
        }
        if self.excuses.has(Excuse::Delete, DEAD_LETTERS) {
            self.act(&format!("chronik topic create {DEAD_LETTERS} --if-not-exists"))?;
            self.act(&format!(
                "chronik topic alter {DEAD_LETTERS} {}",
                DEAD_LETTER_SETTINGS.replace("--config", "--set")
            ))?;
        }
        Ok(())
    }

    /// Returns the changes that take a level from its overrides `now` back to those of the last check.
    fn to_undo(&self, level: &Level, now: &SortedMap<String, String>) -> Changes {
        let before = self.settings.checked.get(level);
        let topic = if let Level::Topic(name) = level { Some(name.as_str()) } else { None };
        let internal = topic.and_then(|name| InternalTopic::find(name, Some(SCHEMAS)));
        // A topic that was created in this round has initial settings. Only those that the operator set explicitly are
        // undone.
        let is_recreated = internal.is_some() && self.settings.cleared.contains(level);
        let is_new = topic.is_some() && (before.is_none() || is_recreated);
        let was_asked =
            |key: &str| self.settings.asked.get(level).is_some_and(|all| all.iter().any(|(it, _)| it == key));
        let lasts = |key: &str| {
            let setting = format!("{key}={}", now.get(key).map_or("", String::as_str));
            match (internal, topic) {
                (Some(internal), _) => {
                    internal.pinned.iter().any(|(pinned, _)| *pinned == key) || key == TIERING
                }
                (None, Some(DEAD_LETTERS)) => key == TIERING,
                (None, Some(_)) => {
                    [TIERING, TableMode::KEY].contains(&key)
                        || FEATURES.iter().flat_map(|all| all.split(' ')).any(|it| it == setting)
                }
                (None, None) => QUEUE_SETTINGS.contains(&&*setting),
            }
        };
        let keys: SortedSet<&String> =
            now.keys().chain(before.into_iter().flat_map(SortedMap::keys)).collect();
        let changes = keys.into_iter().filter(|key| !lasts(key) && (!is_new || was_asked(key)));
        let changes = changes.map(|key| (key.clone(), before.and_then(|all| all.get(key)).cloned()));
        changes.filter(|(key, value)| now.get(key) != value.as_ref()).collect()
    }

    /// Reads the overrides of all levels.
    pub(crate) fn overrides(&mut self) -> Result<Overrides> {
        self.topics = self.client.all_topics()?;
        let mut levels = vec![(Level::Cluster, Owner::AllBrokers, Source::AllBrokers)];
        for name in self.topics.iter().map(|topic| &topic.name) {
            levels.push((Level::Topic(name.clone()), Owner::Topic(name.clone()), Source::Topic));
        }
        let mut groups: SortedSet<String> = self.client.configured_groups()?.into_iter().collect();
        groups.extend(
            self.settings
                .checked
                .keys()
                .filter_map(|level| if let Level::Group(name) = level { Some(name.clone()) } else { None }),
        );
        levels.extend(
            groups.into_iter().map(|name| (Level::Group(name.clone()), Owner::Group(name), Source::Group)),
        );
        levels.extend(
            self.layout
                .brokers()
                .into_iter()
                .map(|id| (Level::Broker(id), Owner::Broker(id), Source::Broker)),
        );
        let mut overrides = Overrides::new();
        for (level, owner, source) in levels {
            let own = self.client.settings(&owner)?.into_iter().filter(|setting| setting.source == source);
            overrides.insert(
                level,
                own.map(|setting| (setting.name, setting.value.unwrap_or_default())).collect(),
            );
        }
        Ok(overrides)
    }

    /// Restarts the brokers that have a failed directory or log after a disk fault. Declares a replaced directory lost
    /// if a partition waits for it, as one does whose other replica has failed since.
    fn restart_for_disks(&mut self) -> Result<()> {
        for (node, ids) in self.round.replaced_dirs.clone() {
            let waits = |it: &chronik_admin::Partition| it.leader.is_none() && it.offline.contains(&node.0);
            if self.client.all_topics().is_ok_and(|all| all.iter().flat_map(|it| &it.partitions).any(waits)) {
                self.round.replaced_dirs.remove(&node);
                self.lost_dirs.entry(node).or_default().extend(ids);
                self.act(&format!("node {node} restart"))?;
            }
        }
        for node in self.round.faulty_disks.clone() {
            let storage = self.client.brokers().and_then(|_| self.client.storage(Some(node)));
            if storage.is_ok_and(|it| !it.unserved.is_empty() || it.dirs.iter().any(|dir| dir.is_offline)) {
                self.act(&format!("node {node} restart"))?;
            }
        }
        Ok(())
    }

    /// Applies the documented remedies for the data loss that the operator's commands may have caused. Each remedy is
    /// applied only if a command that calls for it was run.
    pub(super) fn remedy(&mut self) -> Result<()> {
        self.restart_for_disks()?;
        self.settings_excuse();
        for topic in self.topics.clone() {
            if self.round.gives_up_replicas
                && topic.partitions.iter().any(|partition| partition.leader.is_none())
            {
                self.act(&format!("elect unclean {}", topic.name))?;
            }
        }
        // After a group's deletion, a commit or a queue's setting may make a group of another type with that name.
        let is_displaced = |client: &&Status| {
            let Some((at, Failure::Refused(_, code))) = client.failure else { return false };
            at > client.served
                && matches!(code, ErrorCode::GroupIdNotFound | ErrorCode::InconsistentGroupProtocol)
        };
        let displaced: Vec<_> =
            self.ledger.lock().clients.iter().filter(is_displaced).map(|it| it.job.group.clone()).collect();
        for group in displaced {
            // The client may notice that only rounds later, when a recovery brings its topic back.
            if self.excuses.covers(Excuse::Move, &group, 0) {
                self.act(&format!("chronik group delete {group}"))?;
            }
        }
        if self.excuses.has(Excuse::Lose, CATALOG) {
            self.act("chronik tier rebuild --url $STORE")?;
        }
        self.abort_hanging()
    }

    /// Aborts the hanging transactions that an operator action or a fault explains.
    pub(super) fn abort_hanging(&mut self) -> Result<()> {
        let is_torn = |operator: &Operator, topic: &str| {
            let records = &operator.ledger.lock().records;
            operator.excuses.may_be_torn(topic, 0)
                || records.iter().any(|sent| sent.topic == topic && sent.excuses.contains(&Excuse::Tear))
        };
        if self.topics.iter().any(|topic| is_torn(self, &topic.name)) {
            for open in self.command(User::Admin, "transaction why").json().as_array().into_iter().flatten() {
                let topic = open["topic"].as_str().unwrap_or_default();
                if open["hanging"] == true && is_torn(self, topic) {
                    let [partition, offset] = [&open["partition"], &open["startOffset"]];
                    self.excuse_forced_abort(topic, (partition.as_i64(), offset.as_i64()));
                    self.act(&format!(
                        "chronik transaction abort --partition={topic}-{partition} --start-offset {offset} --force"
                    ))?;
                }
            }
        }
        Ok(())
    }

    /// Excuses the loss of a transaction's records in one partition. The operator aborts it there, from this partition
    /// and offset on, although it may have been committed.
    fn excuse_forced_abort(&mut self, topic: &str, (partition, start): (Option<i64>, Option<i64>)) {
        let records = &mut self.ledger.lock().records;
        let is_here = |sent: &Sent| sent.topic == topic && partition == Some(sent.partition.into());
        let first = records.iter().filter(|sent| is_here(sent) && sent.offset == start);
        let aborted: SortedSet<_> = first.filter_map(|sent| sent.transaction).collect();
        for sent in records.iter_mut() {
            if is_here(sent) && sent.transaction.is_some_and(|it| aborted.contains(&it)) {
                self.excuses.name(Excuse::Lose, sent, "transaction abort --force");
            }
        }
    }
}
