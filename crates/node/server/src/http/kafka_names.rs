//! Exposes metrics under the names that Prometheus' JMX exporter gives Kafka's with its usual rules, so that public
//! Kafka dashboards work (`chronik.metrics.kafka.names`).
//!
//! A metric is included only if it means the same as Kafka's. Cluster-wide metrics are reported by every controller, as
//! in Kafka.

use std::time::{Duration, Instant};

use chronik_broker::Node;
use chronik_runtime::metrics::{Counter, Family, MetricType, Metrics, Page, Traffic, write_as_kafka};
use chronik_runtime::requests::{Counts, Requests};
use chronik_runtime::share_state::ShareStateMetrics;
use chronik_runtime::shares::ShareMetrics;
use chronik_types::{ErrorCode, SortedMap};
use chronik_wire::ApiKey;
use parking_lot::Mutex;

/// The quantiles that the JMX exporter reports for a histogram.
const QUANTILES: &[(&str, f64)] =
    &[("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];
/// Quantiles cover the requests of the last one to two such intervals, or more if scrapes are rare. Kafka's are
/// weighted towards the last five minutes.
const QUANTILE_WINDOW: Duration = Duration::from_mins(1);

/// Produce errors that Kafka does not count as failed requests, because the client caused them or they arise before or
/// after the append.
const NO_FAILED_PRODUCE: &[ErrorCode] = &[
    ErrorCode::None,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::CorruptMessage,
    ErrorCode::KafkaStorageError,
    ErrorCode::InvalidTopicException,
    ErrorCode::InvalidRequiredAcks,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::RequestTimedOut,
    ErrorCode::NotEnoughReplicasAfterAppend,
];

/// Request latency histograms, by Kafka's request name.
type Times = SortedMap<&'static str, Counts>;

/// Adds the Kafka-named metrics to the metrics page.
pub(crate) struct KafkaNames {
    is_broker: bool,
    is_controller: bool,
    /// Two earlier snapshots of the histograms, the older one first.
    snapshots: Mutex<[(Instant, Times); 2]>,
}

impl KafkaNames {
    /// Creates the exporter for a node with these roles.
    pub(crate) fn new(is_broker: bool, is_controller: bool) -> KafkaNames {
        let begin = (Instant::now(), Times::new());
        KafkaNames { is_broker, is_controller, snapshots: Mutex::new([begin.clone(), begin]) }
    }

    /// Adds the Kafka-named metrics to `page`.
    pub(crate) fn add(&self, page: &mut Page, node: &Node) {
        if self.is_broker {
            of_broker(page, &node.metrics);
            let times = times(&node.metrics.requests);
            requests(page, &times, &self.before(&times));
            errors(page, &node.metrics.requests);
            topics(page, &node.metrics);
            sizes(page, node);
            page.append(node.kafka_tiering_metrics());
        }
        if self.is_controller {
            write_as_kafka(page, "kafka_controller_", Metrics::METRICS, &node.metrics);
            let image = node.inspect().image;
            let counts =
                [("topic", image.state.topics().len()), ("partition", image.state.partition_count())];
            for (what, count) in counts {
                let name = format!("kafka_controller_kafkacontroller_global{what}count");
                Family::new(page, &name, "In the cluster").sample(&[], count);
            }
        }
    }

    /// Returns the older snapshot, after rotating the snapshots if the interval has passed.
    fn before(&self, now: &Times) -> Times {
        let mut snapshots = self.snapshots.lock();
        if snapshots[1].0.elapsed() >= QUANTILE_WINDOW {
            snapshots.swap(0, 1);
            snapshots[1] = (Instant::now(), now.clone());
        }
        snapshots[0].1.clone()
    }
}

fn of_broker(page: &mut Page, metrics: &Metrics) {
    write_as_kafka(page, "kafka_server_", Metrics::METRICS, metrics);
    write_as_kafka(page, "kafka_server_", ShareMetrics::METRICS, &metrics.shares);
    write_as_kafka(page, "kafka_server_", ShareStateMetrics::METRICS, &metrics.share_state);
    let name = "kafka_server_sharegroupmetrics_recordacknowledgements_total";
    let mut family = Family::new(page, name, "Records that share consumers acknowledged");
    for (kind, counter) in ["Accept", "Release", "Reject", "Renew"].iter().zip(&metrics.shares.acknowledged) {
        family.sample(&[("ackType", kind)], counter.get());
    }
}

/// Returns the latency histograms by request. Like Kafka, reports Fetch three times: in total, for consumers, and for
/// followers.
fn times(requests: &Requests) -> Times {
    let of_followers = requests.of_replicas();
    let mut times: Times = requests.times().collect();
    if let Some(fetches) = times.get(ApiKey::Fetch.name()) {
        let of_consumers = fetches.without(&of_followers);
        times.extend([("FetchConsumer", of_consumers), ("FetchFollower", of_followers)]);
    }
    times.retain(|_, counts| counts.all() > 0);
    times
}

fn requests(page: &mut Page, times: &Times, before: &Times) {
    let mut family = Family::new(page, "kafka_network_requestmetrics_requests_total", "Requests answered");
    for (request, counts) in times {
        family.sample(&[("request", request)], counts.all());
    }
    let name = "kafka_network_requestmetrics_totaltimems";
    // `prometheus-client` has no summaries, so the three parts of this one are metrics without a type.
    let mut family =
        Family::of_type(page, name, "From a request's arrival to its answer", MetricType::Unknown);
    let ms = |seconds: f64| (seconds * 1e6).round() / 1e3;
    for (request, counts) in times {
        let of_late = before.get(request).map_or_else(|| counts.clone(), |before| counts.without(before));
        for (label, share) in QUANTILES {
            if let Some(seconds) = of_late.quantile(*share) {
                family.sample(&[("request", request), ("quantile", label)], ms(seconds));
            }
        }
    }
    let mut part = |suffix, help, read: &dyn Fn(&Counts) -> f64| {
        let mut family = Family::of_type(page, &format!("{name}_{suffix}"), help, MetricType::Unknown);
        for (request, counts) in times {
            family.sample(&[("request", request)], read(counts));
        }
    };
    part("sum", "Time that all requests took", &|counts| ms(counts.seconds));
    part("count", "Requests answered", &|counts| counts.all() as f64);
}

fn errors(page: &mut Page, requests: &Requests) {
    let errors = requests.errors();
    let mut family = Family::new(page, "kafka_network_requestmetrics_errors_total", "Error codes in answers");
    for (request, error, count) in &errors {
        family.sample(&[("request", request), ("error", error)], *count);
    }
    let failed = |api: ApiKey, counts: &dyn Fn(&ErrorCode) -> bool| -> u64 {
        let errors = errors.iter().filter(|(request, error, _)| *request == api.name() && counts(error));
        errors.map(|(.., count)| count).sum()
    };
    let produces = failed(ApiKey::Produce, &|error| !NO_FAILED_PRODUCE.contains(error));
    let fetches = failed(ApiKey::Fetch, &|error| *error == ErrorCode::UnknownServerError);
    for (what, count) in [("produce", produces), ("fetch", fetches)] {
        let name = format!("kafka_server_brokertopicmetrics_failed{what}requests_total");
        Family::new(page, &name, "Valid requests that failed").sample(&[], count);
    }
}

/// Writes the records and bytes in and out: the total without a label, and each topic's.
fn topics(page: &mut Page, metrics: &Metrics) {
    let topics = metrics.topics();
    let mut write = |figure: &str, help: &str, all: &Counter, of_topic: fn(&Traffic) -> &Counter| {
        let name = format!("kafka_server_brokertopicmetrics_{figure}_total");
        let mut family = Family::new(page, &name, help);
        family.sample(&[], all.get());
        for (topic, traffic) in &topics {
            family.sample(&[("topic", topic)], of_topic(traffic).get());
        }
    };
    write("messagesin", "Records appended", &metrics.records_in, |traffic| &traffic.records_in);
    write("bytesin", "Bytes appended", &metrics.bytes_in, |traffic| &traffic.bytes_in);
    write("bytesout", "Bytes sent to consumers", &metrics.bytes_consumed, |traffic| &traffic.bytes_consumed);
}

/// The most replicas whose sizes get a sample each.
const SIZES_MAX: i64 = 10_000;

/// Writes each replica's size on disk, or each topic's if there are too many replicas.
fn sizes(page: &mut Page, node: &Node) {
    let mut family = Family::new(page, "kafka_log_log_size", "Bytes on disk");
    if node.metrics.partitions.get() > SIZES_MAX {
        for (topic, of) in node.metrics.topics() {
            family.sample(&[("topic", &topic)], of.size_bytes.get());
        }
        return;
    }
    for replica in node.replicas() {
        family
            .sample(&[("topic", &replica.name.topic), ("partition", &replica.name.partition)], replica.bytes);
    }
}
