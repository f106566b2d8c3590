//! The regular expressions of CEL's `matches`, in RE2's syntax.
//!
//! The interpreter's own function compiles its pattern at every call, however long that takes. Here a pattern is a
//! constant that is compiled once, within the limits of [`Pattern`], and matching takes one step for each byte.

use std::sync::Arc;

use anyhow::{Result, anyhow, ensure};
use cel::Context;
use cel::extractors::This;
use chronik_config::re2::Pattern;
use chronik_types::SortedMap;
use parking_lot::Mutex;

pub(super) const MATCHES: &str = "matches";
const PATTERNS_MAX: usize = 4;

/// The patterns of one expression, by their text. A pattern that exceeds its memory limit is replaced with `None`.
#[derive(Clone, Default)]
pub(super) struct Patterns(Arc<Mutex<SortedMap<String, Option<Pattern>>>>);

impl Patterns {
    pub(super) fn add(&self, text: &str) -> Result<()> {
        let mut all = self.0.lock();
        if !all.contains_key(text) {
            ensure!(all.len() < PATTERNS_MAX, "an expression may have at most {PATTERNS_MAX} patterns");
            let pattern = Pattern::anywhere(text).map_err(|error| anyhow!("the pattern {text} {error}"))?;
            all.insert(text.to_owned(), Some(pattern));
        }
        Ok(())
    }

    /// Defines `matches` for these patterns. Its results are valid only while [`Patterns::are_exhausted`] is false.
    pub(super) fn define(&self, context: &mut Context<'_, '_>) {
        let patterns = self.clone();
        let matches = move |This(text): This<Arc<String>>, pattern: Arc<String>| {
            patterns.is_match(&pattern, &text).unwrap_or(false)
        };
        context.add_function(MATCHES, matches).expect("the interpreter is built without its own");
    }

    pub(super) fn are_exhausted(&self) -> bool {
        self.0.lock().values().any(Option::is_none)
    }

    fn is_match(&self, pattern: &str, text: &str) -> Option<bool> {
        let mut all = self.0.lock();
        let pattern = all.get_mut(pattern)?;
        let found = pattern.as_mut()?.is_match(text);
        found.inspect_err(|_| *pattern = None).ok()
    }
}
