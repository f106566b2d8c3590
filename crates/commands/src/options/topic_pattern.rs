//! Patterns for the names of topics, such as `orders-*`.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use chronik_admin::Topic;

/// Expands each pattern in `names` to the matching topics. Patterns never match internal topics.
pub fn matching(names: &[String], topics: &[Topic]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for name in names {
        let before = found.len();
        let fitting = topics
            .iter()
            .filter(|topic| !topic.is_internal && glob_matches(name.as_bytes(), topic.name.as_bytes()));
        found.extend(fitting.map(|topic| topic.name.clone()));
        if found.len() == before {
            if name.contains(['*', '?']) {
                bail!("no topic matches {name}; see `chronik topic list`");
            }
            found.push(name.clone());
        }
    }
    let mut seen = BTreeSet::new();
    found.retain(|name| seen.insert(name.clone()));
    Ok(found)
}

/// Returns whether `pattern` matches the whole name: `*` matches any text, `?` one character. Topic names cannot
/// contain either.
fn glob_matches(pattern: &[u8], name: &[u8]) -> bool {
    match (pattern.split_first(), name.split_first()) {
        (None, None) => true,
        (Some((b'*', rest)), _) => (0..=name.len()).any(|skipped| glob_matches(rest, &name[skipped..])),
        (Some((letter, pattern)), Some((other, name))) => {
            (*letter == b'?' || letter == other) && glob_matches(pattern, name)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::glob_matches;

    #[test]
    fn a_pattern_fits_whole_names() {
        let glob_matches = |pattern: &str, name: &str| glob_matches(pattern.as_bytes(), name.as_bytes());
        assert!(
            glob_matches("test-*", "test-")
                && glob_matches("test-*", "test-1")
                && glob_matches("*-1", "a-b-1")
                && glob_matches("t?st", "test")
        );
        assert!(glob_matches("*a*b*", "xaxxbx") && glob_matches("orders", "orders"));
        assert!(
            !glob_matches("test-*", "my-test-1")
                && !glob_matches("t?st", "tst")
                && !glob_matches("orders", "orders-2")
        );
    }
}
