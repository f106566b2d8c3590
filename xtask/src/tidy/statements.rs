//! Bans ignored tests, unfinished code, unbiased `select!` in a node, pointers cast to integers, and two unclear
//! idioms: `let (a, b) = (x, y);` and `.filter(|_| ..)`.
//!
//! In the simulation, a node runs on a seeded executor. An unbiased `select!` picks a ready branch at random, so the
//! seed would no longer determine the run. An address that is kept after its value is freed has the same effect,
//! because the allocator decides whether a later value reuses that address.

use anyhow::Result;

use super::Finding;
use super::source::{Source, without_tests};
use crate::repo::Repo;

const BANNED: &[(&str, &str)] = &[
    ("#[ignore", "a test that does not run is a defect: make it pass, make it short, or delete it"),
    ("todo!(", "write it, or return the error that says it is not there"),
    ("unimplemented!(", "write it, or return the error that says it is not there"),
];

/// The folders of `crates/` whose async code runs in the simulation.
const SIMULATED: [&str; 3] = ["cluster", "services", "node/broker"];
/// The files that may keep an address as an integer. Each explains why the address cannot be reused while it is kept.
const ADDRESS_KEEPERS: [&str; 3] = [
    "crates/cluster/broker-core/src/coordinators/writes.rs",
    "crates/services/registry/src/validation.rs",
    "crates/cluster/replica/src/partition/changes.rs",
];

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for file in repo.files_ending(".rs") {
        let code = Source::of(repo, file)?.code.clone();
        for (banned, remedy) in BANNED {
            for (at, _) in code.match_indices(banned) {
                findings.push(Finding::new(file, line_of(&code, at), format!("`{banned}`"), *remedy));
            }
        }
        for (at, _) in code.match_indices("let (").filter(|(at, _)| binds_tuple(&code[at + "let ".len()..])) {
            let remedy = "write one binding a line";
            findings.push(Finding::new(file, line_of(&code, at), "`let (a, b) = (x, y);`", remedy));
        }
        // The testing crates are exempt: the simulator uses `.filter(|_| ..)` to make a random choice for each element.
        if !file.starts_with("crates/testing/") {
            for (at, _) in without_tests(&code).match_indices(".filter(|_|") {
                let remedy = "the condition does not depend on the value: write an `if`";
                findings.push(Finding::new(file, line_of(&code, at), "`.filter(|_| ..)`", remedy));
            }
        }
        if file.starts_with("crates/") && !ADDRESS_KEEPERS.iter().any(|keeper| file.ends_with(keeper)) {
            for (at, _) in code.match_indices(".addr()").chain(code.match_indices("as_ptr() as usize")) {
                let remedy =
                    "keep the `Arc` or a `Weak` and compare with `ptr_eq`: a freed address is used again";
                findings.push(Finding::new(file, line_of(&code, at), "an address as a number", remedy));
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

/// Whether `code` begins with a tuple pattern that is bound to a tuple expression.
fn binds_tuple(code: &str) -> bool {
    let value = after_tuple(code).and_then(|rest| rest.strip_prefix('='));
    value.and_then(after_tuple).is_some_and(|rest| rest.starts_with(';'))
}

/// Returns the text after the tuple at the start of `code`, or `None` if `code` does not start with a tuple.
fn after_tuple(code: &str) -> Option<&str> {
    let code = code.trim_start().strip_prefix('(')?;
    let mut depth = 0;
    let mut has_comma = false;
    for (at, c) in code.char_indices() {
        match c {
            ')' if depth == 0 => return has_comma.then(|| code[at + 1..].trim_start()),
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            ',' => has_comma |= depth == 0,
            _ => {}
        }
    }
    None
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
    use super::{binds_tuple, is_biased};

    #[test]
    fn only_a_tuple_bound_to_a_tuple_is_found() {
        assert!(binds_tuple("(a, mut b) =\n (f(x, y), [1, 2]);"));
        for other in
            ["(a, b) = f(x, y);", "(a, b) = (x, y).into();", "(Some(a), b) = (x, y) else {", "(a, b) = (x);"]
        {
            assert!(!binds_tuple(other), "{other}");
        }
    }

    #[test]
    fn biased_select_is_known() {
        assert!(is_biased("select! {\n biased;\n a = b => {} }"));
        assert!(!is_biased("select! { a = b => {} }"));
    }
}
