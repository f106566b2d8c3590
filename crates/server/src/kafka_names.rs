//! Exposes metrics under the names that Prometheus' JMX exporter gives Kafka's with its usual rules, so that public
//! Kafka dashboards work (`chronik.metrics.kafka.names`).
//!
//! A metric is included only if it means the same as Kafka's. Cluster-wide metrics are reported by every controller, as
//! in Kafka.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_broker::Node;
use chronik_runtime::metrics::{Metrics, Traffic};
use chronik_runtime::requests::{Counts, Requests};
use chronik_types::ErrorCode;
use chronik_wire::ApiKey;
use parking_lot::Mutex;

/// Reads one of the node's metrics.
type Read<T> = fn(&Metrics) -> T;

/// Broker gauges: how to read each, and Kafka's name for it.
const OF_BROKERS: &[(Read<i64>, &str)] = &[
    (|metrics| metrics.partitions.get(), "kafka_server_replicamanager_partitioncount"),
    (|metrics| metrics.partitions_led.get(), "kafka_server_replicamanager_leadercount"),
    (
        |metrics| metrics.partitions_under_replicated.get(),
        "kafka_server_replicamanager_underreplicatedpartitions",
    ),
    (
        |metrics| metrics.partitions_under_min_isr.get(),
        "kafka_server_replicamanager_underminisrpartitioncount",
    ),
    (|metrics| metrics.partitions_offline.get(), "kafka_server_replicamanager_offlinereplicacount"),
    (|metrics| metrics.shares.sessions.get(), "kafka_server_sharesessioncache_sharesessionscount"),
];
/// Controller gauges: how to read each, and Kafka's name for it.
const OF_CONTROLLERS: &[(Read<i64>, &str)] = &[
    (|metrics| metrics.is_controller.get(), "kafka_controller_kafkacontroller_activecontrollercount"),
    (
        |metrics| metrics.partitions_leaderless.get(),
        "kafka_controller_kafkacontroller_offlinepartitionscount",
    ),
    (|metrics| metrics.brokers_active.get(), "kafka_controller_kafkacontroller_activebrokercount"),
    (|metrics| metrics.brokers_fenced.get(), "kafka_controller_kafkacontroller_fencedbrokercount"),
];
/// Broker counters: how to read each, and Kafka's name for it.
const COUNTED: &[(Read<u64>, &str)] = &[
    (|metrics| metrics.isr_shrinks.get(), "kafka_server_replicamanager_isrshrinks"),
    (|metrics| metrics.isr_expansions.get(), "kafka_server_replicamanager_isrexpands"),
    (|metrics| metrics.share_state.writes(), "kafka_server_share_coordinator_metrics_write"),
];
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
type Times = BTreeMap<&'static str, Counts>;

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

    /// Inserts the Kafka-named metrics into `page`, before its `# EOF` line.
    pub(crate) fn add(&self, page: &mut String, node: &Node) {
        let end = page.rfind("# EOF").unwrap_or(page.len());
        let mark = page.split_off(end);
        let mut more = String::new();
        if self.is_broker {
            gauges(&mut more, &node.metrics, OF_BROKERS);
            counters(&mut more, &node.metrics);
            let times = times(&node.metrics.requests);
            requests(&mut more, &times, &self.before(&times));
            errors(&mut more, &node.metrics.requests);
            topics(&mut more, &node.metrics);
            sizes(&mut more, node);
            more += &node.kafka_tiering_metrics();
        }
        if self.is_controller {
            gauges(&mut more, &node.metrics, OF_CONTROLLERS);
            let image = node.inspect().image;
            let counts =
                [("topic", image.state.topics().len()), ("partition", image.state.partition_count())];
            for (what, count) in counts {
                let name = format!("kafka_controller_kafkacontroller_global{what}count");
                let _ = writeln!(more, "# TYPE {name} gauge\n{name} {count}");
            }
        }
        *page += &more;
        *page += &mark;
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

fn gauges(more: &mut String, metrics: &Metrics, names: &[(Read<i64>, &str)]) {
    for (read, name) in names {
        let _ = writeln!(more, "# TYPE {name} gauge\n{name} {}", read(metrics));
    }
}

fn counters(more: &mut String, metrics: &Metrics) {
    for (read, name) in COUNTED {
        let _ = writeln!(more, "# TYPE {name} counter\n{name}_total {}", read(metrics));
    }
    let name = "kafka_server_sharegroupmetrics_recordacknowledgements";
    let _ = writeln!(more, "# TYPE {name} counter");
    for (kind, counter) in ["Accept", "Release", "Reject", "Renew"].iter().zip(&metrics.shares.acknowledged) {
        let _ = writeln!(more, "{name}_total{{ackType=\"{kind}\"}} {}", counter.get());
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

fn requests(more: &mut String, times: &Times, before: &Times) {
    let name = "kafka_network_requestmetrics_requests";
    let _ = writeln!(more, "# TYPE {name} counter");
    for (request, counts) in times {
        let _ = writeln!(more, "{name}_total{{request=\"{request}\"}} {}", counts.all());
    }
    let name = "kafka_network_requestmetrics_totaltimems";
    let _ = writeln!(more, "# TYPE {name} summary");
    for (request, counts) in times {
        let of_late = before.get(request).map_or_else(|| counts.clone(), |before| counts.without(before));
        for (label, share) in QUANTILES {
            if let Some(seconds) = of_late.quantile(*share) {
                let ms = seconds * 1000.0;
                let _ = writeln!(more, "{name}{{request=\"{request}\",quantile=\"{label}\"}} {ms:.3}");
            }
        }
        let _ = writeln!(more, "{name}_sum{{request=\"{request}\"}} {:.3}", counts.seconds * 1000.0);
        let _ = writeln!(more, "{name}_count{{request=\"{request}\"}} {}", counts.all());
    }
}

fn errors(more: &mut String, requests: &Requests) {
    let errors = requests.errors();
    let name = "kafka_network_requestmetrics_errors";
    let _ = writeln!(more, "# TYPE {name} counter");
    for (request, error, count) in &errors {
        let _ = writeln!(more, "{name}_total{{request=\"{request}\",error=\"{error}\"}} {count}");
    }
    let failed = |api: ApiKey, counts: &dyn Fn(&ErrorCode) -> bool| -> u64 {
        let errors = errors.iter().filter(|(request, error, _)| *request == api.name() && counts(error));
        errors.map(|(.., count)| count).sum()
    };
    let produces = failed(ApiKey::Produce, &|error| !NO_FAILED_PRODUCE.contains(error));
    let fetches = failed(ApiKey::Fetch, &|error| *error == ErrorCode::UnknownServerError);
    for (what, count) in [("produce", produces), ("fetch", fetches)] {
        let name = format!("kafka_server_brokertopicmetrics_failed{what}requests");
        let _ = writeln!(more, "# TYPE {name} counter\n{name}_total {count}");
    }
}

/// Writes the records and bytes in and out: the total without a label, and each topic's.
fn topics(more: &mut String, metrics: &Metrics) {
    let topics: Vec<(Arc<str>, Arc<Traffic>)> = metrics.topics();
    type Figure = fn(&Traffic) -> u64;
    let figures: [(&str, u64, Figure); 3] = [
        ("messagesin", metrics.records_in.get(), |traffic| traffic.records_in.get()),
        ("bytesin", metrics.bytes_in.get(), |traffic| traffic.bytes_in.get()),
        ("bytesout", metrics.bytes_consumed.get(), |traffic| traffic.bytes_consumed.get()),
    ];
    for (figure, all, of_topic) in figures {
        let name = format!("kafka_server_brokertopicmetrics_{figure}");
        let _ = writeln!(more, "# TYPE {name} counter\n{name}_total {all}");
        for (topic, traffic) in &topics {
            let _ = writeln!(more, "{name}_total{{topic=\"{topic}\"}} {}", of_topic(traffic));
        }
    }
}

/// The most replicas whose sizes get a sample each.
const SIZES_MAX: i64 = 10_000;

/// Writes each replica's size on disk, or each topic's if there are too many replicas.
fn sizes(more: &mut String, node: &Node) {
    *more += "# TYPE kafka_log_log_size gauge\n";
    if node.metrics.partitions.get() > SIZES_MAX {
        for (topic, of) in node.metrics.topics() {
            let _ = writeln!(more, "kafka_log_log_size{{topic=\"{topic}\"}} {}", of.size_bytes.get());
        }
        return;
    }
    for replica in node.replicas() {
        let (topic, partition) = (&replica.name.topic, replica.name.partition);
        let _ = writeln!(
            more,
            "kafka_log_log_size{{topic=\"{topic}\",partition=\"{partition}\"}} {}",
            replica.bytes
        );
    }
}
