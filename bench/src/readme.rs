//! `cargo xtask bench readme`: measures the figures of the README, prints its table, and draws its chart.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use plotters::prelude::{IntoDrawingArea, Rectangle, SVGBackend, Text, WHITE};
use plotters::style::{Color, IntoFont};

use super::chart::COLOURS;
use super::load::Run;
use super::peer::Peer;
use super::report::{Idle, Report, median};
use super::{Arguments, measure};

const CHART: &str = "docs/operate/pictures/compared.svg";
const PEERS: [(Peer, &str); 2] = [(Peer::Chronik, "Chronik"), (Peer::Kafka, "Kafka 4.4")];
const LATENCY: &str = "latency 1 KiB acks=all, 1000/s";
const THROUGHPUT: &str = "java: kafka-producer-perf-test, lz4, a consumer";
/// The size of one figure's panel, and the length of its longer bar, in pixels.
const PANEL: (u32, u32) = (480, 100);
const BAR_MAX: f64 = 220.0;

struct Figure {
    title: &'static str,
    unit: &'static str,
    /// The median of each of [`PEERS`].
    values: [f64; 2],
}

/// Runs the benchmarks, prints their full tables and then the README's, and writes the chart below `root`.
///
/// # Errors
/// A run has failed, or other processes have disturbed it.
pub fn run(root: &Path) -> Result<()> {
    let report = |rows: &[&str]| -> Result<Report> {
        let arguments = ["bench", "--repeat=3", "--peers=chronik,kafka"].iter().chain(rows);
        let report = measure(root, &Arguments::parse_from(arguments).options)?;
        ensure!(report.runs.iter().all(|run| !run.noisy), "other processes kept the machine busy: stop them");
        Ok(report)
    };
    let node = report(&["--rows=start", "--rows", LATENCY])?;
    let cluster = report(&["--cluster", "--rows", THROUGHPUT])?;
    let idle = |value: fn(&Idle) -> f64| {
        PEERS.map(|(peer, _)| median(node.idle.iter().filter(|idle| idle.peer == peer).map(value)))
    };
    let runs = |report: &Report, row, value: fn(&Run) -> Option<f64>| {
        PEERS.map(|(peer, _)| median(report.of(row, peer).into_iter().filter_map(value)))
    };
    let figures = [
        ("from start to the first acknowledged record", "ms", idle(|idle| idle.to_first_ack_ms)),
        ("memory of an idle node (RSS)", "MiB", idle(|idle| idle.idle_rss_mib)),
        (
            "kafka-producer-perf-test on three nodes, with lz4",
            "thousand records/s",
            runs(&cluster, THROUGHPUT, |run| Some(run.records_per_s / 1e3)),
        ),
        ("median latency on one node, with acks=all", "µs", runs(&node, LATENCY, |run| run.latencies.p50)),
    ]
    .map(|(title, unit, values)| Figure { title, unit, values });
    println!("| | {} | {} |\n| --- | ---: | ---: |", PEERS[0].1, PEERS[1].1);
    for Figure { title, unit, values: [ours, theirs] } in &figures {
        println!("| {title} | {ours:.0} {unit} | {theirs:.0} {unit} |");
    }
    draw(&figures, &root.join(CHART)).with_context(|| format!("draw {CHART}"))
}

/// Draws a pair of bars for each figure. Each pair has its own linear scale, which starts at zero.
fn draw(figures: &[Figure; 4], file: &Path) -> Result<()> {
    let root = SVGBackend::new(file, (2 * PANEL.0, 2 * PANEL.1)).into_drawing_area();
    root.fill(&WHITE)?;
    for (panel, Figure { title, unit, values }) in root.split_evenly((2, 2)).iter().zip(figures) {
        let write = |text: &str, at, size| {
            panel.draw(&Text::new(text.to_owned(), at, ("sans-serif", size).into_font()))
        };
        write(title, (12, 12), 18)?;
        let bars = PEERS.iter().zip(values).zip([(38, COLOURS[0]), (64, COLOURS[4])]);
        for (((_, name), value), (top, colour)) in bars {
            let right = 90 + (value / values[0].max(values[1]) * BAR_MAX).ceil() as i32;
            write(name, (12, top + 5), 16)?;
            panel.draw(&Rectangle::new([(90, top), (right, top + 20)], colour.filled()))?;
            write(&format!("{value:.0} {unit}"), (right + 6, top + 5), 16)?;
        }
    }
    Ok(root.present()?)
}
