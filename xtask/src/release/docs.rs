//! The documentation that packages include. Pages keep their paths from the checkout, because alerts, samples and
//! messages refer to those paths. A link to a file that the package lacks becomes plain text, so no link is broken.

use std::fs;

use anyhow::{Context, Result};

use super::Files;
use crate::repo::Repo;
use crate::tidy::resolve;

/// The path prefixes of the whole documentation, including the files that its guides tell the reader to load.
pub const ALL: &[&str] = &[
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "LICENSE",
    "README.md",
    "SECURITY.md",
    "docs/",
    "deploy/grafana/",
    "deploy/prometheus/alerts.yml",
    "deploy/secure.properties",
];
/// The pages that the Helm chart includes. Helm stores a chart's files in a Secret, which is too small for all pages.
pub const OF_CHART: &[&str] =
    &["docs/operate/alerts.md", "docs/operate/kubernetes.md", "docs/reference/helm-values.md"];

/// Returns the files whose paths start with one of `chosen`, placed under `folder`.
pub fn files(repo: &Repo, chosen: &[&str], folder: &str) -> Result<Files> {
    let is_carried = |path: &str| chosen.iter().any(|start| path.starts_with(start));
    let mut files = Files::new();
    for path in repo.files().filter(|path| is_carried(path)) {
        let content = fs::read(repo.root().join(path)).with_context(|| format!("read {path}"))?;
        files.insert(format!("{folder}/{path}"), (false, content));
    }
    for page in repo.files_ending(".md").filter(|page| is_carried(page)) {
        let text = unlink(&repo.read(page)?, |link| {
            let path = link.split('#').next().unwrap_or_default();
            let target = resolve(page, path);
            !path.is_empty() && repo.root().join(&target).exists() && !is_carried(&target)
        });
        files.insert(format!("{folder}/{page}"), (false, text.into_bytes()));
    }
    Ok(files)
}

/// Replaces a Markdown link with its text if `is_missing` returns true for its target.
fn unlink(text: &str, is_missing: impl Fn(&str) -> bool) -> String {
    let mut parts = text.split("](");
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')').zip(result.rfind('[')) {
            Some(((link, rest), opening)) if is_missing(link) => {
                result.remove(opening);
                result.push_str(rest);
            }
            _ => result.extend(["](", part]),
        }
    }
    result
}
