//! Per-module log levels that can be changed at runtime. Changes are appended as directives to the startup filter.

use chronik_types::SortedMap;
use tracing_subscriber::EnvFilter;

/// The logger whose level applies to modules without one of their own.
const ROOT: &str = "root";
/// The loggers that are reported to clients. Each covers all crates whose names begin with the logger's name.
const PARTS: [&str; 15] = [
    "chronik",
    "chronik_broker",
    "chronik_coordinator",
    "chronik_log",
    "chronik_metadata",
    "chronik_mirror",
    "chronik_quorum",
    "chronik_raft",
    "chronik_registry",
    "chronik_replica",
    "chronik_runtime",
    "chronik_schedule",
    "chronik_share",
    "chronik_table",
    "chronik_tier",
];

type Reload = Box<dyn Fn(EnvFilter) + Send>;

/// The startup filter and the changes made to it since.
pub(crate) struct Levels {
    /// The filter that the process was started with.
    filter: String,
    /// The levels changed at runtime, by logger.
    changed: SortedMap<String, String>,
    reload: Reload,
}

impl Levels {
    pub(crate) fn new(filter: &str, reload: Reload) -> Levels {
        Levels { filter: filter.to_owned(), changed: SortedMap::new(), reload }
    }

    /// Returns every logger with its level, in upper case as Kafka reports it.
    pub(crate) fn all(&self) -> Vec<(String, String)> {
        let filter = self.directives();
        let of = |part: &str| {
            let all = filter.split(',').map(str::trim).rev();
            let mut own = all.filter_map(|directive| match directive.split_once('=') {
                Some((of, level)) => (of == part).then_some(level),
                None => (part == ROOT && !directive.is_empty()).then_some(directive),
            });
            own.next().map(str::to_uppercase)
        };
        let root = of(ROOT).unwrap_or_else(|| "ERROR".to_owned());
        let parts = PARTS.iter().map(|part| ((*part).to_owned(), of(part).unwrap_or_else(|| root.clone())));
        parts.chain([(ROOT.to_owned(), root.clone())]).collect()
    }

    /// Sets a logger's level, given by Kafka's name for that level. `None` sets it to the current root level.
    pub(crate) fn set(&mut self, part: &str, level: Option<&str>) {
        match level.map(str::to_lowercase) {
            // `tracing` has no level above error.
            Some(level) if level == "fatal" => self.changed.insert(part.to_owned(), "error".to_owned()),
            Some(level) => self.changed.insert(part.to_owned(), level),
            None => {
                let root = self.all().into_iter().find(|(name, _)| name == ROOT);
                root.and_then(|(_, level)| self.changed.insert(part.to_owned(), level.to_lowercase()))
            }
        };
        if let Ok(filter) = EnvFilter::try_new(self.directives()) {
            (self.reload)(filter);
        }
    }

    /// Returns the combined filter. The changes come last, because the later directive for a module wins.
    fn directives(&self) -> String {
        let mut all = self.filter.clone();
        for (part, level) in &self.changed {
            let added = if part == ROOT { [",", "", ""] } else { [",", part, "="] };
            all.extend(added);
            all += level;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn levels_are_listed_and_changed_one_by_one() {
        let filter = Arc::new(Mutex::new(String::new()));
        let seen = Arc::clone(&filter);
        let reload = Box::new(move |filter: EnvFilter| *seen.lock().unwrap() = filter.to_string());
        let mut levels = Levels::new("info,chronik_raft=debug", reload);
        let of =
            |levels: &Levels, part: &str| levels.all().into_iter().find(|(name, _)| name == part).unwrap().1;
        assert_eq!((of(&levels, "root"), of(&levels, "chronik_log")), ("INFO".into(), "INFO".into()));
        assert_eq!(of(&levels, "chronik_raft"), "DEBUG");
        levels.set("root", Some("WARN"));
        levels.set("chronik_log", Some("TRACE"));
        levels.set("chronik_raft", None);
        assert_eq!((of(&levels, "root"), of(&levels, "chronik_log")), ("WARN".into(), "TRACE".into()));
        assert_eq!(of(&levels, "chronik_raft"), "WARN");
        let filter = filter.lock().unwrap();
        assert!(filter.contains("chronik_log=trace") && !filter.contains("info"), "{filter}");
    }
}
