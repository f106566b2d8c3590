//! The actions of a script that is only about searches by key. They change a log in ways that could make its key
//! filters stale.

use super::Draw;
use crate::operator::Operator;

/// The weighted actions, in the syntax of the module `actions`.
pub(super) const ACTIONS: &[(usize, &str)] = &[
    (5, "fault {fault} {leader}"),
    (3, "fault {crash|power-loss} {leader}; wait 3000"),
    (1, "fault {store-down|store-hangs} {node}; wait 3000"),
    (2, "node {leader} restart; wait 2000"),
    (2, "reassign {topic} {partition} {brokers}; wait 500; elect preferred {topic}"),
    // The former leader loses records that its key filters still cover, and then becomes the leader again.
    (
        8,
        "node {follower} stop; wait 4000; node {leader} stop; node {follower} start; wait 2500; elect unclean {topic}; \
         wait 6000; node {leader} start; wait 4000; elect preferred {topic}; wait 3000",
    ),
    (1, "node {broker} replace-disk"),
    (3, "chronik topic alter {topic} {feature}; wait 3000"),
    (2, "chronik topic trim {topic} --before {offset} --partition {partition} --execute; wait 6000"),
    (1, "chronik topic delete {topic} --execute; chronik topic create {topic} {features}"),
    (1, "chronik tier recall {topic} {|--disable}"),
    (1, "chronik consume {topic} --key k{0|1|2|3}"),
];

impl Draw {
    /// Creates a topic, and starts its producers and two clients that search it.
    pub(super) fn set_up_search(&mut self, operator: &Operator) {
        let features = self.features(operator, 45);
        self.due.push_back(format!("chronik topic create orders {features}"));
        self.due.extend(self.dice.chance(60).then(|| "load transactions orders".to_owned()));
        let steps = ["load producer orders", "load searcher orders", "load searcher orders", "wait 4000"];
        self.due.extend(steps.map(String::from));
        self.topics = vec!["orders".to_owned()];
    }
}
