//! Bans ignored tests, unfinished code, and unbiased `select!` in a node.
//!
//! In the simulation, a node runs on a seeded executor. An unbiased `select!` picks a ready branch at random, so the
//! seed would no longer determine the run.

use anyhow::Result;

use super::Finding;
use super::source::Source;
use crate::repo::Repo;

const BANNED: &[(&str, &str)] = &[
    ("#[ignore", "a test that does not run is a defect: make it pass, make it short, or delete it"),
    ("todo!(", "write it, or return the error that says it is not there"),
    ("unimplemented!(", "write it, or return the error that says it is not there"),
];

/// The crates that make up a node's shell.
const SIMULATED: [&str; 5] = ["broker", "host", "registry-service", "shares", "tiering"];

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for file in repo.files_ending(".rs") {
        let code = Source::split(&repo.read(file)?).code;
        for (banned, remedy) in BANNED {
            for (at, _) in code.match_indices(banned) {
                findings.push(Finding::new(file, line_of(&code, at), format!("`{banned}`"), *remedy));
            }
        }
        if SIMULATED.iter().any(|name| file.starts_with(&format!("crates/{name}/"))) {
            for (at, _) in code.match_indices("select!").filter(|(at, _)| !is_biased(&code[*at..])) {
                let remedy = "write `biased;` first, so that one seed decides everything";
                findings.push(Finding::new(file, line_of(&code, at), "`select!` picks at random", remedy));
            }
        }
    }
    Ok(findings)
}

fn is_biased(code: &str) -> bool {
    let body = code["select!".len()..].trim_start().trim_start_matches(['{', '(']).trim_start();
    body.starts_with("biased;")
}

pub(super) fn line_of(code: &str, at: usize) -> usize {
    code[..at].matches('\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::is_biased;

    #[test]
    fn biased_select_is_known() {
        assert!(is_biased("select! {\n biased;\n a = b => {} }"));
        assert!(!is_biased("select! { a = b => {} }"));
    }
}
