//! Tests `chronik dev`: starting a cluster without setup, its first acknowledged record, and the cleanup afterwards.
//!
//! `cargo test --release -p chronik --test it dev:: -- --nocapture` prints the time to the first record and the memory
//! used.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::dev_cluster::Cluster;
use crate::node::chronik;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

#[test]
fn a_temporary_cluster_starts_and_cleans_up() {
    let cluster = Cluster::start(&["--log", "info"]);
    let ready = cluster.began.elapsed();
    let idle_kb = cluster.resident_kb();
    let before = Instant::now();
    let written = cluster.run(&["produce", "orders", "-o", "json"], "first\n");
    assert_eq!(serde_json::from_str::<Value>(&written).unwrap()["records"], 1);
    eprintln!(
        "three nodes ready after {} ms with {idle_kb} kB resident; the first record was acknowledged at replication \
         factor 3 {} ms later, {} ms after the beginning, with {} kB resident",
        ready.as_millis(),
        before.elapsed().as_millis(),
        cluster.began.elapsed().as_millis(),
        cluster.resident_kb(),
    );
    let described: Value =
        serde_json::from_str(&cluster.run(&["topic", "describe", "orders", "-o", "json"], "")).unwrap();
    let replicas = &described[0]["partitions"][0]["replicas"];
    assert_eq!(replicas.as_array().unwrap().len(), 3, "a topic has three replicas when nobody says anything");
    assert_eq!(cluster.run(&["consume", "orders"], ""), "first\n");
    let dir = cluster.printed["dataDir"].as_str().unwrap().to_owned();
    assert!(Path::new(&dir).join("node-3/meta.properties").exists());
    let log = cluster.stop();
    assert!(!Path::new(&dir).exists(), "the data is gone with the cluster");
    for line in &log {
        assert!(!line.contains(" WARN ") && !line.contains(" ERROR "), "{line}");
        let spoken = (1..=3).any(|id| line.contains(&format!("node{{id={id}}}: ")));
        assert!(spoken || line.contains("stopped cleanly"), "who speaks? {line}");
    }
}

#[test]
fn a_cluster_with_a_data_dir_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("kept");
    let data = ["--data-dir", root.to_str().unwrap(), "--nodes", "2"];
    let cluster = Cluster::start(&data);
    cluster.run(&["produce", "orders"], "first\n");
    let id = cluster.printed["clusterId"].clone();
    cluster.stop();
    let cluster = Cluster::start(&data);
    assert_eq!((&cluster.printed["clusterId"], &cluster.printed["temporary"]), (&id, &false.into()));
    assert_eq!(cluster.run(&["consume", "orders"], ""), "first\n");
    cluster.stop();
    let other = chronik(&["dev", "--data-dir", root.to_str().unwrap()], "");
    assert!(String::from_utf8_lossy(&other.stderr).contains("holds a cluster of 2 nodes"));
}

#[test]
fn a_command_has_a_cluster_for_as_long_as_it_runs() {
    let run = |script: &str| {
        let script = script.replace("chronik", env!("CARGO_BIN_EXE_chronik"));
        let output =
            chronik(&["dev", "--port", "0", "--nodes", "2", "--", "sh", "-c", &script], "from stdin\n");
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let (code, printed, log) = run("chronik produce orders > /dev/null && chronik consume orders && exit 7");
    assert_eq!((code, printed.as_str(), log.as_str()), (Some(7), "from stdin\n", "created topic orders\n"));
    let (code, printed, _) = run("echo $BOOTSTRAP_SERVERS $KAFKA_BOOTSTRAP_SERVERS; kill -KILL $$");
    let servers: Vec<&str> = printed.split_whitespace().collect();
    assert!(servers[0].starts_with("localhost:") && servers[0] == servers[1], "{printed}");
    assert_eq!(code, Some(128 + 9));
    let missing = chronik(&["dev", "--port", "0", "--nodes", "1", "--", "no-such-program"], "");
    assert_eq!(missing.status.code(), Some(127));
    assert!(String::from_utf8_lossy(&missing.stderr).starts_with("error: run no-such-program: "));
}

#[test]
fn signals_are_passed_on_to_the_command() {
    let script = "trap 'echo told; exit 3' TERM; echo ready; while :; do sleep 0.01; done";
    let mut child = Command::new(env!("CARGO_BIN_EXE_chronik"))
        .args(["dev", "--port", "0", "--nodes", "1", "--", "sh", "-c", script])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("ready"));
    kill_process(Pid::from_raw(child.id().cast_signed()).unwrap(), Signal::TERM).unwrap();
    assert_eq!(lines.next().as_deref(), Some("told"));
    assert_eq!(child.wait().unwrap().code(), Some(3));
}

