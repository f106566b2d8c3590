//! When a new process may take a registered broker's place. A copy of a running broker has its log directories, and
//! perhaps its address, so neither shows that the broker has ended.

use std::sync::Arc;

use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_types::{BrokerEpoch, ErrorCode};
use chronik_wire::Listener;
use chronik_wire::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};
use uuid::Uuid;

use crate::absence::{register_as, registration};
use crate::support::{Client, TestEnv, node_and_tasks};

const REFUSED: ErrorCode = ErrorCode::DuplicateBrokerRegistration;

/// A controller that has just started, and has not yet heard from broker 2.
struct NewController {
    node: Arc<Node>,
    tasks: Arc<TestEnv>,
    heartbeat: BrokerHeartbeatRequest,
}

impl NewController {
    fn start() -> NewController {
        let disk = MemoryDisk::new(1);
        let (node, tasks) = node_and_tasks(&disk, &[]);
        let heartbeat = register_as(&node, &mut Client::with_tasks(&node, Listener::Controller, &tasks), 2);
        tasks.end_spawned();
        drop((node, tasks));
        disk.crash();
        let (node, tasks) = node_and_tasks(&disk, &[]);
        NewController { node, tasks, heartbeat }
    }

    /// Sends a heartbeat of the registered process, and returns its connection.
    fn hear_original(&self) -> Client {
        let mut original = Client::with_tasks(&self.node, Listener::Controller, &self.tasks);
        let answer = original.call(1, &self.heartbeat);
        assert_eq!((answer.error_code, answer.is_fenced), (ErrorCode::None, false));
        original
    }

    /// Registers another process with the same directory and address.
    fn register(&self, previous_broker_epoch: BrokerEpoch) -> ErrorCode {
        let incarnation_id = Uuid::from_u128(77);
        let request = BrokerRegistrationRequest {
            incarnation_id,
            previous_broker_epoch,
            ..registration(&self.node, 2)
        };
        Client::with_tasks(&self.node, Listener::Controller, &self.tasks).call(4, &request).error_code
    }

    fn register_copy_after(&self, ms: u64) -> ErrorCode {
        self.tasks.pass(ms);
        // The controller's own broker sends its heartbeat.
        self.tasks.wake_all();
        self.register(BrokerEpoch(-1))
    }
}

#[test]
fn a_copy_that_reaches_a_new_controller_first_does_not_displace_the_broker() {
    let controller = NewController::start();
    assert_eq!(controller.register_copy_after(0), REFUSED);
    assert_eq!(controller.register_copy_after(2500), REFUSED);
    let _connection = controller.hear_original();
    assert_eq!(controller.register_copy_after(5000), REFUSED);
}

#[test]
fn a_copy_does_not_displace_a_broker_that_reconnects() {
    let controller = NewController::start();
    let connection = controller.hear_original();
    controller.tasks.pass(5000);
    drop(connection);
    assert_eq!(controller.register_copy_after(2500), REFUSED);
    controller.hear_original();
}

#[test]
fn a_successor_waits_three_seconds_and_not_for_the_session() {
    assert_eq!(NewController::start().register_copy_after(3000), ErrorCode::None);
}

#[test]
fn a_successor_of_a_process_that_stopped_cleanly_does_not_wait() {
    let controller = NewController::start();
    assert_eq!(controller.register(controller.heartbeat.broker_epoch), ErrorCode::None);
}
