//! Draws (randomly generates) a script: a cluster, topics with features and clients, and rounds of actions.
//!
//! Each seed weights the actions anew and leaves many out, so that the remaining ones coincide more often (swarm
//! testing: Groce et al., 2012), and most actions aim at one topic. Each seed also changes its own share of all dynamic
//! keys.
//!
//! Drawing sends no requests, so replaying the lines of a drawn script repeats its run exactly.

mod accidents;
mod actions;
pub(crate) mod keys;
mod mirrors;
mod names;
mod queues;
mod search;
mod tables;

use std::collections::VecDeque;

use chronik_admin::text::joined;
use chronik_config::{Key, TableMode};
use chronik_types::{NodeId, SortedMap};

use crate::dice::Dice;
use crate::excuses::{CATALOG, OFFSETS, SCHEMAS, SHARE_STATE, TABLES, TRANSACTIONS};
use crate::layout::{Layout, Roles};
use crate::load::library::ROLES;
use crate::operator::{Focus, Length, Operator, SECRET};
use crate::settings::Level;

/// The dynamic keys are divided among this many consecutive seeds.
const SHARES: u64 = 24;
const ACTIONS_PER_ROUND: usize = 9;
pub(crate) const DEAD_LETTERS: &str = "dlq.all";
pub(crate) const DEAD_LETTER_SETTINGS: &str =
    "--config errors.deadletterqueue.group.enable=true --config max.message.bytes=4000";

/// The settings that switch a topic's features on and off. The check that ends a round does not undo them.
pub(crate) const FEATURES: &[&str] = &[
    "cleanup.policy=compact delete.retention.ms=2000 min.cleanable.dirty.ratio=0.1",
    "cleanup.policy=compact,delete",
    "cleanup.policy=delete",
    "remote.storage.enable=true",
    "remote.storage.enable=true remote.log.copy.disable=false local.retention.bytes=2500",
    "remote.storage.enable=true remote.log.copy.disable=false local.retention.ms=2000",
    "remote.log.copy.disable=true local.retention.bytes=-2 local.retention.ms=-2",
    "remote.storage.enable=false remote.log.delete.on.disable=true",
    "remote.storage.enable=false remote.log.delete.on.disable=true",
    "chronik.value.validation=payload",
    "chronik.value.validation=off",
    "retention.ms=8000",
    "retention.ms=-1 retention.bytes=-1",
];

/// The entries of [`FEATURES`] that switch a feature off.
const OFF: [&str; 3] = [FEATURES[2], FEATURES[7], FEATURES[10]];

/// The share group settings that the check at the end of a round does not undo.
pub(crate) const QUEUE_SETTINGS: &[&str] = &[
    "share.auto.offset.reset=earliest",
    "share.isolation.level=read_committed",
    "errors.deadletterqueue.topic.name=dlq.all",
    "errors.deadletterqueue.copy.record.enable=true",
];

const LEVELS: &[&str] = &[
    "share.version=0",
    "share.version=1",
    "group.version=0",
    "streams.version=0",
    "transaction.version=0",
    "transaction.version=1",
    "eligible.leader.replicas.version=0",
    "metadata.version=4.1",
];

pub(crate) struct Draw {
    dice: Dice,
    seed: u64,
    length: Length,
    focus: Focus,
    began: Option<std::time::Duration>,
    /// The actions to draw from. Each appears as many times as its weight.
    actions: Vec<String>,
    /// The topics with clients. Most actions target the first.
    topics: Vec<String>,
    /// The keys that this seed has yet to change.
    keys: Vec<(&'static str, &'static Key)>,
    /// The steps that are due before the next is drawn.
    due: VecDeque<String>,
    /// Follow-up steps for keys that were set to an extreme. Each resets its key or sets another extreme.
    pending: Vec<String>,
    /// The number of actions in this round so far.
    count: usize,
    rounds: u32,
    has_disaster: bool,
    has_ended: bool,
}

/// The values of the placeholders in one action.
type Values = SortedMap<String, String>;

