//! The payload of a push: OpenTelemetry's `MetricsData` (`opentelemetry/proto/metrics/v1/metrics.proto`).
//!
//! Gauges and sums are read, which is all that Kafka's clients send. Other data points, and those beyond the limits
//! below, are counted and left out. What is forwarded is encoded anew, so one client cannot make a collector refuse a
//! request that also holds the metrics of others.

use chronik_schema::protobuf_wire::Writer;
use chronik_types::{NodeId, uuid_to_text};

use crate::Malformed;
use crate::origin::{Origin, TEXT_BYTES_MAX};
use crate::protobuf::Field::{Bytes, Fixed64, Varint};
use crate::protobuf::{read, read_repeated, text};

/// The most data points that are taken from one push.
pub const POINTS_MAX: usize = 10_000;
/// The most attributes of a data point, or of the resource.
const ATTRIBUTES_MAX: usize = 16;

/// The metrics of one push.
#[derive(Debug, Default, PartialEq)]
pub struct Payload<'a> {
    /// The client's resource attributes, such as `group_id`. Java's client repeats them for every metric.
    pub resource: Vec<Attribute<'a>>,
    /// The metrics that have at least one data point.
    pub metrics: Vec<Metric<'a>>,
    /// The number of data points in `metrics`.
    pub points: usize,
    /// The number of data points that were asked for, but are beyond a limit or of another kind.
    pub left_out: usize,
}

#[derive(Debug, PartialEq)]
pub struct Metric<'a> {
    pub name: &'a str,
    pub unit: &'a str,
    /// `None` for a gauge.
    pub sum: Option<Sum>,
    pub points: Vec<Point<'a>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    /// Whether a value counts from the previous push, and not from the client's start.
    pub is_delta: bool,
    pub is_monotonic: bool,
}

#[derive(Debug, PartialEq)]
pub struct Point<'a> {
    pub attributes: Vec<Attribute<'a>>,
    /// The start of the period that a sum covers, in nanoseconds since 1970; 0 if unknown.
    pub start: u64,
    /// The time of the measurement, in nanoseconds since 1970.
    pub time: u64,
    pub value: Number,
}

/// A key and its value.
pub type Attribute<'a> = (&'a str, Value<'a>);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    Text(&'a str),
    Bool(bool),
    Number(Number),
}

/// A finite number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    Int(i64),
    Double(f64),
}

