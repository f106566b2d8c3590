//! A topic is deleted by mistake, and undeleted as the guide says. No record may be lost, and the ledger expects all of
//! them under the new topic id. Consumers must find their committed offsets, and a queue must not redeliver records
//! below its start offset.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_admin::group::describe_if_exists;

use crate::excuses::Excuse;
use crate::ledger::Job;
use crate::operator::{BOUND, Operator};
use crate::settings::Level;

/// How long it takes until the markers of the last transactions are written.
const MARKING_TIME: Duration = Duration::from_secs(1);
/// How long the topic stays deleted: long enough for every background task that deletes data to see it.
const REGRET_TIME: Duration = Duration::from_secs(3);

impl Operator {
    pub(crate) fn undelete(&mut self, topic: &str) -> Result<()> {
        self.check(false)?;
        let Some(former) = self.topic_id(topic) else { return Ok(()) };
        self.insist("config set chronik.topic.undelete.ms=3600000")?;
        self.stop_clients(|_| true)?;
        // A member whose request to leave has failed stays until its session ends.
        let members = self.ledger.lock().jobs(|job| !job.group.is_empty());
        for job in members.iter().filter(|job| job.topic == topic) {
            self.within(BOUND, |operator| {
                let group = describe_if_exists(&mut operator.client, &job.group)?;
                ensure!(group.is_none_or(|it| it.members.is_empty()), "not served: {job} stays in its group");
                Ok(())
            })?;
        }
        self.client.sleep(MARKING_TIME);
        let finished = self.within(BOUND, Operator::finished)?;
        self.insist(&format!("topic delete {topic} --execute"))?;
        self.client.sleep(REGRET_TIME);
        // `--accept-offset-loss` is needed because a queue may have finished records after an unfinished record, and
        // an undelete loses that state.
        self.insist(&format!("topic undelete {topic} --accept-offset-loss"))?;
        let id = self.within(BOUND, |operator| {
            operator.topics = operator.client.all_topics()?;
            operator.topic_id(topic).with_context(|| format!("lost: {topic} is not undeleted"))
        })?;
        self.ledger.lock().rename(former, id);
        self.ledger.lock().undeleted.insert(id, former);
        // The command switches the table off, and perhaps retention.
        self.excuses.give(Excuse::Outrun, topic, "topic undelete");
        let own = Level::Topic(topic.to_owned());
        self.declare(&self.settings.checked.clone(), |level, _| *level == own)?;
        self.resume_clients();
        self.check(false)?;
        self.coverage.undeletes += 1;
        let ledger = self.ledger.lock();
        for job in ledger.jobs(Job::is_queue) {
            let deliveries = ledger.queues.get(&job.group).into_iter().flat_map(|queue| &queue.deliveries);
            for delivery in deliveries.filter(|it| it.place.topic_id == id) {
                let start = finished.get(&(job.group.clone(), delivery.place.partition));
                ensure!(
                    start <= Some(&delivery.place.offset),
                    "finished, and delivered again: {job} was at {start:?}, and gets {delivery:?}"
                );
            }
        }
        Ok(())
    }
}
