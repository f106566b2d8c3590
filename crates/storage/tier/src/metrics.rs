//! The metrics of tiered storage. Only a broker that has an object store shows them.

use std::sync::Arc;

use chronik_runtime::metrics::{Counter, Family, Gauge, Page, write_all};
use chronik_types::SortedMap;
use parking_lot::Mutex;

use crate::bucket::Counters;
use crate::reader::ReadMetrics;

chronik_runtime::metrics! {
    /// A broker's metrics.
    #[derive(Default)]
    pub struct TierMetrics {
        store: Counters;
        topics: Mutex<SortedMap<Arc<str>, Arc<TopicMetrics>>>;
        pub reads: ReadMetrics;
        pub catalogs_behind: Gauge = "chronik_tier_catalogs_behind",
            "Partitions of __remote_log_metadata that cannot be read";
        pub records_skipped: Counter = "chronik_tier_skipped_records_total",
            "Unreadable records of __remote_log_metadata";
    }
}

chronik_runtime::metrics! {
    /// A topic's metrics. The gauges sum over the partitions that this broker leads.
    #[derive(Debug, Default)]
    pub struct TopicMetrics {
        pub remote_bytes: Gauge = "chronik_tier_remote_bytes", "Size of the remote segments",
            "kafka_server_brokertopicmetrics_remotelogsizebytes";
        pub remote_segments: Gauge = "chronik_tier_remote_segments", "Remote segments",
            "kafka_server_brokertopicmetrics_remotelogmetadatacount";
        pub unlisted_offsets: Gauge = "chronik_tier_unlisted_offsets",
            "Offsets that are neither on the leader's disk nor in a segment of the catalog";
        /// The closed local segments that are not uploaded.
        pub copy_lag_bytes: Gauge = "chronik_tier_copy_lag_bytes", "Bytes that await upload",
            "kafka_server_brokertopicmetrics_remotecopylagbytes";
        pub copy_lag_segments: Gauge = "chronik_tier_copy_lag_segments", "Segments to upload",
            "kafka_server_brokertopicmetrics_remotecopylagsegments";
        /// The remote segments whose deletion has begun, on the broker that deletes their objects.
        pub delete_lag_bytes: Gauge = "chronik_tier_delete_lag_bytes", "Bytes being deleted",
            "kafka_server_brokertopicmetrics_remotedeletelagbytes";
        pub delete_lag_segments: Gauge = "chronik_tier_delete_lag_segments", "Segments being deleted",
            "kafka_server_brokertopicmetrics_remotedeletelagsegments";
        pub copy_bytes: Counter = "chronik_tier_copy_bytes_total", "Size of the uploaded segments",
            "kafka_server_brokertopicmetrics_remotecopybytes_total";
        pub copy_requests: Counter = "chronik_tier_copy_requests_total", "Uploads begun",
            "kafka_server_brokertopicmetrics_remotecopyrequests_total";
        pub copy_errors: Counter = "chronik_tier_copy_errors_total", "Uploads that failed",
            "kafka_server_brokertopicmetrics_remotecopyerrors_total";
        pub delete_requests: Counter = "chronik_tier_delete_requests_total", "Deletions begun",
            "kafka_server_brokertopicmetrics_remotedeleterequests_total";
        pub delete_errors: Counter = "chronik_tier_delete_errors_total", "Deletions that failed",
            "kafka_server_brokertopicmetrics_remotedeleteerrors_total";
    }
}

impl TierMetrics {
    pub fn new(store: &Counters) -> TierMetrics {
        TierMetrics { store: store.clone(), ..TierMetrics::default() }
    }

    /// Returns a topic's metrics. They are shown for as long as somebody holds them.
    pub fn topic(&self, name: &Arc<str>) -> Arc<TopicMetrics> {
        let mut topics = self.topics.lock();
        if topics.len().is_power_of_two() && !topics.contains_key(name) {
            topics.retain(|_, of| Arc::strong_count(of) > 1);
        }
        Arc::clone(topics.entry(Arc::clone(name)).or_default())
    }

    /// Returns the samples of all metrics.
    pub fn page(&self) -> Page {
        let mut page = Page::default();
        write_all(&mut page, Counters::METRICS, &self.store);
        write_all(&mut page, ReadMetrics::METRICS, &self.reads);
        write_all(&mut page, TierMetrics::METRICS, self);
        self.write_topics(&mut page, false);
        page
    }

    /// Returns the metrics by topic under Kafka's names, each also as a total without a label.
    pub fn kafka_page(&self) -> Page {
        let mut page = Page::default();
        self.write_topics(&mut page, true);
        page
    }

    fn write_topics(&self, page: &mut Page, as_kafka: bool) {
        let mut topics = self.topics.lock();
        topics.retain(|_, of| Arc::strong_count(of) > 1);
        for metric in TopicMetrics::METRICS.iter().filter(|one| !as_kafka || !one.kafka_name.is_empty()) {
            let mut family =
                Family::new(page, if as_kafka { metric.kafka_name } else { metric.name }, metric.help);
            if as_kafka {
                family.sample(&[], topics.values().map(|of| (metric.read)(of)).sum::<i64>());
            }
            for (topic, of) in topics.iter() {
                family.sample(&[("topic", topic)], (metric.read)(of));
            }
        }
    }
}
