//! BrokerHeartbeat (63), versions 0-2: a broker renews its session with the controller (KIP-631).
//!
//! v1 adds failed log directories (KIP-858), v2 cordoned ones (KIP-1066). The response gives the state that the
//! controller wants the broker in. The controller remembers which connection carries a broker's heartbeats, and probes
//! the broker as soon as it closes.
//!
//! Chronik adds tagged fields, which Kafka skips. The request carries the broker's clock and its health report on disks
//! and peers, and the response returns the median clock and the assessment of all reports
//! ([`chronik_runtime::health`]). Further fields announce and confirm planned leadership handovers, and carry the log
//! ends of partitions without a leader.

use std::sync::Arc;
use std::time::Duration;

use chronik_metadata::cluster::{Heartbeat, LogEnd, LogReport};
use chronik_runtime::clocks::{Comparison, Median, Reporters};
use chronik_runtime::health::{Assessment, Report};
use chronik_types::{Millis, Offset};
use chronik_wire::messages::broker_heartbeat_request::ReplicaLogEnd;
use chronik_wire::messages::broker_heartbeat_response::Handover;
use chronik_wire::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::code_of;
use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for BrokerHeartbeatRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> BrokerHeartbeatResponse {
        let clock = compare_clocks(&cluster, &self);
        let failure_timeout = (self.failure_timeout_ms > 0).then(|| duration(self.failure_timeout_ms));
        let assessment =
            failure_timeout.and_then(|timeout| assess(&cluster, &self, timeout)).unwrap_or_default();
        let ready: Vec<_> =
            self.handed_over.iter().map(|one| ((one.topic_id, one.partition), one.leader_epoch)).collect();
        let command = Heartbeat {
            id: self.broker_id,
            epoch: self.broker_epoch,
            metadata_offset: self.current_metadata_offset,
            want_fence: self.want_fence,
            want_shut_down: self.want_shut_down,
            offline_log_dirs: self.offline_log_dirs,
            cordoned_log_dirs: self.cordoned_log_dirs,
            shutdown_is_known: false,
        };
        let status = code_of(cluster.quorum.heartbeat(command, failure_timeout).await);
        let mut handovers = Vec::new();
        let mut handover_delay = Duration::ZERO;
        let broker = (self.broker_id, self.broker_epoch);
        if status.is_ok() {
            cluster.quorum.report_logs(broker, &self.log_ends.iter().map(log_report).collect::<Vec<_>>());
        }
        if status.is_ok() && self.handover_interval_ms > 0 {
            (handovers, handover_delay) =
                cluster.quorum.exchange_handovers(broker, duration(self.handover_interval_ms), &ready);
        }
        match status {
            Ok(status) => BrokerHeartbeatResponse {
                handovers: handovers
                    .into_iter()
                    .map(|(topic_id, partition)| Handover { topic_id, partition })
                    .collect(),
                handover_delay_ms: handover_delay.as_millis() as i32,
                is_caught_up: status.is_caught_up,
                is_fenced: status.is_fenced,
                should_shut_down: status.should_shut_down,
                peer_sync_latency_ms: assessment
                    .peer_sync_latency
                    .map_or(-1, |latency| latency.as_millis() as i32),
                suspected_brokers: assessment.suspects.iter().copied().collect(),
                is_unreachable: assessment.is_unreachable,
                metadata_end_offset: failure_timeout.map_or(Offset(0), |_| cluster.image().end),
                // If the broker has sent its clock but there is no median yet, -1 tells it to wait for one.
                clock_ms: match clock {
                    Some(clock) => clock.earlier.0,
                    None if self.clock_ms > 0 => -1,
                    None => 0,
                },
                later_clock_ms: clock.map_or(0, |clock| clock.later.0),
                ..Default::default()
            },
            Err(code) => BrokerHeartbeatResponse { error_code: code, ..Default::default() },
        }
    }
}

fn log_report(sent: &ReplicaLogEnd) -> LogReport {
    let end = LogEnd { epoch: sent.last_epoch, offset: sent.end_offset, start: sent.start_offset };
    let end = (end.offset >= Offset::ZERO).then_some(end);
    LogReport {
        partition: (sent.topic_id, sent.partition),
        leader_epoch: sent.leader_epoch,
        end,
        was_in_isr: sent.was_in_isr,
        is_damaged: sent.is_damaged,
    }
}

/// Stores a registered broker's health report and assesses it against those of the other brokers.
fn assess(cluster: &Cluster, request: &BrokerHeartbeatRequest, timeout: Duration) -> Option<Assessment> {
    let image = cluster.image();
    let now = cluster.env.elapsed();
    let id = request.broker_id;
    image.state.broker(id).filter(|broker| broker.epoch == request.broker_epoch)?;
    let is_active = |id| image.state.broker(id).is_some_and(|broker| broker.is_active());
    let unreachable = request.unreachable_brokers.iter().copied().filter(|id| is_active(*id));
    let report =
        Report { sync_latency: duration(request.sync_latency_ms), unreachable: unreachable.collect() };
    let mut reports = cluster.health.reports.lock();
    reports.insert(id, report, now + timeout);
    reports.expire(now, is_active);
    Some(reports.assess(id))
}

fn duration(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Records the broker's clock and returns the cluster's median time. Returns `None` if the heartbeat carries no clock
/// or is not from the broker's current registration, or if too few brokers have reported their clocks.
fn compare_clocks(cluster: &Cluster, request: &BrokerHeartbeatRequest) -> Option<Median> {
    let image = cluster.image();
    // Ignore the clock of a heartbeat with a stale epoch, which is going to be refused.
    let broker = image.state.broker(request.broker_id);
    if request.clock_ms <= 0 || broker.is_none_or(|broker| broker.epoch != request.broker_epoch) {
        return None;
    }
    let reporting = || image.state.brokers().filter(|broker| broker.is_chronik());
    let brokers = Reporters {
        controller: cluster.node_id(),
        registered: reporting().count(),
        active: reporting().filter(|broker| broker.is_active()).count(),
    };
    let median =
        cluster.clocks.compare(&*cluster.env, request.broker_id, Millis(request.clock_ms), brokers)?;
    if cluster.quorum.is_controlling() {
        cluster.clocks.learn(&*cluster.env, Comparison::Made(median));
    }
    Some(median)
}