/// Whether a seed has standby clusters, if the site supports them. Such a seed uses small clusters.
fn has_standby(seed: u64) -> bool {
    seed % 5 >= 3
}

impl Draw {
    /// Returns the generator of a seed's steps, and the script line that describes its cluster.
    pub(crate) fn new(seed: u64, length: Length, focus: Focus) -> (Draw, String) {
        let mut dice = Dice::new(seed);
        let counts: &[usize] = match focus {
            Focus::All if has_standby(seed) => &[1, 1, 2, 2, 3, 3],
            Focus::All => &[1, 2, 3, 3, 3, 4, 4, 4, 5, 6, 7],
            Focus::Queues => &[1, 2, 2, 3, 3, 3, 3],
            Focus::Tables | Focus::Search => &[1, 2, 2, 2, 3, 3],
        };
        let cluster = Layout::draw(&mut dice, counts);
        let draw = Draw {
            has_disaster: dice.chance(if focus == Focus::Tables { 70 } else { 15 }),
            dice,
            seed,
            length,
            focus,
            began: None,
            actions: Vec::new(),
            topics: Vec::new(),
            keys: Vec::new(),
            due: VecDeque::new(),
            pending: Vec::new(),
            count: 0,
            rounds: 0,
            has_ended: false,
        };
        (draw, cluster)
    }

    pub(crate) fn next(&mut self, operator: &Operator) -> Option<String> {
        if self.began.is_none() {
            self.began = Some(operator.now());
            self.weigh(operator);
            match self.focus {
                Focus::All => self.set_up(operator),
                Focus::Queues => self.set_up_queues(operator),
                Focus::Tables => self.set_up_tables(operator),
                Focus::Search => self.set_up_search(operator),
            }
        }
        while self.due.is_empty() && !self.has_ended {
            if self.count < ACTIONS_PER_ROUND {
                self.count += 1;
                self.draw_action(operator);
                continue;
            }
            self.count = 0;
            self.rounds += 1;
            self.pending.clear();
            match self.length {
                Length::Rounds(rounds) if self.rounds >= rounds => return self.end(operator),
                Length::Time(time) if operator.now() >= self.began? + time => return self.end(operator),
                Length::Time(_) if self.rounds.is_multiple_of(2) => self.weigh(operator),
                _ => {}
            }
            if !operator.standbys.is_empty() {
                self.move_applications(operator, false);
                continue;
            }
            if self.begin_accident(operator) {
                continue;
            }
            let is_lost = self.has_disaster && self.dice.chance(60);
            self.has_disaster &= !is_lost;
            self.due.push_back(if is_lost { "disaster" } else { "check" }.to_owned());
        }
        self.due.pop_front()
    }

    /// Queues the final steps of a run, and returns the first of them. They switch features off, so that switching off
    /// is tested on topics with a long history.
    fn end(&mut self, operator: &Operator) -> Option<String> {
        self.has_ended = true;
        self.end_accident(operator);
        if !operator.standbys.is_empty() && self.dice.chance(40) {
            self.move_applications(operator, true);
        }
        for (topic, off) in self.topics.iter().flat_map(|topic| OFF.map(|off| (topic, off))) {
            // Usually download the remote records first. Otherwise disabling tiering deletes most of the topic.
            let step = if off == FEATURES[7] && self.focus == Focus::All && self.dice.chance(80) {
                format!("chronik tier recall {topic} --disable")
            } else {
                format!("chronik topic alter {topic} --set {}", off.replace(' ', " --set "))
            };
            self.due.extend(self.dice.chance(50).then_some(step));
        }
        self.due.pop_front()
    }

