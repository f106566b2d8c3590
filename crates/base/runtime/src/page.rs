//! The declaration of metrics, and the samples of one scrape, which `prometheus-client` encodes.
//!
//! A metric is declared under the full name of its samples. It is a counter if that name ends in `_total`, and
//! otherwise a gauge.

use std::fmt::{self, Display, Write};
use std::ops::Range;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text, text};
pub use prometheus_client::metrics::MetricType;
pub use prometheus_client::metrics::counter::Counter;
pub use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Declares a struct of metrics, and a constant `METRICS` with a [`Metric`] for each exported field. An exported field
/// is followed by its metric name and help text.
#[macro_export]
macro_rules! metrics {
    ($(#[$meta:meta])* $struct_visible:vis struct $name:ident {
        $($(#[$doc:meta])* $visible:vis $field:ident: $type:ty $(= $own:literal, $help:literal)?;)*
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
                read: |of| $crate::metrics::Reading::read(&of.$field),
            },)?)*];
        }
    };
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
    pub read: fn(&T) -> i64,
}

/// Writes the metrics of `of`.
pub fn write_all<T>(page: &mut Page, metrics: &[Metric<T>], of: &T) {
    for metric in metrics {
        Family::new(page, metric.name, metric.help).sample(&[], (metric.read)(of));
    }
}

/// The names and values of a sample's labels.
pub type Labels<'a> = &'a [(&'a str, &'a dyn Display)];

/// The value of a sample.
#[derive(Clone, Debug)]
pub enum Value {
    Number(f64),
    /// Each bucket has its upper bound and its own count, which is not cumulative.
    Histogram {
        sum: f64,
        buckets: Vec<(f64, u64)>,
    },
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl From<$type> for Value {
            fn from(number: $type) -> Value {
                Value::Number(number as f64)
            }
        }
    )*};
}

numbers!(i32, i64, u64, usize, f64);

/// The samples of one scrape, or a part of them.
#[derive(Debug, Default)]
pub struct Page(Vec<Samples>);

/// The samples of one metric. There can be very many, so their labels share one buffer.
#[derive(Clone, Debug)]
struct Samples {
    name: String,
    help: String,
    kind: MetricType,
    text: String,
    /// Where in `text` each label's name begins, its value begins, and its value ends.
    labels: Vec<[usize; 3]>,
    /// Each value with its range of `labels`.
    values: Vec<(Range<usize>, Value)>,
}

/// Adds the samples of one metric to a page.
pub struct Family<'a>(&'a mut Samples);

