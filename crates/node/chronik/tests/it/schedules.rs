//! Tests what the commands say about schedules.

use crate::node::{Node, data_dir, wait_until};

#[test]
fn an_id_with_different_keys_is_warned_of() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    let run = |line: &str, input| node.run(&line.split(' ').collect::<Vec<_>>(), input);
    let warns =
        || String::from_utf8_lossy(&node.try_run(&["doctor"], "").stdout).contains("with different keys");
    run("topic create mails", "");
    run("topic create later -p 2 -c chronik.schedule.target=mails", "");
    let produce = "produce later --delay 1h --deliver-id x --key-separator :";
    run(produce, "21:first\n");
    run(produce, "21:second\n");
    assert!(!warns());
    run(produce, "abc:third\n");
    wait_until("doctor warns", warns);
}
