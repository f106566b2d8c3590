//! The metrics of tiered storage. Only a broker that has an object store shows them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::bucket::Counters;
use crate::reader::ReadMetrics;

/// A broker's metrics.
pub struct TierMetrics {
    registry: Registry,
    topics: Mutex<BTreeMap<Arc<str>, Arc<TopicMetrics>>>,
    pub reads: ReadMetrics,
    /// The partitions of the metadata topic that this broker cannot read up to their end.
    pub catalogs_behind: Gauge,
    /// Records of the metadata topic that could not be decoded.
    pub records_skipped: Counter,
}

/// A topic's metrics. The gauges sum over the partitions that this broker leads.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    /// The finished remote segments.
    pub remote_bytes: Gauge,
    pub remote_segments: Gauge,
    /// The closed local segments that are not uploaded.
    pub copy_lag_bytes: Gauge,
    pub copy_lag_segments: Gauge,
    /// The remote segments whose deletion has begun, on the broker that deletes their objects.
    pub delete_lag_bytes: Gauge,
    pub delete_lag_segments: Gauge,
    pub copy_bytes: Counter,
    pub copy_requests: Counter,
    pub copy_errors: Counter,
    pub delete_requests: Counter,
    pub delete_errors: Counter,
}

/// How a metric of a topic is read.
#[derive(Clone, Copy)]
enum Read {
    Gauge(fn(&TopicMetrics) -> &Gauge),
    Counter(fn(&TopicMetrics) -> &Counter),
}

/// The metrics by topic: our name, the name among Kafka's `BrokerTopicMetrics`, and the help.
const BY_TOPIC: &[(&str, &str, &str, Read)] = &[
    ("remote_bytes", "remotelogsizebytes", "Size of the remote segments", Read::Gauge(|of| &of.remote_bytes)),
    ("remote_segments", "remotelogmetadatacount", "Remote segments", Read::Gauge(|of| &of.remote_segments)),
    ("copy_lag_bytes", "remotecopylagbytes", "Bytes that await upload", Read::Gauge(|of| &of.copy_lag_bytes)),
    (
        "copy_lag_segments",
        "remotecopylagsegments",
        "Segments to upload",
        Read::Gauge(|of| &of.copy_lag_segments),
    ),
    (
        "delete_lag_bytes",
        "remotedeletelagbytes",
        "Bytes being deleted",
        Read::Gauge(|of| &of.delete_lag_bytes),
    ),
    (
        "delete_lag_segments",
        "remotedeletelagsegments",
        "Segments being deleted",
        Read::Gauge(|of| &of.delete_lag_segments),
    ),
    ("copy_bytes", "remotecopybytes", "Size of the uploaded segments", Read::Counter(|of| &of.copy_bytes)),
    ("copy_requests", "remotecopyrequests", "Uploads begun", Read::Counter(|of| &of.copy_requests)),
    ("copy_errors", "remotecopyerrors", "Uploads that failed", Read::Counter(|of| &of.copy_errors)),
    ("delete_requests", "remotedeleterequests", "Deletions begun", Read::Counter(|of| &of.delete_requests)),
    ("delete_errors", "remotedeleteerrors", "Deletions that failed", Read::Counter(|of| &of.delete_errors)),
];

impl TierMetrics {
    pub fn new(store: &Counters) -> TierMetrics {
        let mut registry = Registry::with_prefix("chronik_tier");
        let mut counter = |name: &str, help: &str, counter: &Counter| {
            registry.register(name, help, counter.clone());
            counter.clone()
        };
        counter("store_gets", "Requests that read from the object store", &store.gets);
        counter("store_puts", "Objects sent to the object store", &store.puts);
        counter("store_deletes", "Requests that delete from the object store", &store.deletes);
        counter("store_lists", "Listings of the object store", &store.lists);
        counter("store_failures", "Requests to the object store that failed", &store.failures);
        counter("store_read_bytes", "Bytes read from the object store", &store.bytes_read);
        counter("store_written_bytes", "Bytes sent to the object store", &store.bytes_written);
        let records_skipped =
            counter("skipped_records", "Unreadable records of __remote_log_metadata", &Counter::default());
        let bytes = counter("read_bytes", "Bytes of remote batches that were served", &Counter::default());
        let failures = counter("read_failures", "Reads of remote records that failed", &Counter::default());
        let mut gauge = |name: &str, help: &str| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        TierMetrics {
            reads: ReadMetrics {
                bytes,
                failures,
                readers: gauge("readers", "Positions in remote segments that are being read"),
                memory_bytes: gauge("read_memory_bytes", "Memory that holds remote batches and indexes"),
            },
            catalogs_behind: gauge(
                "catalogs_behind",
                "Partitions of __remote_log_metadata that cannot be read",
            ),
            records_skipped,
            topics: Mutex::default(),
            registry,
        }
    }

    /// Returns a topic's metrics. They are shown for as long as somebody holds them.
    pub fn topic(&self, name: &Arc<str>) -> Arc<TopicMetrics> {
        let mut topics = self.topics.lock();
        if topics.len().is_power_of_two() && !topics.contains_key(name) {
            topics.retain(|_, of| Arc::strong_count(of) > 1);
        }
        Arc::clone(topics.entry(Arc::clone(name)).or_default())
    }

    /// Returns the metrics as lines of Prometheus' text format.
    pub fn page(&self) -> String {
        let mut page = String::new();
        encode_registry(&mut page, &self.registry).expect("writing to a string does not fail");
        self.write_topics(&mut page, false);
        page
    }

    /// Returns the metrics by topic under Kafka's names, each also as a total without a label.
    pub fn kafka_page(&self) -> String {
        let mut page = String::new();
        self.write_topics(&mut page, true);
        page
    }

    fn write_topics(&self, page: &mut String, as_kafka: bool) {
        let mut topics = self.topics.lock();
        topics.retain(|_, of| Arc::strong_count(of) > 1);
        for &(own, kafka, help, read) in BY_TOPIC {
            let name = if as_kafka {
                format!("kafka_server_brokertopicmetrics_{kafka}")
            } else {
                format!("chronik_tier_{own}")
            };
            let (kind, suffix) =
                if let Read::Gauge(_) = read { ("gauge", "") } else { ("counter", "_total") };
            let value = |of: &TopicMetrics| match read {
                Read::Gauge(read) => read(of).get(),
                Read::Counter(read) => read(of).get().cast_signed(),
            };
            let _ = writeln!(page, "# HELP {name} {help}.\n# TYPE {name} {kind}");
            if as_kafka {
                let _ = writeln!(page, "{name}{suffix} {}", topics.values().map(|of| value(of)).sum::<i64>());
            }
            for (topic, of) in topics.iter() {
                let _ = writeln!(page, "{name}{suffix}{{topic=\"{topic}\"}} {}", value(of));
            }
        }
    }
}
