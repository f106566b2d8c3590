//! Edge-case names for topics and groups: names that are barely legal, and names that Chronik uses internally.

use chronik_types::SortedSet;

/// Returns names that a topic may have.
pub(super) fn topics() -> Vec<String> {
    let names = [
        "orders", "a-", "_", "...", "a.b", "a_b", "0", "a-0", "a-1-", "A", "a.tmp", "a-delete", "a-future",
        "a-stray",
    ];
    let id = "0123456789abcdef0123456789abcdef";
    let long = ["x".repeat(200), "y".repeat(249), format!("a-0.{id}-delete"), format!("a-0.{id}-future")];
    names.into_iter().map(String::from).chain(long).collect()
}

/// Returns names that a group may have.
pub(super) fn groups() -> Vec<String> {
    let names = [
        "readers",
        "workers",
        "-",
        ".",
        "..",
        "a/b",
        "a:b",
        "a:b:0",
        "a\"b\\",
        "gruppe-ü",
        "__consumer_offsets",
    ];
    names.into_iter().map(String::from).chain(["workers.redrive".to_owned(), "g".repeat(300)]).collect()
}

/// Returns topic names that would, or might seem to, collide with one of `files`: each file name, without its trailing
/// number if it has one.
pub(super) fn of_files(files: &SortedSet<String>) -> Vec<String> {
    let is_legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    // Skip names that contain offsets or ids, because there are many of them and they are all alike.
    let is_wanted = |name: &&str| {
        name.chars().all(is_legal)
            && name.matches(char::is_numeric).count() < 3
            && name.len() > 1
            && !name.starts_with('-')
    };
    let stems = files.iter().map(|name| match name.rsplit_once(['-', '.']) {
        Some((stem, number)) if number.parse::<u32>().is_ok() => stem,
        _ => name,
    });
    let names: SortedSet<&str> = stems.filter(is_wanted).collect();
    names.into_iter().map(String::from).collect()
}
