//! Shrinks a failing script to the steps that matter (delta debugging: Zeller and Hildebrandt, 2002).

use crate::operator::Report;

/// The maximum number of replays that shrinking may use.
const RUNS_MAX: usize = 150;

/// Tries to remove ever smaller chunks of `failed.script`. A removal is kept if `replay` still fails in the same way.
pub fn shrink(mut failed: Report, mut replay: impl FnMut(Vec<String>) -> Report) -> Report {
    let kind = |report: &Report| Some(report.violation.as_ref()?.split(':').next()?.to_owned());
    let wanted = kind(&failed);
    let mut runs = 0;
    let mut size = failed.script.len().div_ceil(2);
    while size > 0 {
        let mut end = failed.script.len();
        // The first line describes the cluster.
        while end > 1 && runs < RUNS_MAX {
            let start = end.saturating_sub(size).max(1);
            let shorter = replay([&failed.script[..start], &failed.script[end..]].concat());
            runs += 1;
            if kind(&shorter) == wanted {
                failed = shorter;
            }
            end = start.min(failed.script.len());
        }
        size /= 2;
    }
    failed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_matter_remain() {
        let replay = |script: Vec<String>| {
            let has = |step: &str| script.iter().any(|line| line == step);
            let violation = match (has("7"), has("31")) {
                (true, true) => Some(format!("lost: after {} steps", script.len())),
                (true, false) => Some("something else: it does not count".to_owned()),
                _ => None,
            };
            Report { script, violation, ..Report::default() }
        };
        let failed = replay((0..50).map(|step| step.to_string()).collect());
        assert_eq!(shrink(failed, replay).script, ["0", "7", "31"]);
    }
}
