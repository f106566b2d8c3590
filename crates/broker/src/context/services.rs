//! The node-wide components that request handlers use.

use std::sync::Arc;

use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::metrics::Metrics;

use super::quotas::QuotaUsage;
use crate::cluster::Cluster;
use crate::coordinators::Coordinators;
use crate::in_flight::InFlight;
use crate::liveness_probe::LivenessProbes;
use crate::login::Logins;
use crate::recently_fenced::RecentlyFenced;
use crate::registry::Registry;
use crate::replicas::Replicas;
use crate::shares::Shares;
use crate::telemetry::Telemetry;
use crate::tiering::Tiering;
use crate::unsent::Unsent;

/// The components shared by all connections of a node.
pub(crate) struct Services {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) shares: Arc<Shares>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) recently_fenced: Arc<RecentlyFenced>,
    pub(crate) liveness_probes: Arc<LivenessProbes>,
    pub(crate) logins: Logins,
    pub(crate) in_flight: InFlight,
    pub(crate) unsent: Unsent,
    /// Rate-limits the logging of authorization failures.
    pub(crate) refusals: LineLimit,
    pub(crate) quota_usage: QuotaUsage,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) registry: Option<Arc<Registry>>,
    pub(crate) tiering: Option<Arc<Tiering>>,
}
