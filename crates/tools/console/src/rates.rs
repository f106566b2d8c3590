//! The node's produce and fetch byte rates over the last hour, for the chart on the overview page.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Result;
use chronik_runtime::metrics::Metrics;
use parking_lot::Mutex;
use serde_json::json;

use super::visit::{Answer, Visit};

/// The time between samples.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
/// One hour of samples.
const SAMPLES_MAX: usize = 720;

/// The most recent samples, oldest first.
#[derive(Default)]
pub(crate) struct Rates(Mutex<VecDeque<Sample>>);

/// The node's bytes-in and bytes-out counters at one moment.
#[derive(Clone, Copy)]
struct Sample {
    written: u64,
    read: u64,
}

impl Rates {
    pub(crate) fn sample(&self, metrics: &Metrics) {
        self.push(Sample { written: metrics.bytes_in.get(), read: metrics.bytes_out.get() });
    }

    fn push(&self, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// Returns the (written, read) bytes per second between consecutive samples, oldest first.
    fn per_second(&self) -> (Vec<u64>, Vec<u64>) {
        let samples = self.0.lock();
        let rate = |after: u64, before: u64| after.saturating_sub(before) / INTERVAL.as_secs();
        let pairs = samples.iter().zip(samples.iter().skip(1));
        pairs
            .map(|(before, after)| (rate(after.written, before.written), rate(after.read, before.read)))
            .unzip()
    }
}

/// `/rates`: the chart's data.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let (written, read) = visit.console.rates.per_second();
    Ok(Answer::Json(json!({ "seconds": INTERVAL.as_secs(), "written": written, "read": read })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_of_rates_is_kept() {
        let rates = Rates::default();
        assert_eq!(rates.per_second(), (vec![], vec![]));
        for at in 0..2000 {
            rates.push(Sample { written: at * 50, read: 7 });
        }
        let (written, read) = rates.per_second();
        assert_eq!((written.len(), read.len()), (SAMPLES_MAX, SAMPLES_MAX));
        assert!(written.iter().all(|rate| *rate == 10) && read.iter().all(|rate| *rate == 0));
    }
}
