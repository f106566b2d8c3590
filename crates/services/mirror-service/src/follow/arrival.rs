//! Handles the *arrival* of a group: before a group that moves here from the source may consume, its latest offsets are
//! copied from there.
//!
//! A request waits only if its group has copied offsets, or if it refers to a mirrored topic. It waits until the
//! mirror has copied the records below those offsets, or until the source is considered gone.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::Error;
use chronik_coordinator::group::{GroupRequest, Groups};
use chronik_runtime::wait::{Wait, run_until};
use chronik_types::{ErrorCode, Name};
use futures_util::future::BoxFuture;

use super::barrier::{Ends, Trigger};
use super::groups::{self, Snapshot, SourceGroup};
use super::remote::{self, Position};
use super::{LOOKUPS_MAX, RETRY_PAUSE, follows_group, is_followed, settings};
use crate::Mirrors;
use crate::followed::{Arrival, Client};
use crate::mirror::{Mirror, View};

/// How long a request is parked. A member is then told to try again, and any other client gets the offsets as they are.
const PARK_TIMEOUT: Duration = Duration::from_secs(2);

/// If no request has waited for an arrival for this long, the arrival is abandoned, and the group's offsets continue
/// to be copied from the source.
const ARRIVAL_EXPIRY: Duration = Duration::from_secs(10);

impl Mirrors {
    /// Returns a future to await first, if the request needs offsets that still follow a source.
    pub fn admit_group(&self, request: &GroupRequest) -> Option<BoxFuture<'static, Result<(), ErrorCode>>> {
        let mut waits = Vec::new();
        for mirror in self.in_use() {
            let view = mirror.view();
            let Some(name) = request.group_id().filter(|name| follows_group(&view.config, name)) else {
                continue;
            };
            let shard = self.coordinators.group_shard(name).ok()?;
            let Some(client) = shard.inspect(|groups| waiting_client(&view, groups, name, request)) else {
                // The shard is loading. Refuse the request now, or it might reach the loaded shard without this check.
                return Some(Box::pin(std::future::ready(Err(ErrorCode::CoordinatorLoadInProgress))));
            };
            waits.extend(client.map(|client| mirror.await_offsets(name, client)));
        }
        (!waits.is_empty()).then(|| -> BoxFuture<'static, _> {
            Box::pin(async { futures_util::future::try_join_all(waits).await.map(drop) })
        })
    }

    /// Whether this is the heartbeat of a member that may have joined its group at a source.
    pub fn may_come_from_source(&self, request: &GroupRequest) -> bool {
        let (group, epoch) = match request {
            GroupRequest::ConsumerHeartbeat(request) => (&request.group_id, request.member_epoch),
            GroupRequest::ShareHeartbeat(request) => (&request.group_id, request.member_epoch),
            GroupRequest::StreamsHeartbeat(request) => (&request.group_id, request.member_epoch),
            _ => return false,
        };
        epoch > 0 && self.in_use().iter().any(|mirror| follows_group(&mirror.view().config, group))
    }
}

/// Returns the kind of client that sent the request, if the request has to wait for the source's offsets.
fn waiting_client(view: &View, groups: &Groups, name: &str, request: &GroupRequest) -> Option<Client> {
    let is_mirrored = |topic: &Name| view.state_of(topic).is_some_and(is_followed);
    let has_followed = |topics: Vec<Name>| {
        let own = (!topics.is_empty()).then(|| groups.own_topics(name));
        own.is_some_and(|own| topics.iter().any(|topic| !own.contains(topic)))
    };
    let joins = match request {
        GroupRequest::JoinGroup(_) => true,
        GroupRequest::ConsumerHeartbeat(request) => request.member_epoch == 0,
        GroupRequest::StreamsHeartbeat(request) => request.member_epoch == 0,
        GroupRequest::ShareHeartbeat(request) => {
            let uses_mirrored_topics = request.subscribed_topic_names.iter().flatten().any(is_mirrored);
            let waits = request.member_epoch == 0 && uses_mirrored_topics && groups.share_group_follows(name);
            return waits.then_some(Client::ShareMember);
        }
        GroupRequest::OffsetFetch(request) => {
            let named = request.group.topics.iter().flatten().map(|topic| topic.name.clone());
            let client = if groups.has_members(name) { Client::Member } else { Client::Other };
            return has_followed(named.filter(is_mirrored).collect()).then_some(client);
        }
        _ => false,
    };
    let copied = || groups.copied_offsets(name).into_keys().map(|at| at.topic).filter(is_mirrored).collect();
    (joins && !groups.has_members(name) && has_followed(copied())).then_some(Client::Member)
}

