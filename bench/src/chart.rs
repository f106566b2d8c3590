//! Draws write latency against the number of partitions as an SVG chart with logarithmic axes.

use std::path::Path;

use anyhow::{Result, ensure};
use plotters::prelude::{
    ChartBuilder, Circle, IntoDrawingArea, IntoLogRange, LineSeries, PathElement, RGBColor, SVGBackend,
    SeriesLabelPosition, Text, WHITE,
};
use plotters::style::{BLACK, Color, IntoFont};

use super::peer::Peer;
use super::report::{Report, median};
use super::rows::{ROWS, Row, Work};

const SIZE: (u32, u32) = (820, 420);
pub const COLOURS: [RGBColor; 7] = [
    RGBColor(0, 114, 178),
    RGBColor(86, 180, 233),
    RGBColor(213, 94, 0),
    RGBColor(230, 159, 0),
    RGBColor(120, 120, 120),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
];
/// Only the workloads ([`ROWS`]) that produce this many records per second are charted.
const RATE: u64 = 5000;

/// Plots the p50 latency (the median over all runs) with `acks=all` at [`RATE`], one line per broker under test.
pub fn draw(report: &Report, peers: &[Peer], file: &Path) -> Result<()> {
    let lines: Vec<(Peer, Vec<(f64, f64)>)> = peers.iter().map(|&peer| (peer, line(report, peer))).collect();
    let points = || lines.iter().flat_map(|(_, points)| points);
    ensure!(points().count() > 0, "no row was measured that writes {RATE} records a second with acks=all");
    let lowest = points().map(|point| point.1).fold(f64::MAX, f64::min);
    let highest = points().map(|point| point.1).fold(f64::MIN, f64::max);
    let root = SVGBackend::new(file, SIZE).into_drawing_area();
    root.fill(&WHITE)?;
    let mut chart = ChartBuilder::on(&root)
        .margin(12)
        .caption(format!("p50 of acks=all, {RATE} records of 1 KiB a second"), ("sans-serif", 18))
        .x_label_area_size(40)
        .y_label_area_size(70)
        .build_cartesian_2d((0.8..1500.0).log_scale(), (lowest / 2.0..highest * 2.0).log_scale())?;
    let milliseconds = |value: &f64| format!("{value} ms");
    chart
        .configure_mesh()
        .x_desc("partitions")
        .x_label_formatter(&|value| format!("{value:.0}"))
        .y_label_formatter(&milliseconds)
        .light_line_style(WHITE)
        .draw()?;
    for ((peer, points), colour) in lines.iter().zip(COLOURS) {
        let label = format!("{}: {}", peer.name(), peer.ack_means());
        chart
            .draw_series(LineSeries::new(points.iter().copied(), colour.stroke_width(2)))?
            .label(label)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2)));
        chart.draw_series(points.iter().map(|point| Circle::new(*point, 3, colour.filled())))?;
        if let Some(last) = points.last() {
            let text = Text::new(format!("  {:.2} ms", last.1), *last, ("sans-serif", 12).into_font());
            chart.draw_series([text])?;
        }
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE.mix(0.8))
        .border_style(BLACK.mix(0.2))
        .draw()?;
    root.present()?;
    Ok(())
}

/// Returns a peer's points as (partitions, milliseconds).
fn line(report: &Report, peer: Peer) -> Vec<(f64, f64)> {
    let point = |row: &Row| {
        let Work::Latency { rate: RATE, acks: -1, partitions, .. } = row.work else { return None };
        let p50: Vec<f64> = report.of(row.name, peer).iter().filter_map(|run| run.latencies.p50).collect();
        (!p50.is_empty()).then(|| (f64::from(partitions), median(p50) / 1e3))
    };
    ROWS.iter().filter_map(point).collect()
}
