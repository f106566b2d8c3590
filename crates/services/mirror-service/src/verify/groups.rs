//! Reads the source's groups, and compares their settings. Their offsets are compared by the `chronik mirror verify`
//! command itself, which reads this cluster's offsets with the rights of its user.

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_calls::DescribeMirrors;
use chronik_calls::mirror::{Impact, SourceGroup, UNLISTED, Verdict};
use chronik_client::offsets::EARLIEST;
use chronik_config::{GrantKind, Scope, describe_group};
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_types::{ErrorCode, Name, NodeId, SortedMap, SortedSet, TopicPartition};
use chronik_wire::api::ApiKey;

use super::logs::{Copied, look_up};
use super::topics::is_same;
use super::{PROBE, Verifier};
use crate::error::Error;
use crate::follow::follows_group;
use crate::follow::remote::{self, Position};
use crate::follow::settings::Candidates;
use crate::source::explain;

impl Verifier<'_> {
    pub(super) async fn groups(&mut self) -> Result<(), Error> {
        let source = &self.mirror.source;
        let topics = self.own_topics();
        let copied = self.copied(&topics).await?;
        let topics = SortedSet::from_iter(topics);
        for broker in remote::brokers(source) {
            let listed = remote::list_groups(&broker).await?;
            let stateless = listed.iter().filter(|one| one.group_state.is_empty());
            let stateless: Vec<_> = stateless.map(|one| one.group_id.clone()).collect();
            let active = SortedSet::from_iter(remote::with_members(&broker, &stateless).await?);
            for is_share in [false, true] {
                let of_type: Vec<_> =
                    listed.iter().filter(|one| (&*one.protocol_type == "share") == is_share).collect();
                let names: Vec<Name> = of_type.iter().map(|one| one.group_id.clone()).collect();
                let positions = if is_share {
                    remote::share_offsets(source, &broker, &names).await
                } else {
                    remote::offsets(&broker, &names, false).await
                };
                for (one, position) in of_type.into_iter().zip(positions) {
                    let name = one.group_id.to_string();
                    let has_members =
                        !matches!(&*one.group_state, "" | "Empty" | "Dead") || active.contains(&one.group_id);
                    let group = SourceGroup { name, is_share, has_members, ..SourceGroup::default() };
                    match position {
                        Ok(position) => self.add_group(group, &position, &topics, &copied),
                        Err(error) => {
                            _ = self.found.add(Verdict::NotChecked, &group.name, "", explain(&error));
                        }
                    }
                }
            }
        }
        self.discount_expired_starts().await?;
        let coordinators = source.metadata(Some(&[CoordinatorTopic::GROUPS.name.into()])).await?.topics;
        if coordinators.iter().flat_map(|topic| &topic.partitions).any(|one| one.leader_id == NodeId::NONE) {
            return Err(Error::Source(ErrorCode::CoordinatorNotAvailable.into()));
        }
        // Check whether groups may be hidden from the login. It sees all of them if it may describe any group name, or
        // has Describe on the cluster, which a successful DescribeAcls proves.
        let probed = remote::offsets(&source.brokers().any().await?, &[PROBE.into()], false).await.remove(0);
        if probed.is_err_and(|error| error.code() == ErrorCode::GroupAuthorizationFailed)
            && remote::acls(source).await.is_err()
        {
            let text = "the mirror's login may not describe all groups, so the source may have more";
            self.found.add(Verdict::NotChecked, UNLISTED, "", text);
        }
        Ok(())
    }

    /// Zeroes each start offset of a moved share group that is at or below the source's log start. Retention alone
    /// advances such an offset, so it does not show that the group is still in use at the source.
    async fn discount_expired_starts(&mut self) -> Result<(), Error> {
        let mirror = self.mirror;
        if !self.found.groups.iter().any(|group| group.is_share) {
            return Ok(());
        }
        let query = DescribeMirrors { mirror: Some(mirror.name.to_string()), topics: None };
        let active: Vec<_> =
            self.view.image.state.brokers().filter(|it| it.is_active()).map(|it| it.id).collect();
        let mut moved = SortedSet::new();
        for broker in active {
            let groups = mirror.ask(broker, &query).await?.into_iter().flat_map(|status| status.groups);
            moved.extend(groups.filter(|one| one.has_moved).map(|one| one.group));
        }
        let queues: Vec<_> =
            self.found.groups.iter_mut().filter(|one| one.is_share && moved.contains(&one.name)).collect();
        let partitions: SortedSet<_> =
            queues.iter().flat_map(|group| group.offsets.keys().cloned()).collect();
        let named: Vec<_> =
            partitions.iter().map(|(topic, index)| TopicPartition::new(&**topic, *index)).collect();
        let starts = look_up(&mirror.source.client, &named, EARLIEST).await;
        let starts: SortedMap<_, _> = partitions.into_iter().zip(starts).collect();
        for (at, offset) in queues.into_iter().flat_map(|group| &mut group.offsets) {
            if starts[at].as_ref().is_ok_and(|start| *offset <= start.0) {
                *offset = 0;
            }
        }
        Ok(())
    }

    fn add_group(
        &mut self,
        mut group: SourceGroup,
        position: &Position,
        topics: &SortedSet<Name>,
        copied: &SortedMap<TopicPartition, Copied>,
    ) {
        for at in position.unknown.iter().filter(|at| topics.contains(&at.topic)) {
            let text = format!("the source does not show its offset in {at}");
            self.found.add(Verdict::NotChecked, &group.name, &at.topic, text);
        }
        for (at, one) in position.offsets.iter().filter(|(at, _)| topics.contains(&at.topic)) {
            let log = copied.get(at).map(|copied| &copied.offsets);
            let offset = log.map_or(one.offset, |log| one.offset.min(log.end));
            group.offsets.insert((at.topic.to_string(), at.partition.0), offset.0);
            // The finished records are those between the group's offset and the end of the copy, minus the group's lag.
            // The end was read before the lag, so records produced in between can only lower the count.
            if let Some((log, lag)) = log.zip(position.lags.get(at).filter(|lag| **lag > 0)) {
                group.finished += (log.end.0 - offset.max(log.start).0).saturating_sub(*lag).max(0);
            }
        }
        group.has_offsets = !position.offsets.is_empty();
        self.found.groups.push(group);
    }

    pub(super) async fn group_settings(&mut self) -> Result<(), Error> {
        let source = &self.mirror.source;
        let groups = Candidates::list(source).await?;
        // Groups have settings from Kafka 4.0 on.
        let broker = source.brokers().any().await?;
        let has_settings = remote::serves(&broker, ApiKey::ConsumerGroupHeartbeat, (1, i16::MAX));
        if has_settings && let Some(error) = &groups.unlisted {
            let text = format!("groups that have nothing but settings cannot be listed: {}", explain(error));
            self.found.add(Verdict::NotChecked, UNLISTED, "", text).impact = Impact::Shutdown;
        }
        let topics = source.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name).collect();
        for (name, settings) in groups.read(self.mirror).await? {
            let first = self.found.differences.len();
            match settings {
                Ok(settings) => self.compare_group(&name, &settings, &topics),
                Err(code) => _ = self.found.add(Verdict::NotChecked, &name, "", explain(&code.into())),
            }
            if !follows_group(&self.view.config, &name) {
                self.found.differences[first..].iter_mut().for_each(|one| one.impact = Impact::Shutdown);
            }
        }
        Ok(())
    }

    /// Compares a group's settings with those here. `topics` are the names of the source's topics.
    fn compare_group(&mut self, name: &Name, settings: &SortedMap<String, String>, topics: &SortedSet<Name>) {
        let image = self.mirror.cluster().image();
        let resource = ConfigResource::new(ResourceKind::Group, name.clone());
        let own = image.state.config(&resource).cloned().unwrap_or_default();
        for (key, there) in settings {
            self.found.compared += 1;
            let described = self
                .mirror
                .cluster()
                .with_layers(&image, |layers| describe_group(&own, layers, Some(&[key.as_str()])));
            let here = described.first().and_then(|one| one.value.as_deref());
            if !here.is_some_and(|here| is_same(Scope::Group, key, there, here)) {
                self.found.add_values(name, key, there, here);
            } else if key == GrantKind::DeadLetters.setting()
                && topics.contains(&**there)
                && image.state.topic_named(there).is_none()
            {
                let text = format!("its dead letters go to {there}, which only the source has");
                self.found.add(Verdict::Missing, name, key, text);
            }
        }
    }
}
