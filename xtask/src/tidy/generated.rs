//! Checks that every generated page says that it is generated, and is named in the source file of the test that
//! compares it with the code.

use anyhow::Result;

use super::Finding;
use crate::repo::Repo;

/// Each generated page, and the source file whose test keeps it up to date.
const PAGES: &[(&str, &str)] = &[
    ("docs/reference/apis.md", "crates/node/chronik/src/pages.rs"),
    ("docs/reference/calls.md", "crates/protocol/calls/src/reference.rs"),
    ("docs/reference/levels.md", "crates/node/chronik/src/pages.rs"),
    ("docs/reference/commands.md", "crates/node/chronik/src/pages.rs"),
    ("docs/reference/configuration.md", "crates/base/config/tests/it/reference.rs"),
    ("docs/reference/helm-values.md", "clients/kubernetes/test_helm.py"),
    ("docs/reference/clients.md", "clients/product/test_pages.py"),
];

pub fn is_generated(file: &str) -> bool {
    PAGES.iter().any(|(page, _)| *page == file)
}

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for (page, source) in PAGES {
        if !repo.contains(page) {
            findings.push(Finding::new(
                page,
                0,
                "generated page is missing",
                format!("generate it, see {source}"),
            ));
        } else if !repo.read(page)?.lines().take(5).any(|line| line.to_lowercase().contains("generated")) {
            findings.push(Finding::new(
                page,
                1,
                "does not say that it is generated",
                format!("say so in {source}"),
            ));
        }
        let leaf = page.rsplit('/').next().unwrap_or(page);
        if !repo.contains(source) || !repo.read(source)?.contains(leaf) {
            let remedy = format!("compare it with what the code renders in a test in {source}");
            findings.push(Finding::new(page, 0, "no test keeps it fresh", remedy));
        }
    }
    for page in repo.files().filter(|file| file.starts_with("docs/reference/") && !is_generated(file)) {
        let text = repo.read(page)?;
        if text.lines().take(5).any(|line| line.to_lowercase().contains("generated")) {
            let remedy = "list it with its test in xtask/src/tidy/generated.rs";
            findings.push(Finding::new(page, 1, "is generated and not listed", remedy));
        }
    }
    Ok(findings)
}
