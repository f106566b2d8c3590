//! `chronik apply`.

use crate::node::{Node, data_dir};

#[test]
fn a_file_is_applied_once_and_a_mistake_changes_nothing() {
    let (dir, data) = data_dir();
    let node = Node::start(&data, &[]);
    let file = dir.path().join("declared.yaml");
    let apply = |text: &str, options: &[&str]| {
        std::fs::write(&file, text).unwrap();
        let output = node.try_run(&[&["apply", file.to_str().unwrap()], options].concat(), "");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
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
    ] {
        let said = apply(text, &[]);
        assert!(said.starts_with("error") && said.contains(words), "{said}");
    }
    assert!(!node.run(&["topic", "list"], "").contains("new"));
}
