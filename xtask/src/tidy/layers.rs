//! Checks the layers within a crate: no import cycle contains two top-level folders, only the broker's start-up code
//! uses `Node`, and no CLI command imports another.
//!
//! If every module may import every other, no module can be understood, tested or changed on its own.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::Result;

use super::Finding;
use super::source::Source;
use crate::repo::Repo;

/// The files of the broker's crate that may use `Node`: the `node` module, and the crate root, which exports it.
const START_UP: [&str; 2] = ["crates/node/broker/src/node/", "crates/node/broker/src/lib.rs"];

/// The folder with one module for each command.
const COMMANDS: &str = "crates/tools/commands/src/";
/// The file that lists the commands.
const COMMAND_LINE: &str = "crates/tools/commands/src/command.rs";

/// The imports of each top-level module of a crate.
type Imports = BTreeMap<String, BTreeSet<String>>;

pub fn check(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = check_commands(repo)?;
    let mut crates: BTreeMap<String, Imports> = BTreeMap::new();
    let mut folders: BTreeSet<(String, String)> = BTreeSet::new();
    for file in repo.files_ending(".rs") {
        let Some((root, module, is_folder)) = place(file) else { continue };
        let code = without_tests(&Source::of(repo, file)?.code);
        if is_folder {
            folders.insert((root.clone(), module.clone()));
        }
        let is_start_up = START_UP.iter().any(|place| file.starts_with(place));
        if root == "crates/node/broker/src" && !is_start_up && names_node(&code) {
            let remedy =
                "take what is needed of it: Cluster, Replicas, Coordinators, or the request's context";
            findings.push(Finding::new(file, 0, "names `Node`, which only start-up may know", remedy));
        }
        crates.entry(root).or_default().entry(module).or_default().extend(imported(&code, "crate::"));
    }
    for (root, imports) in &crates {
        let is_folder = |module: &String| folders.contains(&(root.clone(), module.clone()));
        let folders: Vec<&String> = imports.keys().filter(|module| is_folder(module)).collect();
        for (at, first) in folders.iter().enumerate() {
            for second in &folders[at + 1..] {
                if let (Some(there), Some(back)) =
                    (path(imports, first, second), path(imports, second, first))
                {
                    let circle = format!("`{}` and back by `{}`", there.join(" -> "), back.join(" -> "));
                    let remedy = "move what both need below them, or hand it in";
                    findings.push(Finding::new(
                        root,
                        0,
                        format!("modules import each other: {circle}"),
                        remedy,
                    ));
                }
            }
        }
    }
    Ok(findings)
}

/// Finds modules that import another command's module. A command is a module whose `Arguments` are in `COMMAND_LINE`.
fn check_commands(repo: &Repo) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for file in repo.files_ending(".rs").filter(|file| *file != COMMAND_LINE) {
        let Some(inside) = file.strip_prefix(COMMANDS).filter(|inside| *inside != "lib.rs") else { continue };
        let command_line = repo.read(COMMAND_LINE)?;
        let is_command = |module: &str| command_line.contains(&format!("({module}::Arguments)"));
        let code = without_tests(&Source::of(repo, file)?.code);
        let mut modules = imported(&code, "crate::");
        if !inside.trim_end_matches("/mod.rs").contains('/') {
            modules.extend(imported(&code, "super::"));
        }
        for other in modules.iter().filter(|module| **module != first_word(inside) && is_command(module)) {
            let remedy = "move what both need to `chronik-admin`, or to a module that is not a command";
            findings.push(Finding::new(file, 0, format!("imports the command `{other}`"), remedy));
        }
    }
    Ok(findings)
}

