//! `cargo xtask bench --against BINARY`: checks whether this build of Chronik is slower than another.
//!
//! A shared machine's speed varies more than most code changes affect it. So each row is run in pairs: both binaries
//! back to back on fresh nodes, in alternating order. The table shows the median of the pairs' ratios with its
//! confidence interval.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use super::load::{Loader, ROWS, Row, Run, Scale, Work};
use super::peer::{self, Peer};
use super::prepare::Tools;
use super::report::{median, table};
use super::{Options, progress};

const PAIRS: usize = 21;

/// Runs the chosen rows and returns the table.
pub fn compare(options: &Options, tools: &Tools, other: &Path, home: &Path) -> Result<String> {
    let chronik = other.canonicalize().with_context(|| format!("find {}", other.display()))?;
    let both = [tools.clone(), Tools { chronik, ..tools.clone() }];
    let mut table = table(&["row", "unit", "this", "other", "speed, this / other", "95 % interval"]);
    for row in options.rows() {
        let is_rate =
            !matches!(row.work, Work::Latency { .. } | Work::EndToEnd { .. } | Work::FirstWrites { .. });
        let mut pairs = vec![[0.0; 2]; options.repeat.unwrap_or(PAIRS)];
        for (number, pair) in pairs.iter_mut().enumerate() {
            for at in [number % 2, 1 - number % 2] {
                let run = on_new_nodes(options, &both[at], home, row)?;
                pair[at] = if is_rate { run.records_per_s / 1e3 } else { run.p50.context("no latencies")? };
            }
        }
        let speed = |&[this, other]: &[f64; 2]| if is_rate { this / other } else { other / this };
        let ratios: Vec<f64> = pairs.iter().map(speed).collect();
        let cells = [
            row.name.to_owned(),
            if is_rate { "k rec/s" } else { "p50 us" }.to_owned(),
            format!("{:.0}", median(pairs.iter().map(|pair| pair[0]))),
            format!("{:.0}", median(pairs.iter().map(|pair| pair[1]))),
            format!("{:.2}", median(ratios.iter().copied())),
            interval(ratios)
                .map_or_else(|| "too few pairs".into(), |(low, high)| format!("{low:.2}-{high:.2}")),
        ];
        progress(&cells.join("  "));
        table.add_row(cells);
    }
    Ok(table.to_string())
}

fn on_new_nodes(options: &Options, tools: &Tools, home: &Path, row: &Row) -> Result<Run> {
    let broker = peer::start(Peer::Chronik, tools, home, options.nodes())?;
    // The many pairs even out a stall of the disk.
    let mut loader = Loader::new(tools, home, Scale { disk_wait_max: Duration::ZERO, ..options.scale() });
    if matches!(row.work, Work::Consume { .. }) {
        loader.run(&broker, &ROWS[1], 0)?;
    }
    loader.run(&broker, row, 0)
}

/// Returns a 95 % confidence interval for the median (sign test), or `None` if there are too few values.
fn interval(mut values: Vec<f64>) -> Option<(f64, f64)> {
    values.sort_by(f64::total_cmp);
    let count = values.len();
    let mut exactly = 0.5_f64.powi(count as i32);
    let mut at_most = 0.0;
    let mut found = None;
    for below in 0..count / 2 {
        at_most += exactly;
        if at_most <= 0.025 {
            found = Some((values[below], values[count - 1 - below]));
        }
        exactly *= (count - below) as f64 / (below + 1) as f64;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_have_the_ranks_of_the_sign_test() {
        let ranks = [5, 6, 20, 100].map(|count| interval((1..=count).rev().map(f64::from).collect()));
        assert_eq!(ranks, [None, Some((1.0, 6.0)), Some((6.0, 15.0)), Some((40.0, 61.0))]);
    }
}
