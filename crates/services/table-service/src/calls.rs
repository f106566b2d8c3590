//! Answers the calls about tables.

use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_calls::{DescribeTables, DropTable, VerifyTable};
use chronik_types::acl::ResourceType;

use crate::Tables;

pub(crate) fn add_handlers(service: &Arc<Tables>, handlers: &mut Handlers) {
    handlers.add(service, |tables, caller, DescribeTables { topic }| async move {
        Ok(tables.status(|name| caller.lists(ResourceType::Topic, topic.as_deref(), name)))
    });
    handlers.add(
        service,
        |tables, _, VerifyTable { topic, id }| async move { tables.verdict(&id, &topic).await },
    );
    handlers.add(service, |tables, _, DropTable { topic, id }| async move {
        tables.drop_table(&id, &topic).await
    });
}
