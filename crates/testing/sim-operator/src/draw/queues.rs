//! Setup steps and actions for scripts that focus on queues (share groups) and schedules (topics of delayed records).

use chronik_admin::text::joined;

use super::{DEAD_LETTER_SETTINGS, DEAD_LETTERS, Draw, FEATURES, QUEUE_SETTINGS, names};
use crate::operator::Operator;
use crate::settings::TARGET;

/// The weighted actions, in the syntax of the module `actions`.
pub(super) const ACTIONS: &[(usize, &str)] = &[
    (8, "fault {fault} {leader}"),
    (3, "fault {crash|power-loss} {leader}"),
    (3, "node {leader} kill; wait {100|1500|5000}; node {leader} start"),
    (3, "node {leader} restart"),
    (3, "reassign {topic} {partition} {brokers}; wait 500; elect preferred {topic}"),
    (1, "move-replica {topic} {partition} {replica} $DIR{1|2}_{replica}"),
    (1, "node {broker} replace-disk"),
    (3, "{setting}"),
    (2, "chronik topic alter {topic} {feature}"),
    (1, "replace-settings {topic} {|retention.ms=2000}"),
    (1, "chronik tier recall {schedule} {|--disable}"),
    (2, "chronik topic alter {schedule} --set retention.ms={1|2000}"),
    (1, "chronik config set chronik.schedule.buffer.bytes={0|400|3000|50331648}"),
    (1, "chronik topic alter {topic} --partitions {2|3}"),
    (1, "chronik topic trim {topic} --before {offset} --partition {partition} --execute"),
    (1, "chronik topic delete {target} --execute; wait 2000; chronik topic create {target} {features}"),
    (1, "chronik topic delete {target} --execute"),
    (1, "chronik topic alter {target} --set {max.message.bytes=300|message.timestamp.type=LogAppendTime}"),
    (1, "pause {group}; wait 1000; chronik group reset {group} --topic {its-topic} --to-earliest --execute"),
    (1, "chronik group waiting {group}; chronik schedule describe {schedule}"),
    (1, "chronik group deliver {group} --all"),
    (1, "chronik group cancel {group} --all --yes"),
    (2, "chronik schedule cancel {schedule} --id {id} --yes"),
    (2, "chronik schedule deliver {schedule} --id {id}"),
    (
        1,
        "chronik schedule deliver {schedule} --rejected; wait 500; chronik schedule cancel {schedule} --rejected --yes",
    ),
];

/// The prefixes of the keys that a script about queues sets to extreme values.
pub(super) const KEYS: [&str; 3] = ["chronik.share.", "chronik.schedule.", "share."];

const PAUSES: [&str; 2] = [
    "chronik.share.retry.backoff.ms=1500 chronik.share.retry.backoff.max.ms=3000",
    "chronik.share.retry.backoff.ms=3000 chronik.share.retry.backoff.max.ms=3000 chronik.share.retry.backoff.jitter=0",
];

impl Draw {
    /// Creates a topic with a queue and a schedule, and starts their clients.
    pub(super) fn set_up_queues(&mut self, operator: &Operator) {
        let [mut topics, mut groups] = [names::topics(), names::groups()];
        topics.retain(|name| name != "a_b");
        self.dice.shuffle(&mut topics);
        self.dice.shuffle(&mut groups);
        let topic = &topics[0];
        self.topics = vec![topic.clone()];
        let mut steps = vec![
            format!("chronik topic create {DEAD_LETTERS} {DEAD_LETTER_SETTINGS}"),
            format!("chronik topic create {topic} {}", self.features(operator, 10)),
            format!("load {} {topic}", self.dice.pick(&["producer", "producer", "transactions"])),
            format!("load reader {topic} {}", groups[0]),
        ];
        steps.extend(self.queue(topic, &groups[1], 80));
        steps.extend(self.schedule(operator, &topics[1], topic, 50));
        steps.push("wait 4000".to_owned());
        self.due.extend(steps);
    }

    /// Returns the steps that start a queue. Retry backoff and key order are each enabled with a chance of `percent`.
    pub(super) fn queue(&mut self, topic: &str, group: &str, percent: usize) -> Vec<String> {
        let settings = QUEUE_SETTINGS.iter().zip([100, 50, 80, 70]);
        let mut settings: Vec<&str> =
            settings.filter(|(_, percent)| self.dice.chance(*percent)).map(|(it, _)| *it).collect();
        let plain = settings.len();
        if self.dice.chance(percent) {
            settings.extend(self.dice.pick(&PAUSES).split(' '));
        }
        settings.extend(self.dice.chance(percent).then_some("chronik.share.order=key"));
        let members: &[&str] =
            if settings.len() == plain { &["queue"] } else { &["queue", "worker", "worker"] };
        let mut steps = vec![format!("chronik group alter {group} --set {}", joined(settings, " --set "))];
        steps.extend(members.iter().map(|kind| format!("load {kind} {topic} {group}")));
        steps
    }

    /// Returns the steps that start a schedule. Tiering and transactions are each used with a chance of `percent`.
    pub(super) fn schedule(
        &mut self,
        operator: &Operator,
        name: &str,
        target: &str,
        percent: usize,
    ) -> Vec<String> {
        self.topics.push(name.to_owned());
        let copies = self.dice.pick(&[1, 2, 2, 3, 3]).min(operator.layout.brokers().len());
        let mut settings = format!("{TARGET}={target} internal.segment.bytes=2048");
        for (setting, percent) in [(FEATURES[4], percent), ("retention.ms=3000", 40)] {
            if self.dice.chance(percent) {
                settings = format!("{settings} {setting}");
            }
        }
        let options = format!("-p {} -r {copies}", self.dice.pick(&[1, 1, 2]));
        let mut steps = vec![
            format!("chronik topic create {name} {options} --config {}", settings.replace(' ', " --config ")),
            format!("load producer {name} for {target}"),
        ];
        steps.extend(self.dice.chance(percent).then(|| format!("load transactions {name} for {target}")));
        steps.extend(self.dice.chance(20).then(|| format!("load careless {name} for {target}")));
        steps
    }
}
