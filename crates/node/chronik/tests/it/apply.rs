//! `chronik apply`.

use std::path::Path;

use crate::node::{Node, data_dir, free_ports};

/// Applies a file with this text, and returns all that the command has printed.
fn apply(node: &Node, dir: &Path, text: &str, options: &[&str]) -> String {
    let file = dir.join("declared.yaml");
    std::fs::write(&file, text).unwrap();
    let output = node.try_run(&[&["apply", file.to_str().unwrap()], options].concat(), "");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn a_file_is_applied_once_and_a_mistake_changes_nothing() {
    let (dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    let apply = |text: &str, options: &[&str]| apply(&node, dir.path(), text, options);
    let orders = "topics: [{name: orders, partitions: 2, config: {retention.ms: 1h, preallocate: false}}]";
    let created =
        "+ topic orders: partitions 2, replication factor 1, preallocate=false, retention.ms=3600000\n";
    assert!(apply(orders, &["--dry-run"]).starts_with(created));
    assert_eq!(apply(orders, &[]), created);
    assert_eq!(apply(orders, &[]), "nothing to change\n");
    assert_eq!(
        apply(&orders.replace('2', "3").replace("1h", "60000"), &[]),
        "~ topic orders: partitions 2 -> 3\n~ topic orders: retention.ms 3600000 -> 60000\n"
    );
    for (text, words) in [
        ("topics: [{name: new}, {name: orders, partitions: 1}]", "cannot shrink"),
        ("topics: [{name: new}, {name: new}]", "declared twice"),
        ("topics: [{name: new, partition: 1}]", "unknown field `partition`"),
        ("topics: [{name: new}]\nusers: [{name: a, passwordFile: none}]", "none"),
        ("topics: [{name: new}, {name: orders, config: {retention.ms: -7}}]", "use -1 or more"),
        ("topics: [{name: new}]\nqueues: [{name: q, topics: [none]}]", "does not exist"),
        ("topics: [{name: new}]\nqueues: [{name: q, config: {share.limit: 1}}]", "no group setting"),
        ("topics: [{name: new}]\nquotas: [{user: a, limits: {rate: 1}}]", "is not a quota"),
    ] {
        let said = apply(text, &[]);
        assert!(said.starts_with("error") && said.contains(words), "{said}");
    }
    assert!(!node.run(&["topic", "list"], "").contains("new"));
}

const SHOP: &str = "
topics: [{name: shop.jobs, config: {retention.ms: 1h}}]
schemas:
  - {subject: shop.item, file: item.avsc}
  - {subject: shop.jobs-value, file: job.avsc, compatibility: full, references: [Item=shop.item]}
queues: [{name: shop.workers, topics: [shop.jobs], config: {share.delivery.count.limit: 3}}]
users: [{name: shop.app, passwordFile: password}]
quotas: [{user: shop.app, clientId: '*', limits: {producer_byte_rate: 1MB}}]
acls: [{user: shop.app, operations: [read], resource: 'topic:shop.*'}]
";

#[test]
fn every_kind_is_declared_and_pruned_only_on_request() {
    let (dir, data) = data_dir();
    let node = Node::start(
        &data,
        &[
            &format!("chronik.registry.listener=localhost:{}", free_ports(1)[0]),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS;User:shop.broker",
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
        ],
    );
    let apply = |text: &str, options: &[&str]| apply(&node, dir.path(), text, options);
    let write = |name, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    let job = |fields| {
        format!(r#"{{"type":"record","name":"Job","fields":[{{"name":"item","type":"Item"}}{fields}]}}"#)
    };
    write("item.avsc", r#"{"type":"record","name":"Item","fields":[]}"#);
    write("job.avsc", &job(""));
    write("password", "secret");
    assert_eq!(
        apply(SHOP, &[]),
        "+ topic shop.jobs: partitions 1, replication factor 1, retention.ms=3600000\n\
         + schema shop.item\n\
         ~ schema shop.jobs-value: compatibility (default) -> FULL\n\
         + schema shop.jobs-value\n\
         + queue shop.workers: reads shop.jobs, share.delivery.count.limit (default) -> 3\n\
         + user shop.app\n\
         + quota of user shop.app, every other client-id: producer_byte_rate=1000000\n\
         + ACL: User:shop.app may read topic:shop.*\n"
    );
    // Without a login, the command cannot tell whether a password has changed.
    let shop = SHOP.replace("users:", "#");
    node.run(&["produce", "shop.jobs"], "a\n");
    assert_eq!(
        apply(&shop, &["--prune", "topics,schemas,queues,quotas,acls,settings"]),
        "nothing to change\n"
    );
    assert_eq!(node.run(&["consume", "shop.jobs", "--share", "shop.workers", "-n", "1"], ""), "a\n");

    write("job.avsc", &job(r#",{"name":"count","type":"int"}"#));
    assert!(apply(&shop.replace("1h", "2h"), &[]).starts_with("error"));
    write("job.avsc", &job(r#",{"name":"count","type":"int","default":1}"#));
    assert_eq!(
        apply(&shop.replace("retention.ms: 1h", "").replace("1MB", "5"), &["--prune", "settings"]),
        "~ topic shop.jobs: retention.ms 3600000 -> (default)\n\
         ~ schema shop.jobs-value: a new version\n\
         ~ quota of user shop.app, every other client-id: producer_byte_rate 1000000 -> 5\n"
    );

    node.run(&["topic", "create", "other"], "");
    apply("users: [{name: shop.broker, passwordFile: password}]", &[]);
    let empty = "{topics: [], schemas: [], queues: [], users: [], quotas: [], acls: []}";
    let all = ["--prune", "topics,schemas,queues,users,quotas,acls"];
    assert_eq!(apply(empty, &[]), "nothing to change\n");
    assert!(apply("topics: []", &all).contains("has no list of schemas"));
    let only_the_queue = "{topics: [], queues: [{name: shop.workers}]}";
    assert_eq!(apply(only_the_queue, &["--prune", "topics", "--prefix", "shop."]), "nothing to change\n");
    let pruned = apply(empty, &[&all[..], &["--prefix", "shop."]].concat());
    let kinds: Vec<&str> = pruned.lines().map(|line| line.split(" of ").next().unwrap()).collect();
    assert_eq!(
        kinds,
        [
            "- topic shop.jobs",
            "- schema shop.jobs-value",
            "- schema shop.item",
            "- queue shop.workers",
            "- user shop.app",
            "- quota",
            "- ACL: User:shop.app may read topic:shop.*"
        ]
    );
    assert_eq!(apply(empty, &all), "- topic other\n");
}
