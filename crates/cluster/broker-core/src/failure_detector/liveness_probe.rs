//! Checks that the leaders in a Metadata response are alive.
//!
//! A dying process closes its connections one by one, so a client may notice before this node does and ask it for the
//! new leader. Given the dead leader again, the client would back off before the next attempt (librdkafka: up to a
//! second). So this node first pings each leader on a separate connection, and a failed ping is recorded in
//! [`chronik_client::suspects`]. A frozen or partitioned leader never answers, so the wait is limited to [`WAIT_MAX`].
//!
//! At most one ping per broker is in flight. Callers that arrive meanwhile wait for the next ping, because the broker
//! may have died after answering the current one.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_client::suspects::Address;
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, NodeId, SortedMap, SortedSet};
use chronik_wire::client::api_versions_request;

use crate::cluster::Cluster;

/// The longest a Metadata request waits for the pings.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// The timeout of one ping.
const ASK_MAX: Duration = Duration::from_millis(500);

/// The callers waiting for the next ping to each address. An address has an entry while a ping to it is in flight.
#[derive(Default)]
struct Waiting(Mutex<SortedMap<Address, Vec<Arc<Wait>>>>);

/// Pings partition leaders on behalf of Metadata requests.
pub struct LivenessProbes {
    cluster: Arc<Cluster>,
    waiting: Waiting,
}

impl Waiting {
    /// Adds a caller for the next ping. Also returns whether the caller must start pinging.
    fn join(&self, at: Address) -> (Arc<Wait>, bool) {
        let wait = Wait::new();
        let mut all = self.0.lock();
        let is_unasked = !all.contains_key(&at);
        all.entry(at).or_default().push(Arc::clone(&wait));
        (wait, is_unasked)
    }

    /// Takes the callers for the next ping, or returns `None` if there are none.
    fn next(&self, at: &Address) -> Option<Vec<Arc<Wait>>> {
        let mut all = self.0.lock();
        let waiting = std::mem::take(all.get_mut(at)?);
        if waiting.is_empty() {
            all.remove(at);
            return None;
        }
        Some(waiting)
    }
}

impl LivenessProbes {
    pub fn new(cluster: &Arc<Cluster>) -> Arc<LivenessProbes> {
        Arc::new(LivenessProbes { cluster: Arc::clone(cluster), waiting: Waiting::default() })
    }

    /// Waits up to [`WAIT_MAX`] until each broker's ping has succeeded or failed.
    pub async fn confirm(self: &Arc<LivenessProbes>, leaders: SortedSet<NodeId>) {
        let asked: Vec<_> = leaders.into_iter().filter_map(|leader| self.ask(leader)).collect();
        if asked.is_empty() {
            return;
        }
        let mut deadline = self.cluster.env.sleep(WAIT_MAX);
        for wait in asked {
            if (WaitOrDeadline { wait: &wait, deadline: &mut deadline }).await != ErrorCode::None {
                return;
            }
        }
    }

    /// Joins the next ping to `leader`. Returns `None` if that is this node or not an active broker.
    fn ask(self: &Arc<LivenessProbes>, leader: NodeId) -> Option<Arc<Wait>> {
        if leader == self.cluster.node_id() {
            return None;
        }
        let image = self.cluster.image();
        let broker = image.state.broker(leader).filter(|broker| broker.is_active())?;
        let endpoint = broker.endpoint(&self.cluster.options.listeners.inter_broker)?;
        let at = (Arc::clone(&endpoint.host), endpoint.port);
        let (wait, is_unasked) = self.waiting.join(at.clone());
        if is_unasked {
            let asking = Arc::clone(self);
            self.cluster.tasks.spawn(async move {
                while let Some(waiting) = asking.waiting.next(&at) {
                    asking.ping(&at).await;
                    for wait in waiting {
                        wait.complete(ErrorCode::None);
                    }
                }
            });
        }
        Some(wait)
    }

    /// Pings a broker, retrying once if the connection is gone. The old connection may have been closed for idleness,
    /// so the channel only reports the broker as gone if a new one fails too.
    async fn ping(&self, (host, port): &Address) {
        let channel = self.cluster.peers.channel(host, *port, Purpose::Liveness);
        for _ in 0..2 {
            match channel.ask(ASK_MAX, |_| api_versions_request()).await {
                Err(error) if error.is_gone() => {}
                Err(_) => return,
                Ok(_) => {
                    self.cluster.suspects.heard(&(Arc::clone(host), *port));
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_during_a_probe_share_the_next_one() {
        let call = Waiting::default();
        let at = Address::from(("leader".into(), 9092));
        let (first, asks) = call.join(at.clone());
        assert!(asks);
        let of_first = call.next(&at).expect("somebody waits");
        let others = [call.join(at.clone()), call.join(at.clone())];
        assert!(others.iter().all(|(_, asks)| !asks), "one question at a time");
        assert!(of_first.len() == 1 && Arc::ptr_eq(&of_first[0], &first));
        assert_eq!(call.next(&at).map(|waiting| waiting.len()), Some(2));
        assert!(call.next(&at).is_none() && call.join(at).1, "nobody asks any more");
    }
}
