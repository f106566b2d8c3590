//! Checks that shared mechanisms are not reimplemented: only the client builds Fetch, Produce and ListOffsets requests,
//! only `Backoff` implements exponential backoff, and ordered maps come from `chronik_types`. Code that can reach a log
//! waits for a disk only through `Disk` and the locks of `chronik_types`, which keep a thread for the other connections.
//!
//! The quorum and the replica fetcher are exempt, because they have their own protocols. So is a mirror: it fetches
//! like a replica, and forwards a batch once, leaving retries to the producer. The simulation, its operator, the
//! benchmark and tests are exempt because they must not share code with what they check.

use anyhow::Result;

use super::Finding;
use super::source::{Source, is_test_file, without_tests};
use super::statements::line_of;
use crate::repo::Repo;

const REQUESTS: [&str; 3] = ["FetchRequest", "ProduceRequest", "ListOffsetsRequest"];
/// The places that may build these requests. `wire` builds one when it decodes it.
const BUILDERS: [&str; 9] = [
    "crates/cluster/client/",
    "crates/services/mirror-service/src/copy/fetcher.rs",
    "crates/services/mirror-service/src/forward.rs",
    "crates/testing/sim-operator/",
    "crates/cluster/quorum/",
    "crates/cluster/raft/",
    "crates/testing/sim/",
    "crates/protocol/wire/",
    "/replication/fetcher.rs",
];
/// The places that may implement exponential backoff. `raft` cannot use `Backoff`, because it is below `runtime`.
const DOUBLERS: [&str; 3] =
    ["crates/base/runtime/src/backoff.rs", "crates/cluster/raft/", "crates/testing/sim/"];

/// The crates that may use the standard library's B-trees, because they do not depend on `types`.
const B_TREES: [&str; 3] = ["crates/base/os/", "crates/protocol/codegen/", "crates/testing/sim-world/"];

/// The code that can reach a log from a thread that serves connections.
const SERVING: [&str; 7] = [
    "crates/base/runtime/",
    "crates/storage/log/",
    "crates/storage/tier/",
    "crates/cluster/",
    "crates/services/",
    "crates/node/broker/",
    "crates/node/rest/",
];
/// The ways to wait that bypass `chronik_types::waiting`, each with its remedy.
const UNGUARDED: [(&str, &str); 4] = [
    ("parking_lot::", "use `chronik_types::lock`"),
    ("Condvar", "await a `Wait`"),
    ("PoisonError", "use `chronik_types::lock` in place of the standard library's locks"),
    ("fs::", "use the node's `Disk`"),
];

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for file in repo.files_ending(".rs").filter(|file| file.starts_with("crates/") && !is_test_file(file)) {
        let code = Source::of(repo, file)?.code.clone();
        let code = without_tests(&code);
        let is_among = |places: &[&str]| places.iter().any(|place| file.contains(place));
        if !is_among(&BUILDERS) {
            for name in REQUESTS {
                for at in built(code, name) {
                    let remedy = "ask `chronik_client`, which routes and retries; teach it what it lacks";
                    findings.push(Finding::new(file, line_of(code, at), format!("builds a {name}"), remedy));
                }
            }
        }
        for (index, _) in
            code.lines().enumerate().filter(|(_, line)| !is_among(&DOUBLERS) && doubles_pause(line))
        {
            findings.push(Finding::new(file, index + 1, "doubles a pause", "use `chronik_runtime::backoff`"));
        }
        let unguarded: &[_] = if is_among(&SERVING) && file.contains("/src/") { &UNGUARDED } else { &[] };
        for (word, remedy) in unguarded {
            let starts_word = |at: &usize| !code[..*at].ends_with(char::is_alphanumeric);
            if let Some(at) = code.match_indices(word).map(|(at, _)| at).find(starts_word) {
                let problem = format!("`{word}` can block the last network thread while a disk hangs");
                findings.push(Finding::new(file, line_of(code, at), problem, *remedy));
            }
        }
        if let Some(at) = code.find("BTree")
            && !is_among(&B_TREES)
        {
            let remedy =
                "use `chronik_types::SortedMap` or `SortedSet`, which compile in a third of the time";
            findings.push(Finding::new(file, line_of(code, at), "uses a B-tree", remedy));
        }
    }
    Ok(findings)
}

/// Returns the positions at which a value of the struct `name` is constructed.
fn built(code: &str, name: &str) -> Vec<usize> {
    let is_value = |at: &usize| {
        let before = code[..*at].trim_end_matches(|c: char| c.is_lowercase() || c == '_' || c == ':');
        let after = &code[at + name.len()..];
        let is_whole_name = !code[..*at].ends_with(char::is_alphanumeric);
        let is_type = ["-> ", "-> &", "for ", "impl ", "let "].iter().any(|word| before.ends_with(word));
        is_whole_name && (after.starts_with("::default(") || after.starts_with(" {") && !is_type)
    };
    code.match_indices(name).map(|(at, _)| at).filter(is_value).collect()
}

/// Whether the line looks like it doubles a pause, as exponential backoff does.
fn doubles_pause(line: &str) -> bool {
    let line = line.to_lowercase();
    let is_pause = ["pause", "backoff", "delay", "wait", "retry"].iter().any(|word| line.contains(word));
    let is_constant = line.contains("const ");
    let doubles = ["* 2)", "* 2;", "* 2,", "*= 2;", "(2 * ", "= 2 * ", "_mul(2)", "_mul(1 << ", "* (1 << "];
    is_pause && !is_constant && doubles.iter().any(|way| line.contains(way))
}

#[cfg(test)]
mod tests {
    use super::{built, doubles_pause};

    #[test]
    fn values_are_told_from_types() {
        let count = |code| built(code, "FetchRequest").len();
        assert_eq!(count("let a = messages::FetchRequest { b }; FetchRequest::default()"), 2);
        assert_eq!(count("fn f(a: FetchRequest) -> fetch::FetchRequest { ShareFetchRequest { b } }"), 0);
    }

    #[test]
    fn a_doubled_pause_is_found() {
        assert!(doubles_pause("pause = (pause * 2).min(PAUSE_MAX);"));
        assert!(!doubles_pause("let pause = interval * 20;"));
    }
}