    /// Chooses the weights of the actions, and this seed's share of the dynamic keys.
    fn weigh(&mut self, operator: &Operator) {
        if self.focus != Focus::All {
            self.actions.clear();
            let own = match self.focus {
                Focus::Queues => queues::ACTIONS,
                Focus::Search => search::ACTIONS,
                Focus::All | Focus::Tables => tables::ACTIONS,
            };
            for (weight, steps) in own {
                let factor = self.dice.pick(&[0, 1, 1, 3]);
                self.actions.extend(std::iter::repeat_n((*steps).to_owned(), weight * factor));
            }
            return;
        }
        let all = actions::all(&operator.commands).expect("a test has shown that every command can be drawn");
        let (rest, table): (Vec<_>, Vec<_>) = all.into_iter().partition(|(weight, _)| *weight == 0);
        let rest: Vec<String> = rest.into_iter().map(|(_, steps)| steps).collect();
        self.actions = (0..6).map(|_| self.dice.pick(&rest)).collect();
        for (weight, steps) in table {
            let factor = self.dice.pick(&[0, 0, 0, 1, 1, 1, 2, 8]);
            self.actions.extend(std::iter::repeat_n(steps, weight * factor));
        }
        let share = (self.seed + u64::from(self.rounds / 2)) % SHARES;
        self.keys.extend(keys::all().into_iter().skip(share as usize).step_by(SHARES as usize));
        self.dice.shuffle(&mut self.keys);
    }

    /// Creates the topics and starts their clients. In every other run the first topic has nearly all features.
    fn set_up(&mut self, operator: &Operator) {
        let [mut topics, mut groups] = [names::topics(), names::groups()];
        self.dice.shuffle(&mut topics);
        self.dice.shuffle(&mut groups);
        topics.retain(|name| name != "a_b");
        self.topics = topics[..2].to_vec();
        let mut steps = vec![
            "unique-keys".to_owned(),
            format!("chronik topic create {SECRET}"),
            format!("chronik produce {SECRET} --file $FILES/secret.txt"),
            format!("chronik topic create {DEAD_LETTERS} {DEAD_LETTER_SETTINGS}"),
        ];
        for (at, topic) in self.topics.clone().iter().enumerate() {
            let percent = if at == 0 && self.seed.is_multiple_of(2) { 85 } else { 40 };
            let mut features = self.features(operator, percent);
            if self.dice.chance(percent) {
                steps.push(format!("chronik schema register {topic}-value $FILES/order1.avsc"));
                features += " --config chronik.value.validation=payload";
            }
            if at == 0 && self.dice.chance(percent / 4) {
                features = format!("{features} {}", self.table());
            }
            steps.push(format!("chronik topic create {topic} {features}"));
            let user = if self.dice.chance(percent) { "as app " } else { "" };
            steps.push(format!("{user}load producer {topic}"));
            steps.extend((at == 1).then(|| format!("expire {topic}")));
            steps.extend(self.dice.chance(percent).then(|| format!("load transactions {topic}")));
            let kind = if self.dice.chance(percent) {
                "streams"
            } else {
                self.dice.pick(&["reader", "consumer", "classic"])
            };
            steps.push(format!("{user}load {kind} {topic} {}", groups[2 * at]));
            if self.dice.chance(percent + 10) {
                steps.extend(self.queue(topic, &groups[2 * at + 1], if at == 0 { percent - 10 } else { 0 }));
            }
            if at == 0 && self.dice.chance(percent - 20) {
                steps.extend(self.schedule(operator, &topics[2], topic, 30));
            }
        }
        steps.extend(self.library_clients(operator, &groups[4..]));
        steps.extend(
            self.dice.chance(30).then(|| "chronik quota set producer_byte_rate=300 --user app".to_owned()),
        );
        steps.push("wait 2800".to_owned());
        self.due.extend(steps);
        if has_standby(self.seed) && operator.site.has_room() {
            self.set_up_mirrors();
        }
    }

    /// Returns the steps that start each kind of client of each real library, most of them on the first topic.
    fn library_clients(&mut self, operator: &Operator, groups: &[String]) -> Vec<String> {
        let mut steps = Vec::new();
        for (library, group) in operator.site.libraries().iter().zip(groups) {
            for role in ROLES {
                let user = if self.dice.chance(70) { "as app " } else { "" };
                let topic = if self.dice.chance(20) { &self.topics[1] } else { &self.topics[0] };
                let group = if role == "consumer" { group } else { "" };
                steps.push(format!("{user}load {library}-{role} {topic} {group}").trim_end().to_owned());
            }
        }
        steps
    }

