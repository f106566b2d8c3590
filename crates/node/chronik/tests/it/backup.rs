//! Tests what follows a restore from a copy of a node's directory.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::node::{Node, chronik, data_dir, wait_until};

fn run(node: &Node, line: &str) -> String {
    node.run(&line.split(' ').collect::<Vec<_>>(), "")
}

fn back_up(node: Node, data: &Path, backup: &Path) {
    node.stop();
    assert!(Command::new("cp").arg("-a").args([data, backup]).status().unwrap().success());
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
    back_up(node, &data, &backup);

    let node = Node::start(&data, &[&store]);
    for (topic, rows) in [("older", 2), ("older", 3), ("newer", 1), ("newer", 2)] {
        add_row(&node, topic, rows);
    }
    node.kill();

    let node = Node::start(&backup, &[&store]);
    add_row(&node, "older", 4);
    add_row(&node, "newer", 3);
}

#[test]
fn a_recovery_serves_the_bucket_and_deletes_only_what_is_asked_or_confirmed() {
    let (dir, data) = data_dir();
    let [bucket, backup] = ["bucket", "backup"].map(|name| dir.path().join(name));
    std::fs::create_dir(&bucket).unwrap();
    let url = format!("file://{}", bucket.display());
    let store = format!("chronik.tier.url={url}");
    let quick = ["remote.log.manager.task.interval.ms=50", "log.retention.check.interval.ms=50"];
    let settings = [&store, quick[0], quick[1]];
    let records = |node: &Node, topic: &str| run(node, &format!("consume {topic}"));
    let add = |node: &Node, record: &str| {
        node.run(&["produce", "tiered"], record);
        wait_until("the record is in the bucket", || {
            let printed = chronik(&["tier", "cat", "tiered", "--url", &url], "").stdout;
            String::from_utf8_lossy(&printed).contains(record.trim())
        });
    };

    // Retention does not run in this node, so the backup has records that have expired by its settings.
    let node = Node::start(&data, &[&store, quick[0], "log.retention.check.interval.ms=3600000"]);
    run(&node, "topic create tiered -p 1 -c remote.storage.enable=true -c local.retention.ms=1");
    run(&node, "topic create expired shortened -p 1 -c retention.ms=2");
    for topic in ["expired", "shortened"] {
        node.run(&["produce", topic], "old\n");
    }
    node.run(&["produce", "tiered"], "first\n");
    back_up(node, &data, &backup);
    let node = Node::start(&data, &settings);
    add(&node, "second\n");
    node.kill();

    let dirs = format!("log.dirs={}", backup.display());
    let recovered = chronik(&["cluster", "recover-quorum", "--set", &dirs, "--execute"], "");
    assert!(recovered.status.success(), "{recovered:?}");
    let node = Node::start(&backup, &settings);
    wait_until("all have elected", || run(&node, "cluster review-recovery").contains("has elected"));
    assert_eq!(records(&node, "tiered"), "first\nsecond\n");

    run(&node, "topic alter shortened --set retention.ms=1 --yes");
    wait_until("the shorter retention applies", || run(&node, "why shortened 0").contains("retention.ms"));
    assert_eq!(records(&node, "expired"), "old\n");
    let asked = node.try_run(&["cluster", "recovery", "--confirm"], "");
    let asked = String::from_utf8_lossy(&asked.stderr);
    assert!(asked.contains("- expired: offsets 0 to 0 of partition 0 (retention.ms)"), "{asked}");

    run(&node, "cluster review-recovery --confirm --yes");
    wait_until("retention applies", || run(&node, "why expired 0").contains("retention.ms"));
    add(&node, "third\n");
    node.stop();
    let node = Node::start(&backup, &settings);
    assert!(run(&node, "why expired").contains("retention.ms"));
    assert!(records(&node, "tiered").starts_with("first\nsecond\n"));
    run(&node, "topic delete tiered --purge --execute");
    wait_until("the deletion is known", || node.try_run(&["why", "tiered"], "").status.success());
}
