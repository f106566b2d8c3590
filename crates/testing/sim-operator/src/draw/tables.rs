//! Setup steps and actions for scripts that focus on Iceberg tables.

use super::{Draw, names};
use crate::excuses::TABLES;
use crate::operator::Operator;

/// The weighted actions, in the syntax of the module `actions`.
pub(super) const ACTIONS: &[(usize, &str)] = &[
    (5, "fault {fault} {leader}"),
    (6, "fault store-lies {node}; wait {1000|3000}"),
    (2, "fault {store-down|store-hangs} {node}; wait 3000"),
    (3, "fault {crash|power-loss|partition|freeze} {committer}; wait {100|3000}"),
    (2, "node {committer} kill; wait {100|1500|5000}; node {committer} start"),
    (1, "node {leader} restart"),
    (2, "reassign {topic} {partition} {brokers}; wait 500; elect preferred {topic}"),
    (1, "reassign __tables {catalog-partition} {brokers}; wait 500; elect preferred __tables"),
    (
        3,
        "chronik topic alter __tables --set min.insync.replicas=3; node {broker} stop; wait 6000; node {broker} start",
    ),
    (
        4,
        "node {follower} stop; wait 2500; node {leader} stop; node {follower} start; wait 2500; elect unclean {topic}",
    ),
    (1, "node {broker} replace-disk"),
    (3, "{setting}"),
    (2, "chronik topic alter {topic} {feature}"),
    (3, "chronik topic alter {topic} --set retention.ms={1|2000}; fault store-down {node}; wait {100|5000}"),
    (
        6,
        "chronik topic alter {topic} --set chronik.table.interval.ms=100 --set chronik.table.snapshot.retention.ms=0; \
         fault {store-lies|store-garbles} {node}; wait 4000",
    ),
    (1, "chronik topic alter {topic} --set chronik.table=off"),
    (2, "chronik topic alter {topic} --set chronik.table={append|upsert}"),
    (2, "chronik topic alter {topic} --set chronik.table.interval.ms={100|300|6000}"),
    (2, "chronik topic alter {topic} --set chronik.table.snapshot.retention.ms={0|500}"),
    (2, "chronik config set chronik.tables.buffer.bytes={4096|20000} chronik.tables.cache.bytes={0|200}"),
    (
        1,
        "chronik table drop {topic} --yes; chronik topic alter {topic} --set chronik.table={append|upsert|off}",
    ),
    (3, "chronik table recreate {topic} --yes"),
    (
        2,
        "fault {store-lies|store-garbles} {node}; chronik table recreate {topic} --yes; fault crash {committer}",
    ),
    (3, "chronik table erase {topic} --key k{0|1|2|3} --yes; wait 500; chronik table recreate {topic} --yes"),
    (1, "chronik table {verify|describe} {topic}"),
    (1, "chronik schema register {topic}-value $FILES/order{1|2|3}.avsc"),
    (1, "chronik topic alter {topic} --partitions {2|3}"),
    (1, "chronik topic trim {topic} --before {offset} --partition {partition} --execute"),
    (1, "chronik topic delete {topic} --execute; chronik topic create {topic} {features} {table}"),
    (1, "chronik tier recall {topic} {|--disable}"),
];

/// Returns the values of a placeholder about `__tables`. For `catalog-partition` these are the partitions that hold a
/// table. For `committer` they are the leaders of those partitions.
pub(super) fn of_committer(operator: &Operator, name: &str) -> Vec<String> {
    let tables = &operator.ledger.lock().tables.tables;
    let partitions =
        operator.topics.iter().filter(|topic| topic.name == TABLES).flat_map(|topic| &topic.partitions);
    let used =
        partitions.filter(|partition| tables.values().any(|table| table.entry.partition == partition.index));
    let numbers = used.filter_map(|partition| {
        if name == "catalog-partition" { Some(partition.index) } else { Some(partition.leader?.0) }
    });
    numbers.map(|number| number.to_string()).collect()
}

impl Draw {
    /// Creates a topic, most often with a table, and starts its clients.
    pub(super) fn set_up_tables(&mut self, operator: &Operator) {
        let mut topics = names::topics();
        topics.retain(|name| name != "a_b");
        let topic = self.dice.pick(&topics);
        let table = self.table();
        let is_late = self.dice.chance(20);
        let features = self.features(operator, 35);
        let mut steps = Vec::new();
        steps.extend(
            self.dice.chance(25).then(|| format!("chronik schema register {topic}-value $FILES/order1.avsc")),
        );
        steps.push(format!("chronik topic create {topic} {features} {}", if is_late { "" } else { &table }));
        steps.push(format!("load producer {topic}"));
        steps.extend(self.dice.chance(50).then(|| format!("load transactions {topic}")));
        steps.extend(
            self.dice.chance(40).then(|| "chronik config set chronik.tables.cache.bytes=0".to_owned()),
        );
        steps.push("wait 4000".to_owned());
        if is_late {
            steps.push(format!("chronik topic alter {topic} {}", table.replace("--config", "--set")));
        }
        self.topics = vec![topic];
        self.due.extend(steps);
    }

    /// Returns the options of `topic create` that make a table.
    pub(super) fn table(&mut self) -> String {
        format!(
            "--config chronik.table={} --config chronik.table.interval.ms={} \
             --config chronik.table.snapshot.retention.ms={}",
            self.dice.pick(&["append", "upsert"]),
            self.dice.pick(&[500, 1000, 2000]),
            self.dice.pick(&[0, 1000, 1000, 3_600_000]),
        )
    }
}
