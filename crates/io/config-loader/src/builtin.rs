//! The built-in settings of a node that is started without configuration. Such a node listens on the loopback interface
//! only.
//!
//! These form the lowest layer. They are dropped when a file is given or a quorum is configured: Kafka's own defaults
//! and requirements apply then, and a replication factor of 1 for internal topics would be dangerous.

use super::settings::Settings;

/// The built-in keys and their values.
pub(crate) const BUILTIN: &[(&str, &str)] = &[
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
    ("controller.listener.names", "CONTROLLER"),
    ("log.dirs", "./chronik-data"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("chronik.http.listener", "localhost:9404"),
];

/// Adds a controller listener on an ephemeral port if the user has overridden `listeners` with client listeners only.
pub(super) fn keep_controller(settings: &mut Settings) {
    if !settings.contains_key("controller.listener.names")
        && let Some((listeners, _)) = settings.get_mut("listeners")
        && !listeners.contains("CONTROLLER:")
    {
        listeners.push_str(",CONTROLLER://localhost:0");
    }
}

/// The keys that make a node part of a configured quorum, and so disable the built-in settings.
pub(crate) const QUORUM: &[&str] = &["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
