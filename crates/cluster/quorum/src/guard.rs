//! Rejects messages from nodes whose metadata log has a different history (`history.rs`), before raft sees them.

use chronik_raft::{Event, OTHER_HISTORY, RaftRequest, RaftResponse, RequestId, is_recovered_since};
use chronik_types::{Name, Offset};

use super::history::{self, History, Relation};
use super::{MemberState, Quorum};

impl MemberState {
    fn relation(&self, peer: Option<&History>) -> Relation {
        if chronik_types::planted!(MixHistories) {
            return Relation::Same;
        }
        peer.map_or(Relation::Same, |peer| self.history.relation(peer))
    }

    /// Returns an error response if the sender's `history` rules out passing `request` to raft.
    pub(super) fn refusal(&self, request: &RaftRequest, history: Option<&str>) -> Option<RaftResponse> {
        let epoch = match request {
            RaftRequest::Vote(request) => Some(request.epoch),
            RaftRequest::BeginQuorumEpoch(request) => Some(request.epoch),
            RaftRequest::EndQuorumEpoch(request) => Some(request.epoch),
            _ => None,
        };
        let is_accepted = match self.relation(history.and_then(History::decode).as_ref()) {
            Relation::Same | Relation::Newer => true,
            // The peer has not learned of the quorum recovery yet. Let a request with a stale epoch through: raft
            // responds with the current epoch, from which the peer learns of the recovery.
            Relation::Older => epoch.is_none_or(|epoch| epoch < self.raft.epoch()),
            Relation::Different => false,
        };
        (!is_accepted).then(|| self.raft.refusal(request, OTHER_HISTORY))
    }

    /// Updates the history's committed offset, after the high watermark or the log's durable offset has advanced.
    pub(super) fn note_committed(&mut self) {
        self.history.is_in_use |= self.committed > Offset::ZERO;
        let end = self.committed.min(self.log.durable_offset());
        if end > self.history.committed {
            self.history.committed = end;
            history::note_committed(self.store.bounds(), end);
        }
    }
}

impl Quorum {
    /// Passes a response to raft. If the response comes from a recovered quorum, and this node has been part of a
    /// working quorum at any time since its process started, raft is told instead that the request failed.
    pub(super) fn handle_response(&self, id: RequestId, response: RaftResponse) {
        let mut state = self.lock();
        match response.epoch().filter(|epoch| is_recovered_since(state.raft.epoch(), *epoch)) {
            None => self.step(&mut state, Event::Response { id, response }),
            Some(_) if state.history.is_in_use => {
                self.step(&mut state, Event::SendFailed { id, gone: false });
            }
            Some(epoch) => {
                self.step(&mut state, Event::Response { id, response });
                self.step(&mut state, Event::Recovered { epoch });
            }
        }
        self.settle(state);
    }

    /// Returns the history of this node's metadata log.
    pub fn history(&self) -> History {
        self.lock().history.clone()
    }

    /// Returns the history of this node's metadata log, encoded for a registration request.
    pub fn encoded_history(&self) -> Name {
        self.lock().history.for_request()
    }

    /// Whether this controller may register a node that sent `history`. The node's committed log must be a prefix of
    /// this controller's log.
    pub fn continues(&self, history: Option<&str>) -> bool {
        let state = self.lock();
        let peer =
            if chronik_types::planted!(MixHistories) { None } else { history.and_then(History::decode) };
        state.relation(peer.as_ref()) == Relation::Same
            && peer.is_none_or(|peer| peer.committed <= state.raft.log_end())
    }
}
