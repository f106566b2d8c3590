//! Tests what follows a restore from a copy of a node's directory, as docs/operate/backup.md describes it.

use std::path::PathBuf;
use std::process::Command;

use chronik_tier::restore::Saved;
use serde_json::Value;
use tempfile::TempDir;

use crate::node::{Node, chronik, data_dir, wait_until};

const TIERED: &str = "-p 1 -c remote.storage.enable=true -c local.retention.ms=1";
const TABLE: &str = "-c chronik.table.interval.ms=100 -c chronik.table.value=string";
pub const QUICK: [&str; 9] = [
    "chronik.tier.upload.interval.ms=100",
    "remote.log.manager.task.interval.ms=50",
    "log.retention.check.interval.ms=50",
    "chronik.tier.save.interval.ms=100",
    "chronik.tier.settle.ms=200",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.share.assignment.interval.ms=0",
];

/// The directories of one node: its data, a backup of that, and its bucket.
struct Site {
    _dir: TempDir,
    data: PathBuf,
    backup: PathBuf,
    bucket: PathBuf,
}

impl Site {
    fn new() -> Site {
        let (dir, data) = data_dir();
        let [bucket, backup] = ["bucket", "backup"].map(|name| dir.path().join(name));
        std::fs::create_dir(&bucket).unwrap();
        Site { _dir: dir, data, backup, bucket }
    }

    fn url(&self) -> String {
        format!("file://{}", self.bucket.display())
    }

    fn start(&self) -> Node {
        self.start_with(&[])
    }

    fn start_with(&self, settings: &[&str]) -> Node {
        let store = format!("chronik.tier.url={}", self.url());
        Node::start(&self.data, &[&QUICK[..], &[&store], settings].concat())
    }

    /// Stops the node, copies its data, and starts it again.
    fn back_up(&self, node: Node) -> Node {
        node.stop();
        assert!(Command::new("cp").arg("-a").args([&self.data, &self.backup]).status().unwrap().success());
        self.start()
    }

    /// Kills the node, and replaces its data with the backup.
    fn restore(&self, node: Node) {
        node.kill();
        std::fs::remove_dir_all(&self.data).unwrap();
        std::fs::rename(&self.backup, &self.data).unwrap();
    }

    /// Recovers the quorum of the stopped node, and starts it.
    fn recover(&self) -> Node {
        let dirs = format!("log.dirs={}", self.data.display());
        let recovered = chronik(&["cluster", "recover-quorum", "--set", &dirs, "--execute"], "");
        assert!(recovered.status.success(), "{recovered:?}");
        let node = self.start();
        says(&node, "cluster review-recovery", "has elected");
        node
    }

    /// Returns the records of a topic that the bucket has.
    fn uploaded(&self, topic: &str) -> String {
        String::from_utf8(chronik(&["tier", "cat", topic, "--url", &self.url()], "").stdout).unwrap()
    }

    /// Whether the records of some segment in the bucket contain `text`.
    fn has_object_with(&self, text: &str) -> bool {
        let mut grep = Command::new("grep");
        grep.args(["-rqs", "--include=*.log", text]).arg(&self.bucket).status().unwrap().success()
    }

    /// Produces a record, and waits until the bucket has it.
    fn upload(&self, node: &Node, topic: &str, record: &str) {
        node.run(&["produce", topic], record);
        wait_until("the record is in the bucket", || self.uploaded(topic).contains(record));
    }

    /// Waits until the start of the only tiered partition, as saved under the latest catalog, is `start`.
    fn await_saved_start(&self, start: i64) {
        // Each folder may have several objects, because a broker deletes the old one only after writing the next. Merge
        // them all.
        let merged = |folder: PathBuf| {
            let mut saved = Saved::default();
            for object in std::fs::read_dir(folder).ok()?.flatten() {
                saved.merge(Saved::decode("", &std::fs::read(object.path()).ok()?).ok()?);
            }
            Some(saved)
        };
        let saved_start = || {
            let folders = std::fs::read_dir(self.bucket.join(".chronik/saved")).ok()?.flatten();
            let all: Vec<_> = folders.map(|folder| merged(folder.path())).collect::<Option<_>>()?;
            let saved = all.into_iter().filter(|saved| saved.time > 0).max_by_key(|saved| saved.time)?;
            Some(saved.partitions.values().flat_map(|all| all.values()).map(|one| one.start).sum())
        };
        wait_until("the start is saved", || saved_start() == Some(start));
    }
}

fn run(node: &Node, line: &str) -> String {
    node.run(&line.split(' ').collect::<Vec<_>>(), "")
}