    /// Returns the options of `topic create`. `percent` is the chance of each feature.
    fn features(&mut self, operator: &Operator, percent: usize) -> String {
        let copies = self.dice.pick(&[1, 2, 2, 2, 3, 3]).min(operator.layout.brokers().len());
        let mut settings = vec!["internal.segment.bytes=2048"];
        let is_compacted = self.dice.chance(percent * 2 / 3);
        settings.extend(is_compacted.then_some(FEATURES[0]));
        if self.dice.chance(percent + 10) {
            let first = if is_compacted { 4 } else { 3 };
            settings.push(self.dice.pick(&FEATURES[first..6]));
        }
        settings.extend(self.dice.chance(50).then_some("retention.ms=-1 retention.bytes=-1"));
        settings.extend(self.dice.chance(25).then_some("min.insync.replicas=2"));
        let partitions = self.dice.pick(&[1, 1, 2]);
        format!("-p {partitions} -r {copies} --config {}", settings.join(" ").replace(' ', " --config "))
    }

    fn draw_action(&mut self, operator: &Operator) {
        let balances = operator.layout.file.contains_key("chronik.balance") && self.focus == Focus::All;
        let action = if balances && self.dice.chance(12) {
            self.dice.pick(actions::BALANCING).to_owned()
        } else {
            self.dice.pick(&self.actions)
        };
        let user = if self.dice.chance(15) { "as alice " } else { "" };
        if let Some(steps) = self.fill(operator, &action, &mut Values::new()) {
            for step in steps.split("; ") {
                let step = step.split_whitespace().collect::<Vec<_>>().join(" ");
                // Commands that access the bucket directly (`$STORE`) use its credentials, so they have no user.
                let has_user =
                    !["node", "fault", "wait", "pause", "as "].iter().any(|word| step.starts_with(word))
                        && !step.contains("$STORE");
                self.due.push_back(format!("{}{step}", if has_user { user } else { "" }));
            }
        }
        if !operator.standbys.is_empty() && self.dice.chance(40) {
            let action = self.dice.pick(mirrors::ACTIONS);
            let steps = self.fill(operator, action, &mut Values::new());
            self.due.extend(steps.iter().flat_map(|steps| steps.split("; ")).map(String::from));
        }
        if self.count == 1 && self.focus == Focus::All {
            let names = names::of_files(&operator.site.file_names());
            let name = &names[(2 * self.seed as usize + self.rounds as usize) % names.len()];
            self.due.push_back(format!("chronik topic create {name}"));
            self.due.push_back(format!("chronik produce {name} --file $FILES/lines.txt -p 0"));
        }
        if let Some((level, key)) = self.keys.pop() {
            let steps = self.setting(operator, level, key);
            self.due.extend(steps);
        }
        if self.dice.chance(50) && !self.pending.is_empty() {
            self.due.push_back(self.pending.remove(0));
        }
        if self.dice.chance(50) {
            self.due.push_back(format!("wait {}", self.dice.pick(&[100, 300, 1000, 2000])));
        }
    }

    /// Returns a step that sets some key to an extreme.
    fn any_setting(&mut self, operator: &Operator) -> Option<String> {
        let mut all = keys::all();
        let levels =
            self.dice.pick(&[&["topic", "cluster"][..], &["topic"], &["group", "broker", "cluster"]]);
        all.retain(|(level, key)| match self.focus {
            Focus::All | Focus::Search => {
                levels.contains(level) && key.support == chronik_config::Support::Acts
            }
            Focus::Queues => queues::KEYS.iter().any(|prefix| key.name.starts_with(prefix)),
            Focus::Tables => key.name.starts_with(TableMode::KEY),
        });
        let (level, key) = all[self.dice.below(all.len())];
        self.setting(operator, level, key).pop()
    }