#[test]
fn a_cluster_that_is_stopped_while_it_starts_leaves_nothing_behind() {
    // Each count of log lines sends the signal at another point of the start.
    for count in (1..60).step_by(4) {
        let temporary = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_chronik"));
        command.args(["dev", "--port", "0", "--log", "info"]).env("TMPDIR", temporary.path());
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
        lines
            .by_ref()
            .filter(|line| line.contains("node{id="))
            .take(count)
            .find(|line| line.contains(": ready"));
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        let rest: Vec<String> = lines.collect();
        assert_eq!(child.wait().unwrap().code(), Some(0), "after {count} lines: {rest:#?}");
        assert_eq!(temporary.path().read_dir().unwrap().count(), 0, "after {count} lines: {rest:#?}");
    }
}

#[test]
fn a_cluster_on_another_port_says_so_and_logs_nothing_else() {
    // Ignore an error: the port is then taken by another program, which serves the test just as well.
    let _taken = std::net::TcpListener::bind("127.0.0.1:9092");
    let mut command = Command::new(env!("CARGO_BIN_EXE_chronik"));
    command.args(["dev", "--nodes", "1"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address = lines.find_map(|line| Some(line.split_once("bootstrap servers: ")?.1.to_owned())).unwrap();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let rest: String = lines.collect();
    let log = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    let has_moved = address != "localhost:9092";
    assert_eq!(
        log.contains(&format!("port 9092 is in use, so this cluster is at {address}")),
        has_moved,
        "{log}"
    );
    assert_eq!(rest.contains("export CHRONIK_BOOTSTRAP_SERVER="), has_moved, "{rest}");
    assert!(!log.contains(" INFO "), "{log}");
}

#[test]
fn invalid_options_are_rejected() {
    let refused = |arguments: &[&str]| {
        let output = chronik(&[&["dev"], arguments].concat(), "");
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refused(&["--nodes", "10"]).contains("10 is not in 1..=9"));
    assert!(refused(&["--set", "node.id=7"]).contains("decides this itself"));
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    assert!(refused(&["--nodes", "1", "--port", &port]).contains("is a broker running there?"));
}

#[test]
fn a_secure_cluster_requires_a_login() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("kept");
    let data = ["--data-dir", root.to_str().unwrap(), "--secure"];
    // A first start that fails must not leave credentials behind for a user that the cluster does not have.
    assert!(!chronik(&[&["dev", "--set", "num.partitions=many"], &data[..]].concat(), "").status.success());
    let cluster = Cluster::start(&data);
    let config = cluster.printed["commandConfig"].as_str().unwrap().to_owned();
    let by_file = |command: &'static str| [command, "orders", "--command-config", &config];
    cluster.run(&by_file("produce"), "first\n");
    let servers = cluster.printed["bootstrapServers"].as_str().unwrap();
    let refused = chronik(&["topic", "list", "-b", servers, "--timeout", "3"], "");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("the listener uses TLS"), "{refused:?}");
    cluster.stop();
    let cluster = Cluster::start(&data);
    assert_eq!(cluster.run(&by_file("consume"), ""), "first\n");
    cluster.stop();
}
