//! Serves the schema registry's HTTP API. While Chronik is taking over from another registry whose instance still leads
//! the registry's group, writes are forwarded to that leader.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_broker::RegistryAnswer;
use chronik_net::url;
use chronik_registry::api::{CONTENT_TYPE, Forwarded, Request, Response, negotiate};
use chronik_registry::{Code, Error};
use chronik_types::SortedMap;
use hyper::{Method, header};

use crate::call::Call;
use crate::reply::Reply;
use crate::service::Service;

/// How often to check whether another registry leads, and, while one does, how often to ask for its default
/// compatibility level.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const LEVEL_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) async fn answer(call: &Call<'_>, body: Vec<u8>) -> Result<Reply, Reply> {
    let target = call.head.uri.path_and_query().map_or("/", |target| target.as_str());
    let sent = if body.is_empty() { None } else { call.media_types(header::CONTENT_TYPE).next() };
    let request = Request::new(call.head.method.as_str(), target, body)?;
    let content_type = negotiate(sent, call.media_types(header::ACCEPT))?;
    let mut reply = Reply::from(ask(call, request).await.unwrap_or_else(Response::from));
    // If the response does not fit into memory, the client is told to retry. Retrying a deletion is not safe, so skip
    // the check for DELETE.
    if call.head.method != Method::DELETE {
        call.memory.resize(reply.body.len())?;
    }
    reply.content_type = content_type;
    Ok(reply)
}

/// Passes a request to this cluster's registry, and forwards it if another registry is the leader.
pub(crate) async fn ask(call: &Call<'_>, request: Request) -> Result<Response, Error> {
    let request = Arc::new(request);
    let leader = match call.client.ask_registry(Arc::clone(&request)).await? {
        RegistryAnswer::Response(response) => return Ok(response),
        RegistryAnswer::Forward(leader) => leader,
    };
    if !call.service.has_asked_for_level.swap(true, Ordering::Relaxed) {
        // Store the other registry's compatibility level now, because the takeover may end before `follow_takeover`
        // next asks. A failure is ignored here, since that task reports it.
        let _ = keep_level(call.service).await;
    }
    let method = request.method();
    let Forwarded { target, body } = call.client.run(move |_| request.forwarded()).await?;
    let response = exchange(call.service, method, leader + &target, body).await?;
    // Catch up, so that the client can read its write from this node. The write has succeeded even if that times out.
    let _ = call.client.schemas(true).await;
    Ok(response)
}

impl Service {
    /// While another registry is being taken over, periodically stores its default compatibility level. Returns at once
    /// if no URL for forwarding is configured, and otherwise runs for as long as the node does.
    pub async fn follow_takeover(self: Arc<Self>) {
        while !self.config.forward_urls.is_empty() {
            let interval = match keep_level(&self).await {
                Ok(true) => LEVEL_INTERVAL,
                Ok(false) | Err(Error { code: Code::NoLeader | Code::Timeout, .. }) => SEARCH_INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "the other registry's default compatibility level could not be copied: set \
                        chronik.registry.compatibility.level to it");
                    LEVEL_INTERVAL
                }
            };
            tokio::time::sleep(interval).await;
        }
    }
}

async fn keep_level(service: &Service) -> Result<bool, Error> {
    service.node.keep_foreign_level(|url| exchange(service, "GET", url, String::new())).await
}

/// Sends a request to the leader of the other registry, with the operator's credentials and never with a client's.
async fn exchange(
    service: &Service,
    method: &'static str,
    url: String,
    body: String,
) -> Result<Response, Error> {
    let permit = Arc::clone(&service.forwarded).acquire_owned().await;
    let config = service.config.clone();
    let send = move || {
        // Hold the permit here: the thread stays blocked until the answer comes, even if the client leaves.
        let _permit = permit;
        let tls = SortedMap::from_iter(
            config.forward_truststore.map(|path| ("ssl.truststore.location", path.to_string())),
        );
        let authorization = config.forward_authorization.as_ref().map(|secret| secret.reveal());
        let body = url::Body { authorization, content_type: CONTENT_TYPE, content: body.into() };
        url::exchange(method, &url, body, &tls)
    };
    let answer = tokio::task::spawn_blocking(|| chronik_broker::panics::catch(send)?)
        .await
        .unwrap_or_else(|error| Err(error.into()));
    let (status, body) = answer.map_err(|error| {
        let group = &service.config.group;
        Code::Forwarding.with(format!(
            "Writes are forwarded to the registry that leads the group {group}, but it does not answer: {error:#}"
        ))
    })?;
    Ok(Response { status, body: String::from_utf8_lossy(&body).into_owned() })
}
