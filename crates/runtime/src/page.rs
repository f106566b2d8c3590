//! Counters and gauges, their declaration, and the text format of the metrics page (OpenMetrics).
//!
//! A metric is named as its samples are on the page. It is a counter if that name ends in `_total`, and otherwise a
//! gauge.

use std::fmt::{Display, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

/// Declares a struct of metrics, and its table [`Metric`] as `METRICS`. A field that is a metric is followed by its
/// name, its help, and optionally the name that it also has on a page for Kafka's dashboards.
#[macro_export]
macro_rules! metrics {
    ($(#[$meta:meta])* $struct_visible:vis struct $name:ident {
        $($(#[$doc:meta])* $visible:vis $field:ident: $type:ty $(= $own:literal, $help:literal $(, $kafka:literal)?)?;)*
    }) => {
        $(#[$meta])*
        $struct_visible struct $name {
            $($(#[doc = $help])? $(#[$doc])* $visible $field: $type,)*
        }

        impl $name {
            /// The fields that are metrics.
            pub const METRICS: &[$crate::metrics::Metric<$name>] = &[$($($crate::metrics::Metric {
                name: $own,
                help: $help,
                kafka_name: concat!($($kafka)?),
                read: |of| $crate::metrics::Reading::read(&of.$field),
            },)?)*];
        }
    };
}

/// A number that only grows. Its clones share it.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    #[inline]
    pub fn inc(&self) {
        self.inc_by(1);
    }

    #[inline]
    pub fn inc_by(&self, amount: u64) {
        self.0.fetch_add(amount, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A number that rises and falls. Its clones share it.
#[derive(Clone, Debug, Default)]
pub struct Gauge(Arc<AtomicI64>);

impl Gauge {
    pub fn inc(&self) {
        self.inc_by(1);
    }

    pub fn dec(&self) {
        self.dec_by(1);
    }

    #[inline]
    pub fn inc_by(&self, amount: i64) {
        self.0.fetch_add(amount, Relaxed);
    }

    #[inline]
    pub fn dec_by(&self, amount: i64) {
        self.0.fetch_sub(amount, Relaxed);
    }

    #[inline]
    pub fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    pub fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

/// The type of a field that is a metric.
pub trait Reading {
    fn read(&self) -> i64;
}

impl Reading for Counter {
    fn read(&self) -> i64 {
        self.get().cast_signed()
    }
}

impl Reading for Gauge {
    fn read(&self) -> i64 {
        self.get()
    }
}

impl Reading for u64 {
    fn read(&self) -> i64 {
        self.cast_signed()
    }
}

/// A field of `T` that is a metric.
pub struct Metric<T> {
    pub name: &'static str,
    pub help: &'static str,
    /// What Prometheus' JMX exporter calls Kafka's metric with the same meaning; empty if there is none.
    pub kafka_name: &'static str,
    pub read: fn(&T) -> i64,
}

/// Writes the metrics of `of`.
pub fn write_all<T>(page: &mut String, metrics: &[Metric<T>], of: &T) {
    for metric in metrics {
        Family::new(page, metric.name, metric.help).sample(&[], &(metric.read)(of));
    }
}

/// Writes those metrics of `of` that Kafka has with this prefix, under Kafka's names.
pub fn write_as_kafka<T>(page: &mut String, prefix: &str, metrics: &[Metric<T>], of: &T) {
    for metric in metrics.iter().filter(|metric| metric.kafka_name.starts_with(prefix)) {
        Family::new(page, metric.kafka_name, metric.help).sample(&[], &(metric.read)(of));
    }
}

/// The names and values of a sample's labels.
pub type Labels<'a> = &'a [(&'a str, &'a dyn Display)];

/// Writes the samples of one metric.
pub struct Family<'a> {
    page: &'a mut String,
    name: &'a str,
}

impl<'a> Family<'a> {
    /// Begins a counter or a gauge.
    pub fn new(page: &'a mut String, name: &'a str, help: &str) -> Family<'a> {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        Family::of_type(page, name, help, kind)
    }

    /// Begins a metric of any type, such as `histogram`.
    pub fn of_type(page: &'a mut String, name: &'a str, help: &str, kind: &str) -> Family<'a> {
        let family = name.strip_suffix("_total").unwrap_or(name);
        let _ = writeln!(page, "# HELP {family} {help}.\n# TYPE {family} {kind}");
        Family { page, name }
    }

    pub fn sample(&mut self, labels: Labels<'_>, value: &dyn Display) {
        self.part("", labels, value);
    }

    /// Writes a sample whose name has a suffix, such as the `_sum` of a histogram.
    pub fn part(&mut self, suffix: &str, labels: Labels<'_>, value: &dyn Display) {
        let page = &mut *self.page;
        page.extend([self.name, suffix]);
        for (at, (name, value)) in labels.iter().enumerate() {
            page.extend([if at == 0 { "{" } else { "," }, name, "=\""]);
            let start = page.len();
            let _ = write!(page, "{value}");
            // Clients choose the names of groups, which must not end the label or the line.
            if page[start..].contains(['\\', '"', '\n']) {
                let text = page.split_off(start);
                *page += &text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            }
            page.push('"');
        }
        let _ = writeln!(page, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }
}

#[cfg(test)]
mod tests {
    use super::Family;

    #[test]
    fn a_counter_is_described_without_its_suffix_and_labels_are_escaped() {
        let mut page = String::new();
        Family::new(&mut page, "a_total", "As").sample(&[("group", &"x\"\n\\"), ("partition", &3)], &7);
        assert_eq!(
            page,
            "# HELP a As.\n# TYPE a counter\na_total{group=\"x\\\"\\n\\\\\",partition=\"3\"} 7\n"
        );
    }
}
