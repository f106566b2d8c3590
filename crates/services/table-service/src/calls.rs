//! Answers the calls about tables.
//!
//! ACLs name a topic, and its name may go to somebody else. So the table of a deleted topic also needs Alter on the
//! cluster, which lets a user give himself any right anyway.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::calls::{Caller, Handlers};
use chronik_calls::table::Status;
use chronik_calls::{
    CompareTable, DescribeTables, DropTable, EraseFromTable, PreviewTable, Refusal, RewriteTable,
};
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_runtime::wait::{unless, until};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, TopicId};
use futures_util::future::join_all;

use crate::requests::{Answer, Request, Work};
use crate::status::Handle;
use crate::{Entry, Failure, Tables, committer_id, config_of};

/// How long a call waits for long work before it has the client ask again. Even a client with a short timeout must get
/// that answer, or it takes the broker for hung.
const WORK_WAIT: Duration = Duration::from_secs(1);
/// How long a call waits for the committer to decide on a drop.
const DROP_WAIT: Duration = Duration::from_secs(10);
/// How long a listing waits for the ends of the topics, before it uses those that it knows.
const LAG_WAIT: Duration = Duration::from_millis(500);
/// The bounds on a rebuild's request, which is kept while it waits.
const RETYPED_MAX: usize = 64;
const REWRITE_BYTES_MAX: usize = 64 << 10;

pub(crate) fn add_handlers(service: &Arc<Tables>, handlers: &mut Handlers) {
    handlers.add(service, |tables, caller, DescribeTables { topic }| async move {
        Ok(tables.describe(&*caller, topic.as_deref()).await)
    });
    handlers.add(service, |tables, caller, PreviewTable { topic, id }| async move {
        let handle = tables.committer_of(&*caller, &id, &topic)?;
        tables.preview(&handle).await.map_err(|failure| refusal(&failure))
    });
    handlers.add(service, |tables, caller, CompareTable { topic, id, ticket }| async move {
        let answer = tables.committer_of(&*caller, &id, &topic)?.ask(ticket, Work::Verify).await?;
        Ok(if let Some(Answer::Verified(verdict)) = answer { Some(verdict) } else { None })
    });
    handlers.add(service, |tables, caller, EraseFromTable { topic, id, ticket, selection }| async move {
        chronik_table::filter::check_size(&selection.conditions).map_err(|error| refusal(&error.into()))?;
        let answer = tables.committer_of(&*caller, &id, &topic)?.ask(ticket, Work::Erase(selection)).await?;
        Ok(if let Some(Answer::Erased(erased)) = answer { Some(erased) } else { None })
    });
    handlers.add(service, |tables, caller, RewriteTable { topic, id, ticket, rewrite }| async move {
        let texts = rewrite.retyped.iter().chain(rewrite.accepted.iter().flatten());
        let bytes: usize = texts.map(|text| size_of::<String>() + text.len()).sum();
        if rewrite.retyped.len() > RETYPED_MAX || bytes > REWRITE_BYTES_MAX {
            return Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "too many changes are named; use a pattern, or --yes",
            ));
        }
        let handle = tables.committer_of(&*caller, &id, &topic)?;
        // The client may just have changed the table's settings through another broker.
        tables.cluster.current_image().await?;
        let answer = handle.ask(ticket, Work::Rebuild(rewrite)).await?;
        Ok(if let Some(Answer::Rebuilt(rebuilt)) = answer { Some(rebuilt) } else { None })
    });
    handlers.add(service, |tables, caller, DropTable { topic, id }| async move {
        let handle = tables.committer_of(&*caller, &id, &topic)?;
        tables.drop_table(&handle, &id).await
    });
}

fn refusal(failure: &Failure) -> Refusal {
    let code = match failure {
        Failure::Filter(_)
        | Failure::Retype(_)
        | Failure::NotAppend
        | Failure::NotActive
        | Failure::OtherMode(_) => ErrorCode::InvalidRequest,
        _ => ErrorCode::KafkaStorageError,
    };
    Refusal::new(code, failure.to_string())
}

impl Handle {
    /// Has the committer do some work. Returns `None` while that is not done.
    async fn ask(self: Arc<Self>, ticket: u64, work: Work) -> Result<Option<Answer>, Refusal> {
        let env = self.tables.env();
        let request = Request { ticket, work };
        self.state.lock().requests.add(&request, env.elapsed());
        self.woken.notify();
        let answer = until(|| self.changed.next(), || self.state.lock().requests.answer(&request));
        unless(answer, env.sleep(WORK_WAIT)).await.transpose().map_err(|failure| refusal(&failure))
    }
}

impl Tables {
    /// Whether a table's topic is deleted, so that rights on the topic's name are not enough.
    pub fn is_orphaned(&self, entry: &Entry) -> bool {
        self.cluster.image().state.topic(entry.topic_id()).is_none()
    }

    fn is_visible(&self, caller: &dyn Caller, topic_id: TopicId) -> bool {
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
        unless(measured, self.env().sleep(LAG_WAIT)).await;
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

    /// Has a table that is switched off deleted, and waits until that is decided.
    async fn drop_table(&self, handle: &Handle, id: &str) -> Result<(), Refusal> {
        // The client may just have switched it off through another broker.
        let image = self.cluster.current_image().await?;
        if config_of(&image.state, handle.topic_id).mode.is_some() {
            let message =
                format!("{} would get a new table at once: first set its chronik.table to off", handle.topic);
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        handle.state.lock().drop_requested = Some(id.to_owned());
        handle.woken.notify();
        let is_decided = || self.find(id).is_none_or(|entry| entry.is_dropping).then_some(());
        let decided =
            unless(until(|| self.catalog.advanced.next(), is_decided), self.env().sleep(DROP_WAIT)).await;
        Ok(decided.ok_or(ErrorCode::RequestTimedOut)?)
    }
}
