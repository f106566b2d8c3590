//! Tests what follows a restore from a copy of a node's directory.

use std::process::Command;

use serde_json::Value;

use crate::node::{Node, data_dir, wait_until};

fn run(node: &Node, line: &str) -> String {
    node.run(&line.split(' ').collect::<Vec<_>>(), "")
}

/// Produces a record, has the table on, and waits until it has `rows`.
fn add_row(node: &Node, topic: &str, rows: u64) {
    node.run(&["produce", topic], "row\n");
    run(node, &format!("topic alter {topic} --set chronik.table=append"));
    wait_until(&format!("{topic} has {rows} rows"), || {
        let described = node.try_run(&["table", "describe", topic, "-o", "json"], "").stdout;
        serde_json::from_slice::<Value>(&described).is_ok_and(|table| table["rows"] == rows)
    });
}

#[test]
fn tables_go_on_from_the_bucket_and_miss_no_new_record() {
    let (dir, data) = data_dir();
    let [bucket, backup] = ["bucket", "backup"].map(|name| dir.path().join(name));
    std::fs::create_dir(&bucket).unwrap();
    let store = format!("chronik.tier.url=file://{}", bucket.display());
    let node = Node::start(&data, &[&store]);
    run(&node, "topic create older newer -c chronik.table.interval.ms=100 -c chronik.table.value=string");
    add_row(&node, "older", 1);
    // So after the restore, the topic has a new record before the table reads it.
    run(&node, "topic alter older --unset chronik.table");
    node.stop();
    assert!(Command::new("cp").arg("-a").args([&data, &backup]).status().unwrap().success());

    let node = Node::start(&data, &[&store]);
    for (topic, rows) in [("older", 2), ("older", 3), ("newer", 1), ("newer", 2)] {
        add_row(&node, topic, rows);
    }
    node.kill();

    let node = Node::start(&backup, &[&store]);
    add_row(&node, "older", 4);
    add_row(&node, "newer", 3);
}
