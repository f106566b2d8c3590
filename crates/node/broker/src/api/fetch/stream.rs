//! The leader's side of streamed replication: the leader keeps sending records while the follower syncs earlier ones
//! and its next fetch, which confirms them, is still on the way.
//!
//! The follower keeps [`STREAM_REQUESTS`] fetches of one session in flight. Each updates the session when it arrives,
//! so a confirmation never waits behind a parked fetch. After that, a request only entitles the leader to send one
//! response. The oldest request does the work for all of them, so the session never changes while its partitions are
//! examined. [`crate::limits::stream`] bounds what is sent ahead, and docs/design/replication.md describes the
//! protocol.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use chronik_replica::partition::ReaderKind;
use chronik_runtime::wait::{Wait, WaitOrDeadline, run_until};
use chronik_types::ErrorCode;
use chronik_wire::fetch::{FetchRequest, FetchResponse, STREAM_REQUESTS};

use super::pass::Pass;
use crate::context::RequestContext;
use crate::reply::{Started, parked};

/// No more records are sent while more than this many bytes wait for the socket. On a saturated link they would not
/// arrive sooner, and one busy partition would queue a whole window ahead of the other partitions.
const UNSENT_BYTES_MAX: usize = 128 << 10;

/// Adds an authorized request to its connection's stream.
pub(super) fn start(context: &RequestContext, request: FetchRequest) -> Started {
    context.throttle.exempt();
    context.client.record_follower();
    let epoch = request.session_epoch;
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let mut stream = context.client.stream.lock();
    let turn = stream.started;
    stream.started += 1;
    stream.arrived.push(request);
    drop(stream);
    if let Some(wait) = context.client.waiting.lock().take() {
        wait.complete(ErrorCode::None);
    }
    let context = context.clone();
    parked(async move {
        polled_until(|| context.client.stream.lock().answered == turn).await;
        let response = Box::pin(answer(&context, epoch, max_wait)).await;
        context.client.stream.lock().answered += 1;
        response.unwrap_or_else(|code| FetchResponse::empty(code, 0))
    })
}

/// Returns the response to the oldest request; `epoch` (the session epoch) and `max_wait` come from that request.
/// After a fetch session error, all parked requests fail too.
async fn answer(
    context: &RequestContext,
    epoch: i32,
    max_wait: Duration,
) -> Result<FetchResponse, ErrorCode> {
    let client = &context.client;
    let replicas = context.replicas();
    let env = &replicas.cluster.env;
    let mut current = client.stream.lock().latest.take();
    let mut deadline = None;
    let mut is_due = false;
    loop {
        let arrived = std::mem::take(&mut client.stream.lock().arrived);
        let has_arrivals = !arrived.is_empty();
        for mut request in arrived {
            client.stream.lock().window.release_before(request.stream_epoch.unwrap_or(0));
            let who = super::who(replicas, context.header.version, &request);
            let session = super::open_session(context, &request, &who)?;
            is_due |= request.max_wait_ms <= 0;
            (request.topics, request.forgotten) = Default::default();
            current = Some(Box::new((session, request)));
        }
        let (session, request) = current.as_deref().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        let limits = &mut super::limits_of(context, request);
        // A request with `max_wait_ms` 0 triggers one immediate response, through `is_due`. The wait stays above zero
        // here, or all parked requests would be answered at once.
        limits.max_wait = max_wait.max(limits.max_wait).max(Duration::from_millis(1));
        if let ReaderKind::Follower(follower) = &mut limits.who {
            follower.heard = session.last_fetch.clone();
            (follower.now, follower.is_first_read) = (follower.heard.get(), has_arrivals);
            if has_arrivals {
                follower.heard.set_answered(follower.now + limits.max_wait);
            }
        }
        let is_backed_up = client.unread.held() > UNSENT_BYTES_MAX;
        let next_send = {
            let stream = client.stream.lock();
            is_due |= stream.started - stream.answered > STREAM_REQUESTS;
            limits.max_bytes = if is_backed_up { 0 } else { stream.window.room(limits.max_bytes) };
            limits.min_bytes = limits.max_bytes.min(limits.min_bytes).max(1);
            stream.window.next_send()
        };
        chronik_types::mark!(StreamWindowFull, limits.is_window_full());
        let pass = Pass::scan(replicas, session, limits);
        let is_ready = !limits.is_window_full() && pass.is_enough(limits);
        let spacing = if pass.has_more() { Duration::ZERO } else { next_send.saturating_sub(env.elapsed()) };
        if is_due || (is_ready && spacing.is_zero()) {
            let pass = pass.load(replicas, client).await;
            if is_due || pass.is_enough(limits) {
                let response = pass.answer(limits, session);
                let mut stream = client.stream.lock();
                stream.window.add(epoch, &response, env.elapsed());
                let has_later_requests = stream.started > stream.answered + 1;
                stream.latest = if has_later_requests { current } else { None };
                return Ok(response);
            }
        } else {
            // Drop the pass before waiting, because it keeps segment files open.
            drop(pass);
        }
        if !client.stream.lock().arrived.is_empty() {
            continue;
        }
        let wait = Wait::new();
        client.wake_on_next_request(&wait);
        if is_ready && !spacing.is_zero() {
            is_due =
                WaitOrDeadline { wait: &wait, deadline: &mut env.sleep(spacing) }.await != ErrorCode::None;
            continue;
        }
        if !limits.is_window_full() {
            session.watch.park(&wait);
        }
        let deadline = deadline.get_or_insert_with(|| env.sleep(limits.max_wait));
        let drained = polled_until(|| is_backed_up && client.unread.held() <= UNSENT_BYTES_MAX);
        is_due = run_until(WaitOrDeadline { wait: &wait, deadline }, drained).await
            == Some(ErrorCode::RequestTimedOut);
    }
}

/// Waits until `is_done`, without registering a waker. None is needed, because the connection polls its oldest request
/// whenever it has taken a response or written bytes.
async fn polled_until(is_done: impl Fn() -> bool) {
    poll_fn(|_| if is_done() { Poll::Ready(()) } else { Poll::Pending }).await;
}
