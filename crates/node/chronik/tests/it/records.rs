//! `produce` and `consume` on an ordinary day: small limits, other partitioners, and topics that change meanwhile.

use std::io::BufReader;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::node::{Node, data_dir, lines, wait_until};

fn run(node: &Node, command: &str, input: &str) -> String {
    node.run(&command.split(' ').collect::<Vec<_>>(), input)
}

fn refusal(node: &Node, command: &str, input: &str) -> String {
    let output = node.try_run(&command.split(' ').collect::<Vec<_>>(), input);
    assert_eq!(output.status.code(), Some(1), "{command}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn batches_fit_the_topic_and_a_failure_names_its_lines() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    run(&node, "topic create small -p 1 -c max.message.bytes=2000", "");
    let fitting = (0..200).map(|number| format!("{number:0300}\n")).collect::<Vec<_>>().concat();
    run(&node, "produce small", &fitting);
    assert_eq!(run(&node, "consume small", ""), fitting);
    let said = refusal(&node, "produce small", &format!("a\nb\n{}\nc\n", "x".repeat(3000)));
    assert!(said.contains("stored: lines 1-2; not stored: lines 3 to the end"), "{said}");
    assert_eq!(run(&node, "consume small --from -2", ""), "a\nb\n");
}

#[test]
fn an_import_and_a_tombstone_find_their_keys_partition() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    run(&node, "topic create orders copy -p 3", "");
    run(&node, "topic create narrow -p 1", "");
    let keyed = (0..30).map(|number| format!("k{number}:v\n")).collect::<Vec<_>>().concat();
    run(&node, "produce orders -k : --partitioner crc32", &keyed);
    let export = run(&node, "consume orders -o json", "") + "\n";
    let places = |topic: &str| {
        let printed = run(&node, &format!(r"consume {topic} --print key,partition --separator \t"), "");
        let mut places: Vec<String> = printed.lines().map(String::from).collect();
        places.sort();
        places.dedup();
        places
    };
    run(&node, "produce copy --json", &export);
    assert_eq!(places("copy"), places("orders"));
    assert!(places("copy")[0].starts_with("k0\t"));
    assert!(refusal(&node, "produce narrow --json", &export).contains("--partitioner murmur2"));
    run(&node, "produce narrow --json --partitioner murmur2", &export);

    let said = refusal(&node, "produce copy -k : --null v", &keyed);
    assert!(said.contains("consume copy --key k0 --print partition"), "{said}");
    run(&node, "produce copy -k : --null v --partitioner librdkafka", &keyed);
    assert_eq!(places("copy"), places("orders"));
}

#[test]
fn a_follower_finds_new_partitions_and_topics() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    run(&node, "produce shop-1", "first\n");
    let mut command = Command::new(env!("CARGO_BIN_EXE_chronik"));
    command.args(["consume", "shop-*", "--idle-timeout", "1m", "-n", "3", "-b", &node.address]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let printed = lines(BufReader::new(child.stdout.take().unwrap()));
    let next = || printed.recv_timeout(Duration::from_mins(1)).unwrap();
    assert_eq!(next(), "first");
    run(&node, "topic alter shop-1 --partitions 2", "");
    wait_until("the new partition", || {
        node.try_run(&["produce", "shop-1", "-p", "1"], "second\n").status.success()
    });
    assert_eq!(next(), "second");
    run(&node, "produce shop-2", "third\n");
    assert_eq!(next(), "third");
    assert!(child.wait().unwrap().success());
}

#[test]
fn records_that_were_deleted_unread_are_reported() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    run(&node, "produce events", &"x\n".repeat(100));
    run(&node, "consume events --group slow -n 10", "");
    run(&node, "topic trim events --before -50 --execute", "");
    let lag: Value = serde_json::from_str(&run(&node, "group lag slow -o json", "")).unwrap();
    assert_eq!((&lag[0]["lag"], &lag[0]["deletedUnread"]), (&90.into(), &40.into()));
    let output = node.try_run(&["consume", "events", "--from", "10"], "");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "x\n".repeat(50));
    assert!(String::from_utf8_lossy(&output.stderr).contains("offsets 10 to 49 of events-0 were deleted"));
}

#[test]
fn a_topic_that_will_not_be_created_is_reported() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &["auto.create.topics.enable=false"]);
    assert!(refusal(&node, "produce oders", "x\n").contains("`chronik topic create oders`"));
}

#[test]
fn a_time_before_1970_is_before_every_record() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    run(&node, "produce orders", "tea\n");
    for time in ["1969-12-31T23:59:59.999Z", "1970-01-01T00:00+02:00"] {
        assert_eq!(run(&node, &format!("consume orders --from {time}"), ""), "tea\n");
        run(&node, &format!("topic trim orders --before {time} --execute"), "");
        assert_eq!(run(&node, "consume orders", ""), "tea\n");
    }
}