impl Mirror {
    /// Starts a copy of the group's offsets, unless one is under way. The future waits briefly for its end.
    fn await_offsets(
        self: Arc<Self>,
        name: &Name,
        client: Client,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        let key = (name.clone(), client);
        let now = self.env().elapsed();
        let mut followed = self.followed.lock();
        let is_new = !followed.arrivals.contains_key(&key);
        if is_new && followed.arrivals.len() >= LOOKUPS_MAX {
            return Box::pin(std::future::ready(Err(ErrorCode::CoordinatorLoadInProgress)));
        }
        let fresh = || Arrival { done: Wait::new(), began: now, asked: now };
        let arrival = followed.arrivals.entry(key.clone()).or_insert_with(fresh);
        arrival.asked = now;
        let Arrival { done, began, .. } = arrival.clone();
        drop(followed);
        if is_new {
            self.tasks.spawn(Arc::clone(&self).serve_arrival(key));
        }
        let parked =
            if client == Client::Other { (began + PARK_TIMEOUT).saturating_sub(now) } else { PARK_TIMEOUT };
        Box::pin(async move {
            // A `Wait` wakes only one task, and all members of the group share this one, so each of them also polls.
            let over = async {
                loop {
                    if let Some(code) = self.env().timeout(RETRY_PAUSE, done.over()).await {
                        return code;
                    }
                }
            };
            match self.env().timeout(parked, over).await {
                Some(ErrorCode::None) => Ok(()),
                _ if client == Client::Other => Ok(()),
                _ => Err(ErrorCode::CoordinatorLoadInProgress),
            }
        })
    }

    async fn serve_arrival(self: Arc<Self>, key: (Name, Client)) {
        let abandoned = async {
            let is_recent = |arrival: &Arrival| self.env().elapsed() < arrival.asked + ARRIVAL_EXPIRY;
            while self.followed.lock().arrivals.get(&key).is_some_and(is_recent) {
                self.env().sleep(PARK_TIMEOUT).await;
            }
        };
        let stopped = self.until(|view| (!view.has(is_followed)).then_some(()));
        let copied = run_until(run_until(self.copy_for(&key.0, key.1), stopped), abandoned).await;
        let arrival = self.followed.lock().arrivals.remove(&key).expect("only its task removes an arrival");
        let outcome = copied.map(Option::unwrap_or_default);
        arrival.done.complete(outcome.unwrap_or(ErrorCode::CoordinatorLoadInProgress));
    }

    async fn copy_for(&self, name: &Name, client: Client) -> ErrorCode {
        let trigger = if client == Client::Other { Trigger::Fetch } else { Trigger::Arrival };
        let is_share = client == Client::ShareMember;
        let mut snapshot = Snapshot::begin(self);
        let position = self.ask_for_client(|| self.position(name, client)).await;
        let is_read = position.is_some();
        snapshot.groups.push(SourceGroup {
            name: name.clone(),
            is_share,
            position: position.unwrap_or_default(),
        });
        let copy = async {
            if is_share {
                settings::copy_last(self, name).await?;
            }
            groups::copy(self, &snapshot, &trigger).await
        };
        let copy = run_until(copy, self.source_gone());
        let copied = match if is_read { copy.await } else { None } {
            Some(Err(_)) if self.is_source_gone() => None,
            copied => copied,
        };
        let outcome = match copied {
            Some(outcome) => outcome,
            None if client == Client::Other => Ok(()),
            None => {
                tracing::info!(mirror = %self.name, group = %name,
                    "the source did not return a group's offsets, so the group resumes from the offsets that \
                     were copied last");
                groups::write(self, &snapshot, &snapshot.groups[0], &Ends::new(), &trigger).await
            }
        };
        if outcome.is_err() {
            self.env().sleep(RETRY_PAUSE).await;
            return ErrorCode::CoordinatorLoadInProgress;
        }
        ErrorCode::None
    }

    /// Reads a group's offsets at the source. Fails while an open transaction may still change an offset in a mirrored
    /// topic.
    async fn position(&self, name: &Name, client: Client) -> Result<Position, Error> {
        let position =
            remote::position(&self.source, name, client == Client::ShareMember, client == Client::Member)
                .await?;
        let view = self.view();
        if position.unknown.iter().any(|at| view.state_of(&at.topic).is_some_and(is_followed)) {
            return Err(ErrorCode::UnstableOffsetCommit.into());
        }
        Ok(position)
    }
}
