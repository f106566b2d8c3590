//! Lets topics with failed partitions follow their source again.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_calls::{AcceptMirrorGaps, ReplaceMirrorTopic};
use chronik_metadata::mirror::Survey;

use super::{Mirror, MirrorState, Mirrored, PartitionStatus, Progress, Remedy, ensure_accepted, names};
use crate::{Client, platform};

const POLL: Duration = Duration::from_millis(100);

/// How a failed partition is made to follow the source again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// The records that the source does not have are saved for `chronik salvage`, and truncated.
    Truncate,
    /// Like `Truncate`, but copying also resumes if tombstones may have been missed.
    AcceptGaps,
    /// The topic is replaced, and copied again from the source's log start. An earlier `--from` time is not reused: it
    /// could now resolve to a later offset, because timestamps need not ascend and the record that it matched may be
    /// gone.
    Anew,
}

/// Returns the command that repairs a failed partition. Returns `None` if it has not failed, or there is no standard
/// remedy.
pub fn remedy(mirror: &str, one: &PartitionStatus) -> Option<String> {
    let recover = format!("chronik mirror recover {mirror} --topic {}", one.topic);
    match one.failure.as_ref()?.remedy {
        Remedy::Truncate => Some(recover),
        Remedy::CopyAnew => Some(format!("{recover} --anew")),
        Remedy::AcceptGaps => Some(format!("{recover} --accept-gaps")),
        Remedy::Recall => Some(format!("chronik tier recall {} && {recover}", one.topic)),
        Remedy::Other => None,
    }
}

impl Mirror {
    /// Returns the topics that have a failed partition according to `progress`, which must belong to this mirror.
    pub fn failed(&self, progress: &Progress) -> Vec<&Mirrored> {
        self.failed_or_short(progress, &[])
    }

    /// Like [`Mirror::failed`], but also returns those of the `named` topics whose copy starts later than the source's
    /// log.
    pub fn failed_or_short(&self, progress: &Progress, named: &[String]) -> Vec<&Mirrored> {
        let is_due = |one: &PartitionStatus| {
            one.failure.is_some() || one.missing_at_start > 0 && named.contains(&one.topic)
        };
        let pairs = self.topics.iter().zip(&progress.topics);
        pairs.filter(|(_, its)| its.partitions.iter().flatten().any(is_due)).map(|(topic, _)| topic).collect()
    }

    /// Recovers topics, and waits until their leaders have compared them with the source. Topics that were forwarding
    /// forward again afterwards.
    ///
    /// # Errors
    /// The source or the controller cannot be reached, or the client's timeout has passed.
    pub fn recover(&self, client: &mut Client, topics: &[&Mirrored], recovery: Recovery) -> Result<()> {
        let forwarding: Vec<&Mirrored> =
            topics.iter().copied().filter(|one| one.of.state.forwards()).collect();
        if recovery == Recovery::Anew {
            self.copy_anew(client, topics)?;
        } else {
            if recovery == Recovery::AcceptGaps {
                let call = AcceptMirrorGaps { mirror: self.name().to_owned(), topics: names(topics) };
                ensure_accepted(&client.change_mirror(&call)?)?;
            }
            self.set(client, &forwarding, MirrorState::Paused)?;
            self.set(client, topics, MirrorState::Recovering)?;
            self.await_recovery(client, &names(topics))?;
        }
        self.set(client, &forwarding, MirrorState::Forwarding)
    }

    /// Waits until none of these topics is recovering.
    ///
    /// # Errors
    /// The client's timeout has passed.
    pub fn await_recovery(&self, client: &mut Client, topics: &[String]) -> Result<()> {
        let deadline = client.deadline();
        while Mirror::states_of(client, topics)?.contains(&MirrorState::Recovering) {
            ensure!(
                platform::elapsed() < deadline,
                "the topics are still being compared with the source, and the brokers go on with that; see `chronik \
                 mirror describe {}`",
                self.name()
            );
            client.sleep(POLL);
        }
        Ok(())
    }

    fn copy_anew(&self, client: &mut Client, topics: &[&Mirrored]) -> Result<()> {
        let wanted = names(topics);
        let survey = self.survey(client, wanted.clone())?;
        self.ensure_found(&survey, &wanted).context("nothing was deleted")?;
        for Mirrored { topic, .. } in topics {
            let own = survey.topics.iter().filter(|one| one.name == topic.name).cloned().collect();
            let call = ReplaceMirrorTopic {
                mirror: self.name().to_owned(),
                topic: topic.name.clone(),
                id: topic.id,
                survey: Survey { cluster_id: survey.cluster_id.clone(), topics: own },
            };
            ensure_accepted(&client.change_mirror(&call)?)
                .with_context(|| format!("{} is unchanged", topic.name))?;
        }
        Ok(())
    }
}