/// Returns a file's crate source directory, its top-level module, and whether that module is a directory.
fn place(file: &str) -> Option<(String, String, bool)> {
    let (root, inside) = file.strip_prefix("crates/")?.split_once("/src/")?;
    let (module, is_folder) = match inside.split_once('/') {
        Some((folder, _)) => (folder, true),
        None => (inside.strip_suffix(".rs")?, false),
    };
    let is_of_tests = file.ends_with("/tests.rs") || file.contains("/tests/");
    let is_module = !matches!(module, "lib" | "main" | "bin") && !is_of_tests;
    is_module.then(|| (format!("crates/{root}/src"), module.to_owned(), is_folder))
}

/// Removes the test module, which may import anything.
fn without_tests(code: &str) -> String {
    let tests = code.find("#[cfg(test)]\nmod tests {").unwrap_or(code.len());
    code[..tests].to_owned()
}

/// The modules that follow a prefix, as in `crate::name` and `crate::{name, other::Thing}`.
fn imported(code: &str, prefix: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (at, _) in code.match_indices(prefix) {
        let rest = &code[at + prefix.len()..];
        let Some(group) = rest.strip_prefix('{') else {
            names.insert(first_word(rest));
            continue;
        };
        let mut depth = 0;
        let mut is_next = true;
        for (at, sign) in group.char_indices() {
            match sign {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => is_next = true,
                sign if is_next && !sign.is_whitespace() => {
                    names.insert(first_word(&group[at..]));
                    is_next = false;
                }
                _ => {}
            }
        }
    }
    names
}

fn first_word(text: &str) -> String {
    text.chars().take_while(|sign| sign.is_alphanumeric() || *sign == '_').collect()
}

fn names_node(code: &str) -> bool {
    code.split(|sign: char| !sign.is_alphanumeric() && sign != '_').any(|word| word == "Node")
        && imported(code, "crate::").contains("node")
}

/// Returns the shortest chain of imports from one module to another.
fn path(imports: &Imports, from: &str, to: &str) -> Option<Vec<String>> {
    let mut ways = VecDeque::from([vec![from.to_owned()]]);
    let mut seen = BTreeSet::from([from]);
    while let Some(way) = ways.pop_front() {
        let last = way.last()?;
        if last == to {
            return Some(way);
        }
        for next in imports.get(last).into_iter().flatten() {
            if imports.contains_key(next) && seen.insert(next) {
                ways.push_back(way.iter().cloned().chain([next.clone()]).collect());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(imports: &[(&str, &[&str])]) -> Imports {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        imports.iter().map(|(module, others)| ((*module).to_owned(), names(others))).collect()
    }

    #[test]
    fn a_circle_is_found_also_by_way_of_others() {
        let imports = all(&[("api", &["context"]), ("context", &["replicas"]), ("replicas", &["api"])]);
        assert_eq!(path(&imports, "api", "replicas").unwrap(), ["api", "context", "replicas"]);
        assert_eq!(path(&imports, "replicas", "api").unwrap(), ["replicas", "api"]);
        let imports = all(&[("api", &["context"]), ("context", &["replicas"]), ("replicas", &[])]);
        assert_eq!(path(&imports, "replicas", "api"), None);
    }

    #[test]
    fn modules_are_named_one_by_one_or_in_groups() {
        let code = "use crate::{api::{self, Started}, node::Node};\nlet x = crate::storage::open();";
        let names = ["api", "node", "storage"].map(str::to_owned);
        assert_eq!(imported(code, "crate::"), BTreeSet::from(names));
        assert!(names_node(code) && !names_node("use crate::node::Options;") && !names_node("struct Node;"));
    }

    #[test]
    fn a_file_belongs_to_the_module_at_the_top() {
        let found = |file| place(file).map(|(_, module, is_folder)| (module, is_folder));
        assert_eq!(found("crates/node/broker/src/api/fetch.rs"), Some(("api".to_owned(), true)));
        assert_eq!(found("crates/node/broker/src/rate.rs"), Some(("rate".to_owned(), false)));
        assert_eq!(found("crates/node/broker/src/lib.rs"), None);
        assert_eq!(found("crates/node/broker/src/storage/tests.rs"), None);
    }
}
