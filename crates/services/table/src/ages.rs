//! Estimates the age of a file from its sequence number, even after its snapshot has expired.
//!
//! A table remembers the times of only a few commits, and thins them out as they get older. A file counts as written at
//! the last remembered commit up to its own, so its age is never underestimated, and is at most doubled.

use chronik_types::Millis;

use crate::metadata::Properties;

const PROPERTY: &str = "chronik.commit-times";

/// The sequence numbers of the remembered commits, ascending, each with the commit's time in milliseconds.
#[derive(Default)]
pub(crate) struct Ages(Vec<(i64, i64)>);

impl Ages {
    pub(crate) fn of(properties: &Properties) -> Ages {
        Ages(properties.get(PROPERTY).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default())
    }

    pub(crate) fn property(&self) -> (String, String) {
        (PROPERTY.to_owned(), serde_json::json!(self.0).to_string())
    }

    pub(crate) fn push(&mut self, sequence: i64, now: Millis) {
        self.0.push((sequence, now.0));
        let age = |(_, ms): (i64, i64)| now.0.saturating_sub(ms);
        while let Some(at) = self.0.windows(3).position(|three| age(three[0]) / 2 <= age(three[2])) {
            self.0.remove(at + 1);
        }
    }

    pub(crate) fn age_ms(&self, sequence: i64, now: Millis) -> u64 {
        let since = self.0.iter().rfind(|(own, _)| *own <= sequence).map_or(0, |(_, ms)| *ms);
        now.0.saturating_sub(since).max(0).cast_unsigned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_commits_bound_every_age() {
        let mut ages = Ages::default();
        (0..=10_000).for_each(|sequence| ages.push(sequence, Millis(sequence * 1000)));
        assert!(ages.0.len() < 30);
        for sequence in 0..=10_000 {
            let real = (10_000 - sequence) as u64 * 1000;
            assert!((real..=2 * real).contains(&ages.age_ms(sequence, Millis(10_000_000))), "{sequence}");
        }
    }
}
