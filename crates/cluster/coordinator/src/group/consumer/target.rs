//! The target assignment, which the group's assignor computes whenever the group epoch has advanced.

use std::collections::BTreeMap;

use chronik_config::GroupConfig;
use chronik_types::Name;

use super::ConsumerGroup;
use crate::group::assignors::{Assignment, Spec, Subscriber, named, uniform};
use crate::view::View;

/// Computes the target assignment of every member.
pub(in crate::group) fn assign(
    group: &ConsumerGroup,
    options: &GroupConfig,
    view: &dyn View,
) -> BTreeMap<Name, Assignment> {
    named(&assignor_name(group, options)).unwrap_or(uniform)(&spec(group, view))
}

/// Returns the assignor that most members prefer, or else the first one configured on the broker.
pub(in crate::group) fn assignor_name(group: &ConsumerGroup, options: &GroupConfig) -> String {
    let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
    for member in group.members.values() {
        if let Some(name) = &member.metadata.server_assignor {
            *votes.entry(name).or_default() += 1;
        }
    }
    let most = votes.into_iter().max_by_key(|(_, votes)| *votes).map(|(name, _)| name.to_owned());
    most.or_else(|| options.consumer_assignors.first().cloned()).unwrap_or_else(|| "uniform".to_owned())
}

fn spec(group: &ConsumerGroup, view: &dyn View) -> Spec {
    let mut spec = Spec::default();
    for (id, member) in &group.members {
        let mut topics = Vec::new();
        for topic in group.own.topic_names(member).filter_map(|name| view.topic(name)) {
            spec.partitions.insert(topic.id, topic.partitions);
            topics.push(topic.id);
        }
        topics.sort_unstable();
        topics.dedup();
        let target = group.target.get(id).cloned().unwrap_or_default();
        let instance_id = member.metadata.instance_id.clone();
        spec.members.insert(id.clone(), Subscriber { instance_id, topics, target });
    }
    spec
}
