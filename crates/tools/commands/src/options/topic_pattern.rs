//! Patterns for the names of topics, such as `orders-*`.

use anyhow::{Result, bail};
use chronik_admin::Topic;
use chronik_types::SortedSet;

/// Expands each pattern in `names` to the matching topics. Patterns never match internal topics.
pub fn matching(names: &[String], topics: &[Topic]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for name in names {
        let before = found.len();
        let fitting = topics
            .iter()
            .filter(|topic| !topic.is_internal && chronik_config::matches_pattern(name, &topic.name));
        found.extend(fitting.map(|topic| topic.name.clone()));
        if found.len() == before {
            if name.contains(['*', '?']) {
                bail!("no topic matches {name}; see `chronik topic list`");
            }
            found.push(name.clone());
        }
    }
    let mut seen = SortedSet::new();
    found.retain(|name| seen.insert(name.clone()));
    Ok(found)
}
