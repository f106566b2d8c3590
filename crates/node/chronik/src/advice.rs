//! Checks every command line that a message advises against the argument parser.

#![allow(clippy::unwrap_used, reason = "tests and their support modules")]

#[path = "../tests/it/advised.rs"]
mod advised;

use clap::Command;

/// Returns the first word of `line` that should be a subcommand or an option, and is none. Values are not checked,
/// since most are placeholders.
fn unknown_word<'a>(root: &Command, line: &'a str) -> Option<&'a str> {
    let mut command = root;
    for word in line.split_whitespace().take_while(|word| !["--", "|", ">", "&&"].contains(word)) {
        let is_known = if let Some(option) = word.strip_prefix("--") {
            let name = option.split('=').next().unwrap_or(option);
            let mut options = command.get_arguments();
            name.starts_with('{')
                || options.any(|one| {
                    one.get_long() == Some(name)
                        || one.get_all_aliases().is_some_and(|all| all.contains(&name))
                })
        } else if let &[b'-', letter] = word.as_bytes() {
            !letter.is_ascii_alphabetic()
                || command.get_arguments().any(|one| one.get_short() == Some(char::from(letter)))
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
            true
        } else if command.has_subcommands() && !word.starts_with(|first: char| first.is_ascii_lowercase()) {
            // The subcommand is a placeholder, so its options are unknown.
            return None;
        } else {
            !command.has_subcommands()
        };
        if !is_known {
            return Some(word);
        }
    }
    None
}

#[test]
fn every_advised_subcommand_and_option_exists() {
    let mut root = crate::cli::command();
    root.build();
    assert_eq!(unknown_word(&root, "topic remove NAME"), Some("remove"));
    assert_eq!(unknown_word(&root, "topic delete NAME --now"), Some("--now"));
    let lines = advised::lines();
    assert!(lines.len() > 100, "the sources were not found");
    let wrong = lines.iter().filter_map(|(line, file)| Some((unknown_word(&root, line)?, line, file)));
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "these messages advise what does not exist: {wrong:#?}");
}