impl<'a> Payload<'a> {
    /// Reads the metrics whose names are `wanted`.
    ///
    /// # Errors
    /// The bytes are not valid OTLP metrics.
    pub fn decode(bytes: &'a [u8], wanted: impl Fn(&str) -> bool) -> Result<Payload<'a>, Malformed> {
        let mut payload = Payload::default();
        read_repeated(bytes, 1, |resource_metrics| {
            read(resource_metrics, |number, field| match (number, field) {
                (1, Bytes(resource)) if payload.resource.is_empty() => {
                    read_repeated(resource, 1, |pair| add_attribute(&mut payload.resource, pair).map(drop))
                }
                (2, Bytes(scope)) => read_repeated(scope, 2, |metric| payload.add_metric(metric, &wanted)),
                _ => Ok(()),
            })
        })?;
        Ok(payload)
    }

    fn add_metric(&mut self, message: &'a [u8], wanted: &impl Fn(&str) -> bool) -> Result<(), Malformed> {
        const GAUGE: u32 = 5;
        const SUM: u32 = 7;
        let mut name = "";
        let mut unit = "";
        let mut kind = 0;
        let mut data = &[][..];
        read(message, |number, field| {
            match (number, field) {
                (1, Bytes(bytes)) => name = text(bytes)?,
                (3, Bytes(bytes)) => unit = text(bytes)?,
                // Fields 9 to 11 are histograms and summaries.
                (GAUGE | SUM | 9..=11, Bytes(bytes)) => (kind, data) = (number, bytes),
                _ => {}
            }
            Ok(())
        })?;
        if !wanted(name) {
            return Ok(());
        }
        let is_usable =
            matches!(kind, GAUGE | SUM) && !name.is_empty() && name.len().max(unit.len()) <= TEXT_BYTES_MAX;
        let mut sum = Sum::default();
        let mut points = Vec::new();
        read(data, |number, field| {
            match (number, field) {
                (1, Bytes(bytes)) if is_usable && self.points + points.len() < POINTS_MAX => {
                    let (point, is_whole) = point(bytes)?;
                    if is_whole {
                        points.extend(point);
                    } else {
                        self.left_out += 1;
                    }
                }
                (1, Bytes(_)) => self.left_out += 1,
                (2, Varint(temporality)) => sum.is_delta = temporality == 1,
                (3, Varint(flag)) => sum.is_monotonic = flag != 0,
                _ => {}
            }
            Ok(())
        })?;
        if !points.is_empty() {
            self.points += points.len();
            self.metrics.push(Metric { name, unit, sum: (kind == SUM).then_some(sum), points });
        }
        Ok(())
    }

    /// Encodes an `ExportMetricsServiceRequest`, adding resource attributes that identify the client and the broker.
    /// Several encoded requests can be concatenated into one.
    pub fn encode(&self, origin: &Origin, cluster_id: &str, node: NodeId) -> Vec<u8> {
        let labels = origin.labels();
        let instance = uuid_to_text(origin.instance_id);
        let mut own: Vec<Attribute<'_>> =
            labels.iter().map(|(key, value)| (*key, Value::Text(value))).collect();
        own.extend([
            ("cluster_id", Value::Text(cluster_id)),
            ("node_id", Value::Number(Number::Int(node.0.into()))),
            // Prometheus tells resources apart by these two alone.
            ("service.name", Value::Text("kafka-client")),
            ("service.instance.id", Value::Text(&instance)),
        ]);
        let clients = self.resource.iter().filter(|(key, _)| own.iter().all(|(known, _)| known != key));
        let mut out = Vec::new();
        Writer(&mut out).nested(1, |out| {
            out.nested(1, |out| {
                own.iter().chain(clients).for_each(|pair| write_attribute(out, 1, pair));
            });
            out.nested(2, |out| self.metrics.iter().for_each(|metric| write_metric(out, metric)));
        });
        out
    }
}

/// Reads a `NumberDataPoint`. Returns the point and whether all its attributes are usable. The point is `None` if it
/// has no finite value (Java sends NaN for the average of nothing).
fn point(message: &[u8]) -> Result<(Option<Point<'_>>, bool), Malformed> {
    let mut attributes = Vec::new();
    let mut start = 0;
    let mut time = 0;
    let mut value = None;
    let mut is_whole = true;
    read(message, |number, field| {
        match (number, field) {
            (2, Fixed64(nanos)) => start = nanos,
            (3, Fixed64(nanos)) => time = nanos,
            (4, Fixed64(bits)) => value = double(bits),
            (6, Fixed64(bits)) => value = Some(Number::Int(bits as i64)),
            (7, Bytes(pair)) => is_whole &= add_attribute(&mut attributes, pair)?,
            _ => {}
        }
        Ok(())
    })?;
    Ok((value.map(|value| Point { attributes, start, time, value }), is_whole))
}

fn double(bits: u64) -> Option<Number> {
    let value = f64::from_bits(bits);
    value.is_finite().then_some(Number::Double(value))
}

/// Reads a `KeyValue` into `attributes`. Returns `false` if it is beyond a limit, repeats a key, or is not a scalar.
fn add_attribute<'a>(attributes: &mut Vec<Attribute<'a>>, message: &'a [u8]) -> Result<bool, Malformed> {
    let mut key = "";
    let mut value = None;
    read(message, |number, field| match (number, field) {
        (1, Bytes(bytes)) => text(bytes).map(|text| key = text),
        (2, Bytes(any)) => read(any, |number, field| {
            value = match (number, field) {
                (1, Bytes(bytes)) if bytes.len() <= TEXT_BYTES_MAX => Some(Value::Text(text(bytes)?)),
                (2, Varint(flag)) => Some(Value::Bool(flag != 0)),
                (3, Varint(bits)) => Some(Value::Number(Number::Int(bits as i64))),
                (4, Fixed64(bits)) => double(bits).map(Value::Number),
                _ => None,
            };
            Ok(())
        }),
        _ => Ok(()),
    })?;
    let fits = attributes.len() < ATTRIBUTES_MAX
        && (1..=TEXT_BYTES_MAX).contains(&key.len())
        && attributes.iter().all(|(known, _)| *known != key);
    if !fits {
        return Ok(false);
    }
    let Some(value) = value else { return Ok(false) };
    attributes.push((key, value));
    Ok(true)
}