    /// Returns the steps that set a key to its usual value and to an extreme. A third change of the key is added to
    /// `pending`.
    fn setting(&mut self, operator: &Operator, level: &str, key: &Key) -> Vec<String> {
        let mut values = Values::new();
        let mut value = |name| self.value(operator, name, &mut values).unwrap_or_else(|| "idle".to_owned());
        let level = match level {
            "topic" => Level::Topic(value("topic")),
            "group" => Level::Group(value("group")),
            "broker" => {
                Level::Broker(NodeId(value("replica").parse().unwrap_or(operator.layout.brokers()[0].0)))
            }
            "cluster" => Level::Cluster,
            _ => Level::Subscription,
        };
        let step = |value: Option<&str>| {
            let step = level.step(&vec![(keys::name(key), value.map(String::from))]);
            if let Level::Broker(id) = level {
                step.replace("$LISTENERS", &format!("$ENDPOINTS_{id}"))
            } else {
                step
            }
        };
        let [first, second] = [(); 2].map(|()| self.dice.pick(&keys::extremes(key)));
        self.pending.push(step(self.dice.pick(&[None, Some(keys::usual(key)), Some(&second)])));
        let mut steps = vec![step(Some(keys::usual(key))), step(Some(&first))];
        if matches!(level, Level::Broker(_)) && key.name == "min.insync.replicas" {
            // A per-broker `min.insync.replicas` is allowed only while eligible leader replicas are disabled.
            steps.insert(
                0,
                "chronik cluster features --downgrade eligible.leader.replicas.version=0 --execute"
                    .to_owned(),
            );
        }
        steps
    }

    /// Fills in the placeholders of an action. Returns `None` if a placeholder currently has no possible value.
    fn fill(&mut self, operator: &Operator, action: &str, values: &mut Values) -> Option<String> {
        let mut parts = action.split('{');
        let mut filled = parts.next()?.to_owned();
        for part in parts {
            let (name, rest) = part.split_once('}')?;
            filled = filled + &self.value(operator, name, values)? + rest;
        }
        Some(filled)
    }

    fn value(&mut self, operator: &Operator, name: &str, values: &mut Values) -> Option<String> {
        if name.contains('|') {
            return Some(self.dice.pick(&name.split('|').collect::<Vec<_>>()).to_owned());
        }
        if !values.contains_key(name) {
            let choices = self.choices(operator, name, values)?;
            values.insert(name.to_owned(), choices.get(self.dice.below(choices.len()))?.clone());
        }
        values.get(name).cloned()
    }

