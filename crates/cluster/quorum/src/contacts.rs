//! Tracks the outcome of the last request to each other controller, so that a node waiting for the quorum can tell the
//! operator which controllers are unreachable.

use std::fmt::Write;
use std::sync::Arc;

use chronik_raft::{Address, OTHER_HISTORY, is_top_level};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, SortedMap};

/// The outcome of a request to another controller.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Contact {
    Answered,
    /// No response, with the reason.
    Silent(String),
    /// The controller responded with a top-level error.
    Refused(ErrorCode),
}

/// The last contact with each address.
#[derive(Default)]
pub struct Contacts(Mutex<SortedMap<(Arc<str>, u16), Contact>>);

impl Contacts {
    /// Records a response from `at` with the given error code.
    pub(super) fn answered(&self, at: &Address, error: ErrorCode) {
        if error == OTHER_HISTORY && !self.has_other_history(at) {
            tracing::error!(
                controller = %format_args!("{}:{}", at.host, at.port),
                "this controller's metadata log has another history than this node's: one of them was lost, restored or \
                 recovered. They refuse each other, and nothing is deleted. After a recovery, stop all nodes that were \
                 not part of it, and start them again. Otherwise see `chronik cluster recover-quorum --help`"
            );
        }
        // Errors that are not top-level are a normal part of an election.
        self.keep(at, if is_top_level(error) { Contact::Refused(error) } else { Contact::Answered });
    }

    /// Records that a request to `at` got no response.
    pub(super) fn silent(&self, at: &Address, reason: String) {
        self.keep(at, Contact::Silent(reason));
    }

    fn keep(&self, at: &Address, contact: Contact) {
        self.0.lock().insert((Arc::clone(&at.host), at.port), contact);
    }

    /// Clears all recorded outcomes.
    pub(super) fn forget(&self) {
        self.0.lock().clear();
    }

    /// Whether the last message to this address was not answered.
    pub(super) fn is_silent(&self, host: &Arc<str>, port: u16) -> bool {
        matches!(self.0.lock().get(&(Arc::clone(host), port)), Some(Contact::Silent(_)))
    }

    /// Whether the controller at `at` refused the last request because its metadata log has a different history.
    pub(super) fn has_other_history(&self, at: &Address) -> bool {
        self.0.lock().get(&(Arc::clone(&at.host), at.port)) == Some(&Contact::Refused(OTHER_HISTORY))
    }

    /// Whether any controller refused its last request because its metadata log has a different history.
    pub fn has_met_other_history(&self) -> bool {
        self.0.lock().values().any(|contact| *contact == Contact::Refused(OTHER_HISTORY))
    }

    /// Returns the first address in `asked` if all of them reported a different cluster id.
    pub fn of_another_cluster(&self, asked: &[(Arc<str>, u16)]) -> Option<(Arc<str>, u16)> {
        let contacts = self.0.lock();
        let refusal = Contact::Refused(ErrorCode::InconsistentClusterId);
        let all = asked.iter().all(|at| contacts.get(at) == Some(&refusal));
        if all { asked.first().cloned() } else { None }
    }

    /// Describes the controllers that did not respond or that refused this node. The text is empty if there are none.
    pub fn complaints(&self) -> String {
        let mut text = String::new();
        for ((host, port), contact) in &*self.0.lock() {
            let said = match contact {
                Contact::Answered => continue,
                Contact::Silent(reason) => format!("does not answer ({reason})"),
                Contact::Refused(ErrorCode::InconsistentClusterId) => {
                    "belongs to another cluster (INCONSISTENT_CLUSTER_ID)".to_owned()
                }
                Contact::Refused(OTHER_HISTORY) => "has another history of the metadata log".to_owned(),
                Contact::Refused(code) => format!("refuses this node ({code})"),
            };
            let between = if text.is_empty() { "" } else { ", " };
            write!(text, "{between}{host}:{port} {said}").expect("a string takes all");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::NodeId;

    use super::*;

    fn at(port: u16) -> Address {
        Address { id: NodeId(i32::from(port)), host: "node".into(), port }
    }

    #[test]
    fn silent_and_refusing_controllers_are_reported() {
        let contacts = Contacts::default();
        assert_eq!(contacts.complaints(), "");
        contacts.answered(&at(1), ErrorCode::FencedLeaderEpoch);
        contacts.silent(&at(2), "refused".to_owned());
        contacts.answered(&at(3), ErrorCode::InconsistentClusterId);
        assert_eq!(
            contacts.complaints(),
            "node:2 does not answer (refused), node:3 belongs to another cluster (INCONSISTENT_CLUSTER_ID)"
        );
        contacts.answered(&at(2), ErrorCode::None);
        assert!(!contacts.complaints().contains("node:2"), "it has answered since");
    }

    #[test]
    fn it_is_another_cluster_only_if_all_that_were_asked_say_so() {
        let contacts = Contacts::default();
        let asked = [("node".into(), 1), ("node".into(), 2)];
        // This node's own address, which may be among the bootstrap servers.
        contacts.answered(&at(3), ErrorCode::None);
        assert_eq!(contacts.of_another_cluster(&[]), None);
        contacts.answered(&at(1), ErrorCode::InconsistentClusterId);
        assert_eq!(contacts.of_another_cluster(&asked), None, "the other was not asked yet");
        contacts.silent(&at(2), "refused".to_owned());
        assert_eq!(contacts.of_another_cluster(&asked), None, "the other may be the right one");
        contacts.answered(&at(2), ErrorCode::InconsistentClusterId);
        assert_eq!(contacts.of_another_cluster(&asked), Some(("node".into(), 1)));
    }
}
