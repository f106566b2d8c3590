//! Generates the script steps for mirroring: setting up a standby cluster, acting on it, and moving the applications to
//! it. The cluster that currently has the applications is called the *home*.

use super::{Draw, FEATURES};
use crate::operator::Operator;

/// The actions on a standby, in the syntax of the module `actions`.
pub(super) const ACTIONS: &[&str] = &[
    "at {standby} fault {crash|power-loss|blackout|freeze|partition|slow-disk|store-down} {its-node}",
    "at {standby} fault cut-off {its-node}; wait {100|3000}",
    "at {standby} node {its-node} {restart|kill}",
    "at {standby} chronik mirror pause {home}; wait {300|4000}; at {standby} chronik mirror resume {home}",
    "at {standby} chronik mirror {pause|forward|check|describe} {home}",
    "at {standby} chronik mirror alter {home} --throttle {300|2000}",
    "at {standby} chronik mirror alter {home} --topic-config {own-settings}",
    "at {standby} chronik topic alter {topic} {tiering}",
    "at {standby} chronik topic trim {topic} --before {offset} --partition {partition} --execute",
    "at {standby} chronik topic create {new-name}; chronik topic create {new-name}; \
     chronik produce {new-name} --file $FILES/lines.txt",
    "chronik topic create {new-name} {features}; chronik produce {new-name} --file $FILES/lines.txt --key-separator :",
    "chronik topic alter {topic} --set retention.ms={8000|-1}",
];

const LAYOUTS: [&str; 3] = ["voter+broker", "voter+broker", "voter+broker broker"];

/// Returns the values of a placeholder of [`ACTIONS`] that depends on the standby.
pub(super) fn of_standby(operator: &Operator, standby: &str, name: &str) -> Option<Vec<String>> {
    let standby = operator.standbys.get(standby)?;
    Some(match name {
        "its-node" => standby.operator.layout.nodes.keys().map(ToString::to_string).collect(),
        "tiering" => vec![format!("--set {}", FEATURES[4].replace(' ', " --set "))],
        // A blind mirror, which cannot read the source's settings, needs its `--topic-config`. This action would
        // replace it.
        _ if standby.mirror.as_ref()?.is_blind => Vec::new(),
        _ => vec!["retention.ms=-1".to_owned(), "internal.segment.bytes=1024".to_owned()],
    })
}

impl Draw {
    /// Appends the steps that set up one or two standbys. Some topic creations and group settings are repeated there,
    /// as if one declaration file were applied at all sites.
    pub(super) fn set_up_mirrors(&mut self) {
        let declares = |step: &&String| step.contains("topic create") || step.contains("group alter");
        let declared: Vec<String> = self.due.iter().filter(declares).cloned().collect();
        // A blind mirror cannot copy settings, so it would turn a schedule (the third topic) into an ordinary topic.
        let may_be_blind = self.topics.len() == 2;
        for name in &["west", "north"][..self.dice.pick(&[1, 1, 1, 2])] {
            self.due.push_back(format!("site {name} {}", self.dice.pick(&LAYOUTS)));
            if self.dice.chance(30) {
                let repeated = declared.iter().filter(|_| self.dice.chance(60));
                self.due.extend(repeated.map(|step| format!("at {name} {step}")));
            }
            let option = match self.dice.below(4) {
                0 => format!(" latest={}", self.dice.pick(&self.topics[..2])),
                1 if may_be_blind => " blind".to_owned(),
                _ => String::new(),
            };
            self.due.push_back(format!("mirror {name}{option}"));
        }
    }

    /// Moves the applications to a standby. Unless the run ends, the other clusters then mirror the new home.
    pub(super) fn move_applications(&mut self, operator: &Operator, is_last: bool) {
        let names: Vec<String> = operator.standbys.keys().cloned().collect();
        let next = self.dice.pick(&names);
        if !is_last {
            self.back_up_standby(operator, &next);
        }
        // A cut-over needs a complete copy, so it is not possible if a topic was started `--from latest`.
        let is_whole = operator.standbys[&next].mirror.as_ref().is_some_and(|mirror| mirror.late.is_none());
        self.due.push_back(if is_whole && self.dice.chance(65) {
            format!("cut-over {next}")
        } else {
            format!("fail-over {next} {}", self.dice.pick(&[0, 500, 2000]))
        });
        let others = names.iter().chain([&operator.name]).filter(|name| **name != next && !is_last);
        self.due.extend(others.map(|name| format!("mirror {name} failback")));
    }
}
