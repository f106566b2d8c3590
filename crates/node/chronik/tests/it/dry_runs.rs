//! Commands that must leave the cluster as it is.

use serde_json::Value;

use crate::node::{Node, data_dir, wait_until};

#[test]
fn a_dry_run_is_checked_and_changes_nothing() {
    let (_dir, data) = data_dir();
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let node =
        Node::start(&data, &[authorizer, "super.users=User:ANONYMOUS", "offsets.topic.num.partitions=1"]);
    let run = |line: &str| node.run(&line.split(' ').collect::<Vec<_>>(), "");
    run("topic create orders");
    run("group reset billing --topic orders --to-earliest --execute");
    run("acl add bob read topic:orders");
    wait_until("the ACL is listed", || run("acl list").contains("bob"));
    let state = || ["topic describe orders", "config describe", "acl list", "group list"].map(run);
    let before = state();
    for line in [
        "topic alter orders --partitions 3 --set retention.ms=1h",
        "config set log.retention.ms=1h",
        "group delete billing --yes",
        "acl add bob write topic:orders",
        "acl delete bob read topic:orders",
    ] {
        assert!(run(&format!("{line} --dry-run")).contains("nothing was changed"), "{line}");
    }
    assert!(run("topic delete ord* --yes").contains("nothing was deleted"));
    for line in [
        "topic alter orders --set retention.mss=1",
        "topic alter orders --replication-factor 2",
        "group delete nobody",
        "acl delete bob write topic:orders",
    ] {
        let words: Vec<&str> = line.split(' ').chain(["--dry-run"]).collect();
        assert!(!node.try_run(&words, "").status.success(), "{line}");
    }
    assert_eq!(state(), before);
    assert_eq!(run("topic delete orders --yes"), "deleted topic orders\n");
}

#[test]
fn a_topic_that_exists_is_reported_as_it_is() {
    let (_dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    let create = |partitions: &str| -> Value {
        let words = ["topic", "create", "orders", "-p", partitions, "--if-not-exists", "-o", "json"];
        serde_json::from_str(&node.run(&words, "")).unwrap()
    };
    let first = create("3");
    wait_until("the topic is listed", || node.run(&["topic", "list"], "").contains("orders"));
    let second = create("5");
    assert_eq!(second[0]["existed"], true);
    for key in ["id", "partitions", "replicationFactor"] {
        assert_eq!(second[0][key], first[0][key], "{key}");
    }
}
