//! Answers the calls about tables.
//!
//! ACLs name a topic, and a deleted topic's name may be reused by somebody else. So access to the table of a deleted
//! topic also needs Alter on the cluster, with which a user could grant themselves any right anyway.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::calls::{Caller, Handlers};
use chronik_calls::table::{Columns, Status};
use chronik_calls::{
    CompareTable, DescribeTableColumns, DescribeTables, DropTable, EraseRows, PreviewTable, RecreateTable,
    Refusal,
};
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_runtime::wait::until;
use chronik_table::progress::Progress;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, TopicId};
use futures_util::future::join_all;

use crate::requests::{Answer, Request, Work};
use crate::status::Handle;
use crate::{Entry, Failure, Tables, committer_id, config_of};

/// How long a call waits for a verification or an erasure before it tells the client to ask again. The wait is short so
/// that even a client with a short timeout gets that answer, and does not conclude that the broker hangs.
const WORK_WAIT: Duration = Duration::from_secs(1);
/// How long a call waits for the committer to drop or replace a table.
const DECISION_WAIT: Duration = Duration::from_secs(10);
/// How long a listing of tables waits for the topics' last stable offsets, before it falls back to cached values.
const LAG_WAIT: Duration = Duration::from_millis(500);
/// Limits on the size of an erase request, which stays in memory while it is queued.
const OFFSETS_MAX: usize = 10_000;
const KEY_BYTES_MAX: usize = 64 << 10;

