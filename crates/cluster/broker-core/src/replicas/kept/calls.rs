//! A broker's part of `chronik topic undelete`.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::undelete::{KeptReplica, Led};
use chronik_calls::{AbortKeptTransactions, CheckUndeleteName, ListKeptLogs, RecoverKeptLogs, Refusal};
use chronik_config::matches_pattern;
use chronik_security::acl::weaker_protection;
use chronik_types::{ErrorCode, LeaderEpoch, TopicId};

use super::KeptLogs;
use crate::calls::Handlers;
use crate::cluster::Cluster;
use crate::replicas::Replicas;

/// How long the kept logs are protected from early removal after the first step of an undelete.
const NEEDED_FOR: Duration = Duration::from_mins(10);

pub(crate) fn add_handlers(replicas: &Arc<Replicas>, handlers: &mut Handlers) {
    handlers.add(replicas, |replicas, _, ListKeptLogs {}| async move {
        let reconcile = Arc::clone(&replicas.reconcile);
        let sizes = |kept: &KeptLogs| kept.logs.iter().map(|log| (log.partition, log.bytes)).collect();
        let list = move || reconcile.lock().kept.iter().map(|(id, kept)| (*id, sizes(kept))).collect();
        Ok(replicas.cluster.run_maintenance(list).await)
    });
    handlers.add(&replicas.cluster, |cluster, _, CheckUndeleteName { topic_id, name }| async move {
        check_name(&cluster, topic_id, &name)
    });
    handlers.add(replicas, |replicas, _, RecoverKeptLogs { topic_id }| recover(replicas, topic_id));
    handlers.add(replicas, |replicas, _, AbortKeptTransactions { topic_id }| async move {
        let here = Arc::clone(&replicas);
        Ok(replicas.cluster.run_maintenance(move || abort(&here, topic_id)).await)
    });
}

/// Checks that undeleting a topic under the name `new` weakens neither its ACLs nor the audit of its reads, which both
/// depend on the topic's name. This runs on the broker, because only it knows its authorizer and audit settings.
fn check_name(cluster: &Cluster, id: TopicId, new: &str) -> Result<(), Refusal> {
    let image = cluster.image();
    let old = image.state.kept_topic(id).ok_or(ErrorCode::UnknownTopicId)?.name;
    let options = &cluster.options;
    let is_audited = |name| options.audited_reads.iter().any(|pattern| matches_pattern(pattern, name));
    let reason = if is_audited(&old) && !is_audited(new) {
        Some(format!("its readers would no longer be audited. Add {new} to chronik.audit.reads"))
    } else {
        options.authorizer.as_ref().and_then(|rules| weaker_protection(rules, &image.state, &old, new))
    };
    let Some(reason) = reason else { return Ok(()) };
    Err(Refusal::new(
        ErrorCode::PolicyViolation,
        format!("As {new}, {reason}, or choose another name with --as."),
    ))
}

async fn recover(replicas: Arc<Replicas>, id: TopicId) -> Result<Vec<KeptReplica>, Refusal> {
    let cluster = &replicas.cluster;
    let here = Arc::clone(&replicas);
    let find = move || {
        let mut reconcile = here.reconcile.lock();
        if !reconcile.has_begun {
            return None;
        }
        let image = reconcile.image.clone()?;
        let topic = image.state.kept_topic(id)?;
        let options = Arc::clone(&reconcile.resolve(&image, &topic.settings).log);
        let logs = reconcile.kept.get_mut(&id).map(|kept| {
            kept.needed_until = here.cluster.env.elapsed() + NEEDED_FOR;
            kept.logs.clone()
        });
        Some((topic.next_id, options, logs.unwrap_or_default()))
    };
    // This broker may not have applied the deletion yet. The caller retries after `UNKNOWN_TOPIC_ID`.
    let (successor, options, logs) = cluster.run_maintenance(find).await.ok_or(ErrorCode::UnknownTopicId)?;
    let mut found = Vec::new();
    for log in logs {
        let partition = log.partition;
        let dirs = Arc::clone(&replicas.dirs);
        let options = Arc::clone(&options);
        let now = cluster.clocks.timestamp(&*cluster.env);
        match cluster.run_maintenance(move || log.recover(&dirs[log.dir], successor, &options, now)).await {
            Ok(end) => found.extend(end.map(|end| KeptReplica {
                partition,
                broker: cluster.node_id(),
                last_epoch: end.last_epoch.unwrap_or(LeaderEpoch::NONE).0,
                start: end.bounds.start,
                end: end.bounds.end,
            })),
            Err(error) => {
                tracing::warn!(topic_id = %id, %partition, %error, "the kept log of a deleted topic cannot be \
                    recovered");
            }
        }
    }
    Ok(found)
}

/// Aborts the transactions that were open when the topic `id` was deleted, and returns the offsets of its undeleted
/// partitions. Skips the partitions that this broker does not lead yet, or cannot write to. Blocks.
fn abort(replicas: &Replicas, id: TopicId) -> Vec<Led> {
    let cluster = &replicas.cluster;
    let Some(kept) = cluster.image().state.kept_topic(id) else { return Vec::new() };
    let abort_in = |index| {
        let partition = replicas.partitions.get(kept.next_id, index)?;
        let (aborted, offsets) =
            partition.abort_transactions(kept.leader_epoch, cluster.clocks.timestamp(&*cluster.env)).ok()?;
        partition.sync(&cluster.env);
        Some(Led {
            partition: index,
            start: offsets.log_start,
            high_watermark: offsets.high_watermark,
            end: offsets.log_end,
            aborted: aborted.into_iter().map(|(producer, first)| (producer.0, first)).collect(),
        })
    };
    (0..kept.partitions).map(chronik_types::PartitionIndex).filter_map(abort_in).collect()
}
