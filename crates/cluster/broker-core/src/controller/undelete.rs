//! The controller's part of `chronik topic undelete`: its calls, and the expiry of *kept* topics, which are deleted
//! topics that can still be brought back.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::undelete::Deleted;
use chronik_calls::{BeginUndelete, FinishUndelete, ListDeletedTopics, PurgeDeletedTopic, Refusal};
use chronik_metadata::cluster::{ForgetKeptTopics, Seed, Undelete};
use chronik_runtime::blocking;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{Millis, SortedMap, TopicId};

use crate::calls::{Caller, Handlers};
use crate::cluster::Cluster;

/// The interval between checks for expired topics, while any is kept.
const INTERVAL: Duration = Duration::from_millis(500);
/// Decoding more kept topics than this takes milliseconds, so the thread's other tasks are moved elsewhere first.
const CHEAP_TOPICS_MAX: usize = 500;

/// Registers the handlers of the undelete calls.
pub fn add_handlers(cluster: &Arc<Cluster>, handlers: &mut Handlers) {
    handlers.add(cluster, |cluster, caller, ListDeletedTopics { topic }| async move {
        let here = Arc::clone(&cluster);
        Ok(cluster.run_maintenance(move || list(&here, &*caller, topic.as_deref())).await)
    });
    handlers.add(cluster, |cluster, _, PurgeDeletedTopic { topic, topic_id }| async move {
        Ok(cluster.ask_and_await_brokers(ForgetKeptTopics::Purged { id: topic_id, name: topic }).await?)
    });
    handlers.add(cluster, |cluster, caller, BeginUndelete { request }| async move {
        let principal = caller.principal().to_string().into();
        let command = Undelete { principal, request, seed: Seed(cluster.env.random()) };
        let plan = cluster.ask_and_await_brokers(command).await?;
        plan.map_err(|error| {
            Refusal::new(error.code, error.message.unwrap_or_else(|| error.code.to_string()))
        })
    });
    handlers.add(cluster, |cluster, _, FinishUndelete { topic_id, restores_retention }| async move {
        Ok(cluster
            .ask_and_await_brokers(ForgetKeptTopics::Returned { id: topic_id, restores_retention })
            .await?)
    });
}

/// Lists the kept topics that the caller may describe or bring back.
fn list(cluster: &Cluster, caller: &dyn Caller, name: Option<&str>) -> Vec<Deleted> {
    let image = cluster.image();
    let kept_ms = cluster.config().undelete.kept_ms;
    let sees_all = caller.may(Operation::Alter, ResourceType::Cluster, "kafka-cluster");
    let describe = |topic_id| {
        let kept =
            image.state.kept_topic(topic_id).filter(|kept| name.is_none_or(|name| name == kept.name))?;
        (sees_all || caller.may(Operation::Describe, ResourceType::Topic, &kept.name)).then(|| Deleted {
            name: kept.name,
            topic_id,
            partitions: kept.partitions,
            deleted_at: kept.deleted_at,
            kept_until: Millis(kept.deleted_at.0.saturating_add_unsigned(kept_ms.max(kept.kept_ms))),
            returning_as: image.state.topic(kept.next_id).map(|topic| topic.name.to_string()),
        })
    };
    image.state.kept_ids().filter_map(describe).collect()
}

/// Expires kept topics whose retention is over, whenever this node is the active controller. A topic also expires once
/// this node has known of its deletion for the retention time, because the deletion may have been dated by a clock that
/// was ahead.
pub(crate) async fn expire(cluster: Arc<Cluster>) {
    let env = &*cluster.env;
    let mut known = SortedMap::<TopicId, (Option<(Millis, u64)>, Duration)>::new();
    if !cluster.options.is_controller {
        return;
    }
    loop {
        let image = cluster.image_where(|image| image.state.kept_ids().next().is_some()).await;
        let learn =
            |id| (image.state.kept_topic(id).map(|kept| (kept.deleted_at, kept.kept_ms)), env.elapsed());
        let entry = |id| (id, known.get(&id).copied().unwrap_or_else(|| learn(id)));
        let all = || image.state.kept_ids().map(entry).collect();
        let is_cheap = image.state.kept_ids().nth(CHEAP_TOPICS_MAX).is_none();
        known = if is_cheap { all() } else { blocking::in_place(env, all) };
        drop(image);
        let kept_ms = cluster.config().undelete.kept_ms;
        let now = cluster.clocks.expiry_time(env);
        let is_over = |(kept, noticed): (Option<(Millis, u64)>, Duration)| {
            let (deleted_at, promised_ms) = kept.unzip();
            let kept_ms = kept_ms.max(promised_ms.unwrap_or(0));
            deleted_at.is_some_and(|then| then.0.saturating_add_unsigned(kept_ms) <= now.0)
                || env.elapsed().saturating_sub(noticed) >= Duration::from_millis(kept_ms)
        };
        let expired: Vec<_> = known.iter().filter(|(_, times)| is_over(**times)).map(|(id, _)| *id).collect();
        if !expired.is_empty() && cluster.quorum.is_controlling() {
            // After a failure, the next round or the next controller tries again.
            let _ = cluster.ask(ForgetKeptTopics::Expired(expired)).await;
        }
        env.sleep(INTERVAL).await;
    }
}
