//! The controller's side of the calls about load and balancing.

use std::sync::Arc;

use chronik_calls::{DescribeBalancer, DescribeDiskHealth, DescribeLoad, Reply, ReportLoad, ReportVolumes};
use chronik_runtime::owner::Owner;
use chronik_types::acl::{Operation, ResourceType};

use crate::calls::Handlers;
use crate::cluster::{Cluster, ControllerRequest};

/// Registers the handlers of the load and balancing calls.
pub fn add_handlers(cluster: &Arc<Cluster>, handlers: &mut Handlers) {
    handlers.add(cluster, |cluster, _, call: ReportLoad| async move { call.decide(cluster).await.result });
    handlers.add(cluster, |cluster, _, call: ReportVolumes| async move { call.decide(cluster).await.result });
    handlers.add(cluster, |cluster, _, DescribeDiskHealth {}| async move {
        Ok(cluster.quorum.describe_disk_health()?)
    });
    handlers.add(cluster, |cluster, caller, DescribeLoad {}| async move {
        Ok(cluster
            .quorum
            .describe_load(&Owner::service("load", &caller.principal().to_string().into()))
            .await?)
    });
    handlers.add(cluster, |cluster, caller, DescribeBalancer {}| async move {
        let mut status = cluster.quorum.describe_balancer()?;
        status.moves.retain(|it| caller.may(Operation::Describe, ResourceType::Topic, &it.topic));
        Ok(status)
    });
}

impl ControllerRequest for ReportLoad {
    async fn decide(self, cluster: Arc<Cluster>) -> Self::Response {
        Reply { result: cluster.quorum.report_load(self.report).await.map_err(Into::into) }
    }
}

impl ControllerRequest for ReportVolumes {
    async fn decide(self, cluster: Arc<Cluster>) -> Self::Response {
        let result = cluster.quorum.report_volumes(self.broker, self.broker_epoch, self.volumes);
        Reply { result: result.map_err(Into::into) }
    }
}