impl<'a> Family<'a> {
    /// Begins a counter or a gauge.
    pub fn new(page: &'a mut Page, name: &str, help: &str) -> Family<'a> {
        match name.strip_suffix("_total") {
            Some(stem) => Family::of_type(page, stem, help, MetricType::Counter),
            None => Family::of_type(page, name, help, MetricType::Gauge),
        }
    }

    /// Begins a metric of any type. Pass `name` without the suffixes that the type adds, such as `_total`.
    pub fn of_type(page: &'a mut Page, name: &str, help: &str, kind: MetricType) -> Family<'a> {
        Family(page.0.push_mut(Samples {
            name: name.to_owned(),
            help: format!("{help}."),
            kind,
            text: String::new(),
            labels: Vec::new(),
            values: Vec::new(),
        }))
    }

    pub fn sample(&mut self, labels: Labels<'_>, value: impl Into<Value>) {
        let of = &mut *self.0;
        let first = of.labels.len();
        for (name, value) in labels {
            let start = of.text.len();
            of.text.push_str(name);
            let _ = write!(of.text, "{value}");
            of.labels.push([start, start + name.len(), of.text.len()]);
        }
        of.values.push((first..of.labels.len(), value.into()));
    }
}

impl Page {
    pub fn append(&mut self, other: Page) {
        self.0.extend(other.0);
    }

    /// Adds the samples of the last metric once more, under another name and without a type.
    pub fn repeat_as(&mut self, name: &str) {
        if let Some(last) = self.0.last().cloned() {
            self.0.push(Samples { name: name.to_owned(), kind: MetricType::Unknown, ..last });
        }
    }

    /// Returns the labels and the value of each sample of a counter or gauge, or `None` if the page lacks that metric.
    pub fn samples(&self, name: &str) -> Option<impl Iterator<Item = (Vec<(&str, &str)>, f64)>> {
        let stem = name.strip_suffix("_total").unwrap_or(name);
        let Samples { text, labels, values, .. } = self.0.iter().find(|of| of.name == stem)?;
        let label = |&[name, value, end]: &[usize; 3]| (&text[name..value], &text[value..end]);
        Some(values.iter().filter_map(move |(own, value)| match value {
            Value::Number(number) => Some((labels[own.clone()].iter().map(label).collect(), *number)),
            Value::Histogram { .. } => None,
        }))
    }

    /// Removes the samples that have a label whose name `is_hidden`.
    pub fn hide(&mut self, is_hidden: impl Fn(&str) -> bool) {
        for Samples { text, labels, values, .. } in &mut self.0 {
            values.retain(|(own, _)| {
                !labels[own.clone()].iter().any(|&[name, value, _]| is_hidden(&text[name..value]))
            });
        }
    }

    /// Encodes the page in the OpenMetrics text format.
    pub fn into_text(self) -> String {
        self.encode_with(text::encode)
    }

    /// Encodes the page in Prometheus' older text format, 0.0.4.
    pub fn into_older_text(self) -> String {
        self.encode_with(prometheus_text::encode)
    }

    fn encode_with(self, encode: fn(&mut String, &Registry) -> fmt::Result) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to a string does not fail");
        text
    }
}

impl Collector for Page {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Samples { name, help, kind, text, labels, values } in &self.0 {
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            let label = |&[name, value, end]: &[usize; 3]| (&text[name..value], &text[value..end]);
            let mut own = Vec::new();
            for (range, value) in values {
                own.clear();
                own.extend(labels[range.clone()].iter().map(label));
                value.encode(*kind, family.encode_family(&own)?)?;
            }
        }
        Ok(())
    }
}

impl Value {
    /// Encodes the value as a sample of a metric of this `kind`. Whole numbers are written without a fraction.
    fn encode(&self, kind: MetricType, mut to: MetricEncoder<'_>) -> fmt::Result {
        let number = match self {
            Value::Number(number) => *number,
            Value::Histogram { sum, buckets } => {
                let count = buckets.iter().map(|(_, count)| count).sum();
                return to.encode_histogram::<NoLabelSet>(*sum, count, buckets, None);
            }
        };
        let is_whole = number.fract() == 0.0 && number.abs() <= i64::MAX as f64;
        match kind {
            MetricType::Counter if is_whole => {
                to.encode_counter::<NoLabelSet, _, u64>(&(number as u64), None)
            }
            MetricType::Counter => to.encode_counter::<NoLabelSet, _, u64>(&number, None),
            _ if is_whole => to.encode_gauge(&(number as i64)),
            _ => to.encode_gauge(&number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Family, Page};

    #[test]
    fn the_older_format_names_a_counter_as_its_samples() {
        let mut page = Page::default();
        Family::new(&mut page, "a_bytes_total", "Bytes").sample(&[], 42);
        Family::new(&mut page, "b", "B").sample(&[], 1);
        let plain = "# HELP a_bytes_total Bytes.\n# TYPE a_bytes_total counter\na_bytes_total 42\n\
                     # HELP b B.\n# TYPE b gauge\nb 1\n";
        assert_eq!(page.into_older_text(), plain);
    }

    #[test]
    fn a_counter_is_described_without_its_suffix_and_labels_are_escaped() {
        let mut page = Page::default();
        Family::new(&mut page, "a_total", "As").sample(&[("group", &"x\"\n\\"), ("partition", &3)], 7);
        assert_eq!(
            page.into_text(),
            "# HELP a As.\n# TYPE a counter\na_total{group=\"x\\\"\\n\\\\\",partition=\"3\"} 7\n# EOF\n"
        );
    }
}