fn write_metric(out: &mut Writer<'_>, metric: &Metric<'_>) {
    out.nested(2, |out| {
        out.bytes(1, metric.name);
        out.bytes(3, metric.unit);
        out.nested(if metric.sum.is_some() { 7 } else { 5 }, |out| {
            for point in &metric.points {
                out.nested(1, |out| write_point(out, point));
            }
            if let Some(sum) = metric.sum {
                out.integer(2, if sum.is_delta { 1 } else { 2 });
                out.integer(3, sum.is_monotonic);
            }
        });
    });
}

fn write_point(out: &mut Writer<'_>, point: &Point<'_>) {
    out.fixed64(2, point.start);
    out.fixed64(3, point.time);
    match point.value {
        Number::Double(value) => out.fixed64(4, value.to_bits()),
        Number::Int(value) => out.fixed64(6, value as u64),
    }
    for pair in &point.attributes {
        write_attribute(out, 7, pair);
    }
}

fn write_attribute(out: &mut Writer<'_>, number: u32, (key, value): &Attribute<'_>) {
    out.nested(number, |out| {
        out.bytes(1, key);
        out.nested(2, |out| match *value {
            Value::Text(text) => out.bytes(1, text),
            Value::Bool(flag) => out.integer(2, flag),
            Value::Number(Number::Int(value)) => out.integer(3, value),
            Value::Number(Number::Double(value)) => out.fixed64(4, value.to_bits()),
        });
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pushes that Kafka 4.4.0 handed to a plugin. Java's is shortened.
    const JAVA: &[u8] = include_bytes!("../../../../fuzz/corpus/telemetry/java");
    const LIBRDKAFKA: &[u8] = include_bytes!("../../../../fuzz/corpus/telemetry/librdkafka");
    const FRANZ_GO: &[u8] = include_bytes!("../../../../fuzz/corpus/telemetry/franz-go");

    fn encode(payload: &Payload<'_>) -> Vec<u8> {
        payload.encode(&Origin::example(2), "cluster", NodeId(1))
    }

    #[test]
    fn real_pushes_are_read_and_survive_encoding() {
        for push in [JAVA, LIBRDKAFKA, FRANZ_GO] {
            let payload = Payload::decode(push, |_| true).unwrap();
            let total =
                payload.metrics.iter().find(|metric| metric.name.ends_with("creation.total")).unwrap();
            assert_eq!(total.sum, Some(Sum { is_delta: true, is_monotonic: true }));
            assert_eq!(Payload::decode(&encode(&payload), |_| true).unwrap().metrics, payload.metrics);
            assert!(Payload::decode(&push[..push.len() - 1], |_| true).is_err());
            let sums = Payload::decode(push, |name| name.ends_with("creation.total")).unwrap();
            assert_eq!((sums.points, sums.left_out), (1, 0));
        }
    }

    #[test]
    fn a_client_cannot_claim_another_identity() {
        let resource = vec![("principal", Value::Text("User:admin")), ("group_id", Value::Text("g"))];
        let encoded = encode(&Payload { resource, ..Payload::default() });
        let resource = Payload::decode(&encoded, |_| true).unwrap().resource;
        assert!(resource.contains(&("principal", Value::Text("User:alice"))));
        assert!(resource.contains(&("group_id", Value::Text("g"))));
        assert!(!encoded.windows(5).any(|bytes| bytes == b"admin"));
    }

    #[test]
    fn points_beyond_the_limits_are_left_out() {
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        let point = |attributes, value| Point { attributes, start: 0, time: 0, value: Number::Double(value) };
        let metric = |name, points| Metric { name, unit: "", sum: None, points };
        let keys = (1..=ATTRIBUTES_MAX + 1).map(|length| (&long[..length], Value::Bool(true)));
        let unusable = vec![
            point(vec![("k", Value::Text(&long))], 1.0),
            point(keys.collect(), 1.0),
            point(vec![], f64::NAN),
        ];
        let metrics = vec![
            metric("unusable", unusable),
            metric(&long, vec![point(vec![], 1.0)]),
            metric("many", (0..=POINTS_MAX).map(|_| point(vec![], 1.0)).collect()),
        ];
        let encoded = encode(&Payload { metrics, ..Payload::default() });
        let payload = Payload::decode(&encoded, |_| true).unwrap();
        assert_eq!((payload.metrics.len(), payload.points, payload.left_out), (1, POINTS_MAX, 4));
    }
}
