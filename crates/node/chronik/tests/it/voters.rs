//! Tests adding and removing voters in a real dynamic quorum, whose voter set is stored in the log.

use std::path::Path;

use crate::node::{Node, chronik, free_ports, wait_until};

/// Formats and starts node `id`, with node 1 as its quorum bootstrap server.
fn member(root: &Path, id: usize, ports: &[u16]) -> Node {
    let dir = root.join(id.to_string());
    let settings = [
        format!("node.id={id}"),
        "cluster.id=AAAAAAAAQACAAAAAAAAAAQ".to_owned(),
        "process.roles=broker,controller".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers=localhost:{}", ports[0]),
        format!("listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:{}", ports[id - 1]),
        format!("log.dirs={}", dir.display()),
    ];
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let quorum = if id == 1 { "--standalone" } else { "--no-initial-controllers" };
    let sets = settings.iter().flat_map(|setting| ["--set", setting]);
    let formatted = chronik(&["format", quorum].into_iter().chain(sets).collect::<Vec<_>>(), "");
    assert!(formatted.status.success(), "{}", String::from_utf8_lossy(&formatted.stderr));
    Node::start(&dir, &settings)
}

#[test]
fn a_leader_that_knows_only_itself_is_removed_and_finds_its_successor() {
    let dir = tempfile::tempdir().unwrap();
    let ports = free_ports(2);
    let one = member(dir.path(), 1, &ports);
    let _two = member(dir.path(), 2, &ports);
    let address = format!("localhost:{}", ports[1]);
    let added = one.run(&["cluster", "add-voter", "2", "--address", &address], "");
    assert!(added.contains("voters are [1, 2]"), "{added}");
    let refused = one.try_run(&["cluster", "unregister", "1", "--controller"], "");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("controller 1 is a voter"), "{refused:?}");
    let removed = one.run(&["cluster", "remove-voter", "1"], "");
    assert!(removed.contains("voters are [2]"), "{removed}");
    one.run(&["topic", "create", "orders"], "");
    let unregistered = one.run(&["cluster", "unregister", "1", "--controller"], "");
    assert_eq!(unregistered, "controller 1 is no longer registered\n");
    // `__meta` gets a replica on the second broker meanwhile.
    wait_until("the cluster is healthy", || one.try_run(&["cluster", "status"], "").status.success());
    let status = one.run(&["cluster", "status"], "");
    assert!(status.contains("controller  2,"), "{status}");
}