/// Returns all that a command prints, whether it fails or not.
fn said(node: &Node, line: &str, input: &str) -> String {
    let output = node.try_run(&line.split(' ').collect::<Vec<_>>(), input);
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Waits until a command prints `words`.
fn says(node: &Node, line: &str, words: &str) {
    wait_until(&format!("`{line}` says {words:?}"), || said(node, line, "").contains(words));
}

fn await_rows(node: &Node, topic: &str, rows: u64) {
    wait_until(&format!("{topic} has {rows} rows"), || {
        let described = node.try_run(&["table", "describe", topic, "-o", "json"], "").stdout;
        serde_json::from_slice::<Value>(&described).is_ok_and(|table| table["rows"] == rows)
    });
}

/// Produces a record, switches the topic's table on, and waits until the table has `rows` rows.
fn add_row(node: &Node, topic: &str, rows: u64) {
    node.run(&["produce", topic], "row\n");
    run(node, &format!("topic alter {topic} --set chronik.table=append"));
    await_rows(node, topic, rows);
}

#[test]
fn tables_go_on_from_the_bucket_and_miss_no_new_record() {
    let site = Site::new();
    let node = site.start();
    run(&node, &format!("topic create older newer {TABLE}"));
    add_row(&node, "older", 1);
    // Switch the table off, so that after the restore the topic gets a new record before the table reads it.
    run(&node, "topic alter older --unset chronik.table");
    let node = site.back_up(node);
    for (topic, rows) in [("older", 2), ("older", 3), ("newer", 1), ("newer", 2)] {
        add_row(&node, topic, rows);
    }
    site.restore(node);

    let node = site.start();
    add_row(&node, "older", 4);
    add_row(&node, "newer", 3);
}

#[test]
fn a_recovery_deletes_only_what_is_asked_or_confirmed() {
    let site = Site::new();
    // Retention does not run in this node, so the disk has records that have expired by its settings.
    let node = site.start_with(&["log.retention.check.interval.ms=3600000"]);
    run(&node, &format!("topic create purged {TIERED}"));
    run(&node, "topic create expired shortened -p 1 -c retention.ms=2");
    for topic in ["expired", "shortened"] {
        node.run(&["produce", topic], "old\n");
    }
    node.run(&["produce", "purged"], "first\n");
    node.stop();
    let node = site.start_with(&["log.retention.check.interval.ms=3600000"]);
    wait_until("the record is in the bucket", || site.uploaded("purged") == "first\n");
    node.stop();

    let node = site.recover();
    run(&node, "topic alter shortened --set retention.ms=1 --yes");
    says(&node, "why shortened 0", "retention.ms");
    run(&node, "topic delete purged --purge --execute");
    wait_until("the purge empties the bucket", || site.uploaded("purged").is_empty());
    assert_eq!(run(&node, "consume expired"), "old\n");
    let asked = said(&node, "cluster review-recovery --confirm", "");
    assert!(asked.contains("- expired: offsets 0 to 0 of partition 0 (retention.ms)"), "{asked}");

    run(&node, "cluster review-recovery --confirm --yes");
    says(&node, "why expired 0", "retention.ms");
    node.stop();
    assert!(run(&site.start(), "why expired").contains("retention.ms"));
}

#[test]
fn a_node_on_its_backup_leaves_the_later_segments_in_the_bucket() {
    let site = Site::new();
    let node = site.start();
    run(&node, &format!("topic create tiered {TIERED}"));
    site.upload(&node, "tiered", "first\n");
    says(&node, "consume tiered", "first");
    let node = site.back_up(node);
    site.upload(&node, "tiered", "second\n");
    site.restore(node);

    let node = site.start();
    assert_eq!(site.uploaded("tiered"), "first\nsecond\n");
    node.run(&["produce", "tiered"], "other\n");
    wait_until("the same offset is uploaded again", || site.has_object_with("other"));
    run(&node, "topic trim tiered --before end --execute");
    wait_until("the node has deleted its own segment", || !site.has_object_with("other"));
    let read = chronik(&["tier", "cat", "tiered", "--from", "1", "--url", &site.url()], "");
    assert_eq!(read.stdout, b"second\n", "{read:?}");
    says(&node, &format!("tier verify --url {}", site.url()), "foreign: tiered-");
}

#[test]
fn the_saved_start_of_a_lost_log_deletes_no_later_record() {
    for has_catalog_at_backup in [true, false] {
        let site = Site::new();
        let tier = |node: &Node| {
            run(
                node,
                "topic alter tiered --set remote.storage.enable=true --set remote.log.copy.disable=true --yes",
            );
            site.await_saved_start(0);
        };
        let node = site.start();
        run(&node, "topic create tiered -p 1");
        if has_catalog_at_backup {
            tier(&node);
        }
        let node = site.back_up(node);
        tier(&node);
        node.run(&["produce", "tiered"], "a\nb\nc\n");
        run(&node, "topic trim tiered --before end --execute");
        site.await_saved_start(3);
        site.restore(node);

        let node = site.start();
        node.run(&["produce", "tiered"], "new\n");
        tier(&node);
        node.stop();
        assert_eq!(run(&site.recover(), "consume tiered"), "new\n");
    }
}

#[test]
fn what_retention_deleted_stays_deleted_if_the_topic_is_tiered_at_the_next_start() {
    let site = Site::new();
    let node = site.start();
    let tiered = "-c remote.storage.enable=true -c remote.log.copy.disable=true";
    run(&node, &format!("topic create t -p 1 -c internal.segment.bytes=100 {tiered}"));
    for record in ["a\n", "b\n", "c\n"] {
        node.run(&["produce", "t"], record);
    }
    let node = site.back_up(node);
    let untiered = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true";
    run(&node, &format!("topic alter t {untiered} --set retention.bytes=1 --yes"));
    let second = site.data.join("t-0/00000000000000000001.log");
    wait_until("retention has removed two segments", || !second.exists());
    node.kill();
    let [current, old] = [&site.data, &site.backup].map(|dir| dir.join("__cluster_metadata-0"));
    std::fs::remove_dir_all(&current).unwrap();
    std::fs::rename(old, current).unwrap();

    assert_eq!(run(&site.recover(), "consume t"), "c\n");
}

#[test]
fn a_standby_takes_none_of_its_sources_segments_from_a_shared_bucket() {
    let site = Site::new();
    let standby = Site { bucket: site.bucket.clone(), ..Site::new() };
    let source = site.start();
    run(&source, &format!("topic create tiered {TIERED}"));
    source.run(&["produce", "tiered"], "copied\n");
    let node = standby.start();
    run(&node, &format!("mirror create old --source {}", source.address));
    run(&node, "mirror start old --topic tiered");
    says(&node, "consume tiered", "copied");
    run(&node, "mirror stop old --yes");
    run(&node, "topic alter tiered --set remote.storage.enable=true --yes");
    node.stop();
    source.stop();
    site.upload(&site.start(), "tiered", "not copied\n");

    let node = standby.start();
    node.run(&["produce", "tiered"], "own\n");
    node.stop();
    let node = standby.recover();
    assert_eq!(run(&node, "consume tiered"), "copied\nown\n");
    says(&node, "cluster review-recovery", "- tiered: files of partition 0 (in the bucket, and not served)");
}

#[test]
fn a_restore_with_every_service_serves_or_names_all_that_is_left() {
    let (_dir, source_data) = data_dir();
    let source = Node::start(&source_data, &[]);
    source.run(&["produce", "copied"], "early\n");
    let site = Site::new();
    let node = site.start();
    for line in [
        &format!("topic create orders {TIERED} {TABLE} -c chronik.table=append"),
        &format!("topic create stock -p 1 {TABLE} -c chronik.table=upsert -c cleanup.policy=compact"),
        &format!("mirror create old --source {}", source.address),
        "mirror start old --topic copied",
        "topic create jobs mails -p 1",
        "topic create later -p 1 -c chronik.schedule.target=mails",
        "group reset workers --share --topic jobs --to-earliest --execute",
    ] {
        run(&node, line);
    }
    let put = |node: &Node, record| node.run(&["produce", "stock", "--key-separator", ":"], record);
    node.run(&["produce", "orders"], "first\n");
    put(&node, "a:1\n");
    node.run(&["produce", "jobs"], "done\n");
    assert_eq!(run(&node, "consume jobs --share workers -n 1"), "done\n");
    node.run(&["produce", "jobs"], "open\n");
    node.run(&["produce", "later", "--delay", "1h", "--deliver-id", "reminder"], "pending\n");
    node.run(&["produce", "later", "--delay", "2s"], "due\n");
    await_rows(&node, "stock", 1);
    says(&node, "consume copied", "early");

    let node = site.back_up(node);
    run(&node, &format!("topic create newer {TIERED} {TABLE} -c chronik.table=append"));
    put(&node, "b:2\n");
    site.upload(&node, "orders", "second\n");
    site.upload(&node, "newer", "only in the bucket\n");
    for (topic, rows) in [("orders", 2), ("stock", 2), ("newer", 1)] {
        await_rows(&node, topic, rows);
    }
    site.restore(node);
    source.run(&["produce", "copied"], "late\n");
    run(&source, "topic trim copied --before 1 --execute");

    let node = site.recover();
    says(&node, "consume copied", "early\nlate\n");
    let unserved = "(in the bucket, and not served)";
    for named in [
        "- copied: offsets 0 to 0 of partition 0",
        &format!("- newer: files of partition 0, files of the table {unserved}"),
        "- stock: 1 row of the table",
    ] {
        says(&node, "cluster review-recovery", named);
    }
    let asked = said(&node, "cluster review-recovery --confirm", "");
    assert!(asked.contains(unserved) && !asked.contains("- orders"), "{asked}");
    says(&node, "doctor", "the table drops them and goes on after");
    await_rows(&node, "stock", 2);
    assert_eq!(site.uploaded("newer"), "only in the bucket\n");

    run(&node, "cluster review-recovery --confirm --yes");
    node.run(&["produce", "orders"], "third\n");
    assert_eq!(run(&node, "consume orders"), "first\nsecond\nthird\n");
    await_rows(&node, "orders", 3);
    await_rows(&node, "stock", 1);
    assert_eq!(run(&node, "consume jobs --share workers -n 1"), "open\n");
    says(&node, "consume mails --read-committed", "due\n");
    says(&node, "schedule describe later", "reminder");
    wait_until("the mirror follows its source's start", || run(&node, "consume copied") == "late\n");
}
