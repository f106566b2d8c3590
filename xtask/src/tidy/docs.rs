//! Checks that every Markdown page outside test fixtures is reachable by links from README.md, and that the pages in
//! docs/ are in the site's navigation. It also reports broken links to files and headings, including page paths in code
//! and alerts. Pages for users must not mention `clients/run`, because releases do not contain the test suites.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::Finding;
use crate::repo::Repo;

/// The pages whose lists are the site's navigation.
const INDEXES: [&str; 2] = ["docs/README.md", "docs/design/README.md"];

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut headings = BTreeMap::new();
    for page in repo.files_ending(".md") {
        headings.insert(page, anchors(&repo.read(page)?));
    }
    let mut findings = cited_suites(repo)?;
    findings.extend(unlisted(repo)?);
    let mut check_link = |file: &str, line, target: &str, anchor: &str| {
        let problem = if !repo.contains(target) && !repo.root().join(target).is_dir() {
            format!("link to {target} leads nowhere")
        } else if !anchor.is_empty() && headings.get(target).is_some_and(|all| !all.contains(anchor)) {
            format!("{target} has no heading #{anchor}")
        } else {
            return;
        };
        findings.push(Finding::new(file, line, problem, "fix or remove the link"));
    };
    let is_product =
        |file: &&str| file.starts_with("deploy/") || file.starts_with("crates/") && file.contains("/src/");
    for file in repo.files().filter(is_product) {
        for (index, line) in repo.read(file)?.lines().enumerate() {
            named_pages(line).for_each(|(page, anchor)| check_link(file, index + 1, page, anchor));
        }
    }
    let mut open = vec!["README.md".to_owned()];
    let mut reached = BTreeSet::new();
    while let Some(page) = open.pop() {
        if !headings.contains_key(page.as_str()) || !reached.insert(page.clone()) {
            continue;
        }
        for (line, link) in links(&repo.read(&page)?) {
            let (path, anchor) = split_anchor(&link);
            let target = if path.is_empty() { page.clone() } else { resolve(&page, path) };
            check_link(&page, line, &target, anchor);
            open.push(target);
        }
    }
    // Pages among test fixtures document where the data came from, and need no link.
    let is_fixture = |page: &str| page.contains("/fixtures/");
    let pages = repo.files_ending(".md").filter(|page| !reached.contains(*page) && !is_fixture(page));
    findings.extend(pages.map(|page| {
        Finding::new(
            page,
            0,
            "no link leads here from README.md",
            "link it from the page above it, or delete it",
        )
    }));
    Ok(findings)
}

fn cited_suites(repo: &Repo) -> Result<Vec<Finding>> {
    let is_for_users =
        |page: &&str| ["README.md", "docs/use/", "docs/operate/"].iter().any(|start| page.starts_with(start));
    let mut findings = Vec::new();
    for page in repo.files_ending(".md").filter(is_for_users) {
        for (index, _) in
            repo.read(page)?.lines().enumerate().filter(|(_, line)| line.contains("clients/run"))
        {
            let remedy = "say what is tested, and keep the command in clients/README.md";
            findings.push(Finding::new(page, index + 1, "a page for users cites clients/run", remedy));
        }
    }
    Ok(findings)
}

fn unlisted(repo: &Repo) -> Result<Vec<Finding>> {
    let mut listed = BTreeSet::from(INDEXES.map(String::from));
    for index in INDEXES {
        for entry in repo.read(index)?.lines().filter(|line| line.starts_with("- [")) {
            listed.extend(links(entry).first().map(|(_, link)| resolve(index, link)));
        }
    }
    let remedy = "list it in docs/README.md or docs/design/README.md";
    let pages = repo.files_ending(".md").filter(|page| page.starts_with("docs/") && !listed.contains(*page));
    Ok(pages.map(|page| Finding::new(page, 0, "is not in the site's navigation", remedy)).collect())
}

/// Returns the lines outside code blocks, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_block = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        in_block ^= line.trim_start().starts_with("```");
        !in_block
    })
}

/// Returns the anchors of a page's headings, as GitHub and the site generate them. GitHub and the site number repeated
/// headings differently, so a link can only refer to the first occurrence.
fn anchors(text: &str) -> BTreeSet<String> {
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
    };
    prose(text).map(|(_, line)| line).filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// Returns the line number and target of each inline link to a file or a heading.
fn links(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (number, line) in prose(text) {
        for (at, _) in line.match_indices("](") {
            let target = line[at + 2..].split([')', ' ']).next().unwrap_or_default();
            if !target.is_empty() && !target.contains("://") && !target.starts_with("mailto:") {
                found.push((number, target.to_owned()));
            }
        }
    }
    found
}

/// Returns the path and the anchor of each page in docs/ that a line of code mentions.
fn named_pages(line: &str) -> impl Iterator<Item = (&str, &str)> {
    let ends_path = |letter: char| !letter.is_alphanumeric() && !"/.#-_".contains(letter);
    let paths = line.match_indices("docs/").filter_map(move |(at, _)| line[at..].split(ends_path).next());
    paths.filter(|path| path.contains(".md")).map(|path| split_anchor(path.trim_end_matches('.')))
}

fn split_anchor(link: &str) -> (&str, &str) {
    link.split_once('#').unwrap_or((link, ""))
}

/// Resolves a link on `page` to a path relative to the root.
pub fn resolve(page: &str, link: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::{anchors, links, named_pages, resolve};

    #[test]
    fn anchors_come_from_headings_outside_code() {
        let text = "# Kafka's `max.bytes`, a_b\n```sh\n# a comment\n```\n### Cut-over\n";
        assert_eq!(Vec::from_iter(anchors(text)), ["cut-over", "kafkas-maxbytes-a_b"]);
    }

    #[test]
    fn code_names_pages_within_sentences() {
        let named: Vec<_> = named_pages("in docs/, see (docs/a.md#b-c) and docs/use/d.md.").collect();
        assert_eq!(named, [("docs/a.md", "b-c"), ("docs/use/d.md", "")]);
    }

    #[test]
    fn links_are_resolved_from_their_page() {
        let text = "see [a](../x.md#top) and [b](https://example.org)\n```\n[c](no.md)\n```\n";
        assert_eq!(links(text), [(1, "../x.md#top".to_owned())]);
        assert_eq!(resolve("docs/operate/run.md", "../x.md"), "docs/x.md");
        assert_eq!(resolve("README.md", "./docs/"), "docs");
    }
}
