//! Answers the calls about schedules.

use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_calls::{DescribeSchedules, ListScheduledRecords};
use chronik_types::TopicPartition;
use chronik_types::acl::ResourceType;

use crate::Schedules;

pub(crate) fn add_handlers(service: &Arc<Schedules>, handlers: &mut Handlers) {
    handlers.add(service, |schedules, caller, DescribeSchedules { topic }| async move {
        Ok(schedules.status(|name| caller.lists(ResourceType::Topic, topic.as_deref(), name)).await)
    });
    handlers.add(service, |schedules, _, call: ListScheduledRecords| async move {
        schedules.pending(&TopicPartition::new(call.topic, call.partition), call.select, call.limit).await
    });
}
