//! Tests `chronik salvage` on the files that a truncation leaves behind: the saved batches and their report.

use std::fs;

use crate::node::{Node, chronik, data_dir, wait_until};
use serde_json::Value;

const REPORT: &str = r#"{"topic":"orders","topicId":"AAAAAAAAQACAAAAAAAAAAQ","partition":0,"firstOffset":2,"endOffset":4,
    "highWatermark":3,"bytes":1,"firstEpoch":0,"lastEpoch":0,"leader":2,"leaderEpoch":7,
    "reason":"the leader's log differs from here on","timestamp":1700000000000}"#;

fn recover(data: &std::path::Path, arguments: &[&str]) -> String {
    let output = chronik(&[&["salvage", data.to_str().unwrap()], arguments].concat(), "");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn truncated_records_are_listed_printed_restored_and_deleted() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    assert_eq!(recover(&data, &[]), "no truncated records were found\n");
    node.run(&["produce", "orders", "-k", ":"], "a:0\nb:1\nc:2\nd:3\n");
    // Fake a truncation at offset 2, which removes the second half of the only batch.
    let folder = data.join("orders-0");
    let aside = folder.join("00000000000000000002-7.truncated");
    fs::copy(folder.join("00000000000000000000.log"), &aside).unwrap();
    fs::write(folder.join("00000000000000000002-7.truncated.json"), REPORT).unwrap();
    let listed: Value = serde_json::from_str(&recover(&data, &["-o", "json"])).unwrap();
    let one = &listed[0];
    assert_eq!((&one["topic"], &one["partition"], &one["leader"]), (&"orders".into(), &0.into(), &2.into()));
    assert_eq!(
        (&one["firstOffset"], &one["endOffset"], &one["committed"]),
        (&2.into(), &4.into(), &true.into())
    );
    let text = recover(&folder, &[]);
    assert!(text.contains("orders-0") && text.contains("2..3") && text.contains("2023-11-14"), "{text}");
    assert!(text.contains("the leader's log differs from here on"), "{text}");
    assert!(text.contains(" yes "), "{text}");
    // After a kill, the high watermark comes from the last checkpoint, so records above it may still have been
    // committed.
    let stale = REPORT.replace("\"highWatermark\":3", "\"highWatermark\":0");
    fs::write(folder.join("00000000000000000002-7.truncated.json"), stale).unwrap();
    let listed: Value = serde_json::from_str(&recover(&data, &["-o", "json"])).unwrap();
    assert_eq!(listed[0]["committed"], Value::Null);
    let text = recover(&folder, &[]);
    assert!(text.contains(" unknown ") && !text.contains(" no "), "{text}");
    let printed = recover(&data, &["--print"]);
    let rows: Vec<Vec<&str>> = printed.lines().map(|line| line.split('\t').collect()).collect();
    assert_eq!(
        rows.iter().map(|row| (row[2], row[4], row[5])).collect::<Vec<_>>(),
        [("2", "c", "2"), ("3", "d", "3")]
    );
    assert_eq!(recover(&data, &["--topic", "other", "--print"]), "");
    let written = recover(&data, &["--to", "restored", "-b", &node.address, "-o", "json"]);
    assert_eq!(serde_json::from_str::<Value>(&written).unwrap()["records"], 2);
    let shown = |topic: &str| node.run(&["consume", topic, "--print", "timestamp,key,value"], "");
    let restored = shown("restored");
    let original = shown("orders");
    assert_eq!(restored.lines().collect::<Vec<_>>(), original.lines().skip(2).collect::<Vec<_>>());
    assert!(aside.exists(), "it stays until it is deleted");
    recover(&data, &["--delete"]);
    assert_eq!(recover(&data, &[]), "no truncated records were found\n");
    assert_eq!(node.stop().0, Some(0));
}

#[test]
fn what_is_set_aside_is_counted_until_it_is_deleted() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    node.run(&["produce", "orders"], "kept\n");
    assert_eq!(node.stop().0, Some(0));
    let segment = data.join("orders-0/00000000000000000000.log");
    let stray = data.join("old-3.0123456789abcdef0123456789abcdef-stray");
    fs::create_dir(&stray).unwrap();
    fs::copy(&segment, stray.join("00000000000000000000.log")).unwrap();
    for folder in [&stray, &data.join("orders-0")] {
        fs::copy(&segment, folder.join("00000000000000000000-7.truncated")).unwrap();
    }
    let node = Node::start(&data, &["log.retention.check.interval.ms=50"]);
    let counts = |count: u32| {
        let page = node.page("/metrics");
        let sample = |name| format!("chronik_log_dir_{name}{{dir=\"{}\"}} {count}\n", data.display());
        page.contains(&sample("stray_logs")) && page.contains(&sample("truncated_files"))
    };
    wait_until("both are counted", || counts(1));
    assert_eq!(recover(&data, &["--topic", "old", "--print"]).matches("kept").count(), 2);
    assert_eq!(recover(&data, &["--delete"]), "deleted 2 files and 1 stray log\n");
    wait_until("none is left", || counts(0));
    assert_eq!(node.run(&["consume", "orders"], ""), "kept\n");
}