pub(crate) fn add_handlers(service: &Arc<Tables>, handlers: &mut Handlers) {
    handlers.add(service, |tables, caller, DescribeTables { topic }| async move {
        Ok(tables.describe(&*caller, topic.as_deref()).await)
    });
    handlers.add(service, |tables, caller, PreviewTable { topic, id }| async move {
        let handle = tables.committer_of(&*caller, &id, &topic)?;
        tables.preview(&handle).await.map_err(|failure| refusal(&failure))
    });
    handlers.add(service, |tables, caller, DescribeTableColumns { topic, id }| async move {
        let table = tables.committer_of(&*caller, &id, &topic)?.state.lock().table.clone();
        let table = table.ok_or_else(|| refusal(&Failure::NotLoaded))?;
        let extra_rows = Progress::of(&table.metadata.properties).unwrap_or_default().extra_rows;
        Ok(Columns { declaration: table.columns.declaration().to_string(), extra_rows })
    });
    handlers.add(service, |tables, caller, CompareTable { topic, id, ticket }| async move {
        let answer = tables.committer_of(&*caller, &id, &topic)?.ask(ticket, Work::Verify).await?;
        Ok(if let Some(Answer::Verified(verdict)) = answer { Some(verdict) } else { None })
    });
    handlers.add(service, |tables, caller, EraseRows { topic, id, ticket, selection }| async move {
        if selection.offsets.len() > OFFSETS_MAX
            || selection.key.as_ref().is_some_and(|key| key.len() > KEY_BYTES_MAX)
        {
            let message = format!("give at most {OFFSETS_MAX} offsets at a time, or a key of at most 64 KiB");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let answer = tables.committer_of(&*caller, &id, &topic)?.ask(ticket, Work::Erase(selection)).await?;
        Ok(if let Some(Answer::Erased(erased)) = answer { Some(erased) } else { None })
    });
    handlers.add(service, |tables, caller, RecreateTable { topic, id }| async move {
        // The answer to an earlier attempt may have been lost.
        if tables.find(&id).is_some_and(|entry| *entry.topic == *topic && entry.replaced_in.is_some()) {
            return Ok(());
        }
        let handle = tables.committer_of(&*caller, &id, &topic)?;
        tables.recreate_table(&handle, &id).await
    });
    handlers.add(service, |tables, caller, DropTable { topic, id }| async move {
        let handle = tables.committer_of(&*caller, &id, &topic)?;
        tables.drop_table(&handle, &id).await
    });
}

fn refusal(failure: &Failure) -> Refusal {
    let code = match failure {
        Failure::NotAppend | Failure::NotActive | Failure::Excluded(_) | Failure::OtherMode(_) => {
            ErrorCode::InvalidRequest
        }
        _ => ErrorCode::KafkaStorageError,
    };
    Refusal::new(code, failure.to_string())
}

impl Handle {
    /// Queues `work` for the committer. Returns `None` if it is not finished within `WORK_WAIT`.
    async fn ask(self: Arc<Self>, ticket: u64, work: Work) -> Result<Option<Answer>, Refusal> {
        let env = self.tables.env();
        let request = Request { ticket, work };
        self.state.lock().requests.add(&request, env.elapsed());
        self.woken.notify();
        let answer = until(|| self.changed.next(), || self.state.lock().requests.answer(&request));
        env.timeout(WORK_WAIT, answer).await.transpose().map_err(|failure| refusal(&failure))
    }
}

impl Tables {
    /// Whether a table's topic is deleted, so that rights on the topic's name are not enough.
    pub fn is_orphaned(&self, entry: &Entry) -> bool {
        self.cluster.image().state.topic(entry.source_id()).is_none()
    }

    fn is_visible(&self, caller: &dyn Caller, topic_id: TopicId) -> bool {
        let topic_id = self.catalog.entry(topic_id).map_or(topic_id, |entry| entry.source_id());
        self.cluster.image().state.topic(topic_id).is_some()
            || caller.may(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME)
    }

    async fn describe(&self, caller: &dyn Caller, topic: Option<&str>) -> Vec<Status> {
        let mut handles = self.committers();
        handles.retain(|one| {
            caller.lists(ResourceType::Topic, topic, &one.topic) && self.is_visible(caller, one.topic_id)
        });
        let active = handles.iter().filter(|one| self.active_config(one).is_some());
        let measured = join_all(active.map(|one| self.measure_lag(one)));
        self.env().timeout(LAG_WAIT, measured).await;
        self.status(&handles)
    }

    /// Returns the committer of a table, if it belongs to `topic`, for which the client was authorized.
    fn committer_of(&self, caller: &dyn Caller, id: &str, topic: &str) -> Result<Arc<Handle>, Refusal> {
        let entry = self
            .find(id)
            .filter(|entry| *entry.topic == *topic)
            .ok_or_else(|| Refusal::new(ErrorCode::ResourceNotFound, "there is no such table"))?;
        if !self.is_visible(caller, entry.topic_id()) {
            let message = "the table of a deleted topic needs Alter on the cluster";
            return Err(Refusal::new(ErrorCode::ClusterAuthorizationFailed, message));
        }
        let id = committer_id(&entry.topic.as_str().into(), entry.topic_id());
        Ok(self.cluster.supervisor.task(&id).ok_or(ErrorCode::NotCoordinator)?)
    }

    /// Asks the committer to drop a table that is switched off, and waits until `__tables` records that.
    async fn drop_table(&self, handle: &Handle, id: &str) -> Result<(), Refusal> {
        // The client may just have switched it off through another broker.
        let image = self.cluster.current_image().await?;
        if config_of(&image.state, handle.topic_id).mode.is_some() {
            let message =
                format!("{} would get a new table at once: first set its chronik.table to off", handle.topic);
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        if self
            .catalog
            .entries()
            .iter()
            .any(|other| other.predecessor.as_deref() == Some(id) && !other.is_dropping)
        {
            let message =
                "the new table has not yet copied the list of erased rows; try again once it has started";
            return Err(Refusal::new(ErrorCode::RequestTimedOut, message));
        }
        handle.state.lock().drop_requested = Some(id.to_owned());
        self.await_decision(handle, id, |entry| entry.is_dropping).await
    }

    /// Asks the committer to replace a table with a new one, and waits until `__tables` records that.
    async fn recreate_table(&self, handle: &Handle, id: &str) -> Result<(), Refusal> {
        // The client may just have changed the table's settings through another broker.
        if let Some(node) = self.cluster.current_image().await?.state.nodes_below(2).next() {
            let message = format!("node {node} runs a version that cannot recreate tables; first upgrade it");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let config = self.active_config(handle).ok_or_else(|| refusal(&Failure::NotActive))?;
        let mut excluded = self.find(id).and_then(|entry| entry.stop.clone()).unwrap_or_default().excluded;
        excluded.extend(config.excluded.iter().cloned());
        excluded.sort_unstable();
        excluded.dedup();
        if !config.leaves_out(&excluded) {
            return Err(refusal(&Failure::Excluded(excluded.join(", "))));
        }
        handle.state.lock().recreate_requested = config.mode.map(|mode| (id.to_owned(), mode));
        let decided = self.await_decision(handle, id, |entry| entry.replaced_in.is_some()).await;
        // Withdraw the request, so that the table is not replaced later under settings that were not checked.
        handle.state.lock().recreate_requested = None;
        decided
    }

    async fn await_decision(
        &self,
        handle: &Handle,
        id: &str,
        is_decided: fn(&Entry) -> bool,
    ) -> Result<(), Refusal> {
        handle.woken.notify();
        let check = || self.find(id).is_none_or(|entry| is_decided(&entry)).then_some(());
        let decided = self.env().timeout(DECISION_WAIT, until(|| self.catalog.advanced.next(), check)).await;
        Ok(decided.ok_or(ErrorCode::RequestTimedOut)?)
    }
}