    fn choices(&mut self, operator: &Operator, name: &str, values: &mut Values) -> Option<Vec<String>> {
        let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
        let nodes = |is_so: fn(&Roles) -> bool| {
            operator
                .layout
                .nodes
                .iter()
                .filter(|(_, roles)| is_so(roles))
                .map(|(id, _)| id.to_string())
                .collect()
        };
        let jobs = || operator.ledger.lock().jobs(|_| true);
        Some(match name {
            "topic" if self.focus == Focus::Queues => match self.dice.below(100) {
                0..90 => self.topics.clone(),
                _ => texts(&[SHARE_STATE]),
            },
            "topic" if matches!(self.focus, Focus::Tables | Focus::Search) => self.topics.clone(),
            "topic" => match self.dice.below(100) {
                0..60 => vec![self.topics[0].clone()],
                60..72 => self.topics.clone(),
                72..82 => operator.topics.iter().map(|topic| topic.name.clone()).collect(),
                _ => texts(&[
                    OFFSETS,
                    TRANSACTIONS,
                    SHARE_STATE,
                    CATALOG,
                    CATALOG,
                    SCHEMAS,
                    TABLES,
                    "__meta",
                    SECRET,
                    DEAD_LETTERS,
                ]),
            },
            "name" if self.dice.chance(25) => [names::topics(), texts(&[".", ".."])].concat(),
            "name" => names::of_files(&operator.site.file_names()),
            "partition" | "replica" | "leader" | "follower" | "offset" => {
                self.of_partition(operator, name, values)?
            }
            "catalog-partition" | "committer" => tables::of_committer(operator, name),
            "home" => vec![operator.name.clone()],
            "standby" => operator.standbys.keys().cloned().collect(),
            "its-node" | "tiering" | "own-settings" => {
                mirrors::of_standby(operator, &self.value(operator, "standby", values)?, name)?
            }
            "new-name" => {
                vec![format!("{}new-{}-{}", self.dice.pick(&["", "", "_"]), self.rounds, self.count)]
            }
            "table" => vec![self.table()],
            "features" => vec![self.features(operator, 40)],
            "feature" => FEATURES
                .iter()
                .map(|settings| format!("--set {}", settings.replace(' ', " --set ")))
                .collect(),
            "setting" => self.any_setting(operator).into_iter().collect(),
            "file-line" if self.dice.chance(50) => keys::read_only(),
            "file-line" => {
                let dynamic = keys::all().into_iter().filter(|(level, _)| *level == "cluster");
                let lines = |key: &'static Key| {
                    keys::extremes(key).into_iter().map(|value| format!("{}={value}", key.name))
                };
                dynamic.flat_map(|(_, key)| lines(key)).collect()
            }
            "group" => jobs().into_iter().map(|job| job.group).filter(|group| !group.is_empty()).collect(),
            "its-topic" => {
                let group = self.value(operator, "group", values)?;
                jobs().into_iter().filter(|job| job.group == group).map(|job| job.topic).collect()
            }
            "transactional-id" => {
                let producers =
                    jobs().into_iter().enumerate().filter(|(_, job)| job.kind.ends_with("transactions"));
                producers.map(|(index, _)| format!("client-{index}")).collect()
            }
            "schedule" => {
                jobs().into_iter().filter(|job| job.target.is_some()).map(|job| job.topic).collect()
            }
            "id" => operator.ledger.lock().scheduled.iter().filter_map(|record| record.id.clone()).collect(),
            "target" => jobs().into_iter().filter_map(|job| job.target).collect(),
            "node" => nodes(|_| true),
            "broker" => nodes(|roles| roles.is_broker),
            "broker-only" => nodes(|roles| !roles.is_controller),
            "controller" => nodes(|roles| roles.is_controller),
            "stopped" => operator.stopped.iter().map(ToString::to_string).collect(),
            "brokers" => {
                let mut brokers = operator.layout.brokers();
                self.dice.shuffle(&mut brokers);
                brokers.truncate(self.dice.pick(&[1, 2, 2, 3, 3, 4]));
                vec![joined(brokers, ",")]
            }
            "level" => texts(LEVELS),
            "fault" => texts(operator.site.faults()),
            _ => panic!("an action has the unknown placeholder {name}"),
        })
    }

    fn of_partition(&mut self, operator: &Operator, name: &str, values: &mut Values) -> Option<Vec<String>> {
        let topic = self.value(operator, "topic", values)?;
        let partitions = &operator.topics.iter().find(|it| it.name == topic)?.partitions;
        if name == "partition" {
            return Some(partitions.iter().map(|partition| partition.index.to_string()).collect());
        }
        let partition = partitions.get(self.value(operator, "partition", values)?.parse::<usize>().ok()?)?;
        if name == "offset" {
            let ledger = operator.ledger.lock();
            let written =
                ledger.records.iter().filter(|it| it.topic == topic && it.partition == partition.index);
            return Some(
                written
                    .filter_map(|record| record.offset)
                    .chain([1])
                    .map(|offset| offset.to_string())
                    .collect(),
            );
        }
        let leads = |id: i32| partition.leader == Some(NodeId(id));
        let replicas =
            partition.replicas.iter().filter(|id| name == "replica" || leads(**id) == (name == "leader"));
        Some(replicas.map(ToString::to_string).collect())
    }
}
