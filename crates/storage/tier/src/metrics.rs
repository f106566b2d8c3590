//! The metrics of tiered storage. Only a broker that has an object store shows them.

use std::sync::Arc;

use chronik_runtime::metrics::{Counter, Family, Gauge, Page, write_all};
use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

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
    /// A topic's metrics. The gauges, except `delete_lag_*`, sum over the partitions that this broker leads.
    #[derive(Debug, Default)]
    pub struct TopicMetrics {
        pub remote_bytes: Gauge = "chronik_tier_remote_bytes", "Size of the remote segments";
        pub remote_segments: Gauge = "chronik_tier_remote_segments", "Remote segments";
        pub unlisted_offsets: Gauge = "chronik_tier_unlisted_offsets",
            "Offsets that are neither on the leader's disk nor in a segment of the catalog";
        /// The closed local segments that are not uploaded.
        pub copy_lag_bytes: Gauge = "chronik_tier_copy_lag_bytes", "Bytes that await upload";
        pub copy_lag_segments: Gauge = "chronik_tier_copy_lag_segments", "Segments to upload";
        /// The remote segments whose deletion has begun, on the broker that deletes their objects.
        pub delete_lag_bytes: Gauge = "chronik_tier_delete_lag_bytes", "Bytes being deleted";
        pub delete_lag_segments: Gauge = "chronik_tier_delete_lag_segments", "Segments being deleted";
        pub copy_bytes: Counter = "chronik_tier_copy_bytes_total", "Size of the uploaded segments";
        pub copy_requests: Counter = "chronik_tier_copy_requests_total", "Uploads begun";
        pub copy_errors: Counter = "chronik_tier_copy_errors_total", "Uploads that failed";
        pub delete_requests: Counter = "chronik_tier_delete_requests_total", "Deletions begun";
        pub delete_errors: Counter = "chronik_tier_delete_errors_total", "Deletions that failed";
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
        let mut topics = self.topics.lock();
        topics.retain(|_, of| Arc::strong_count(of) > 1);
        for metric in TopicMetrics::METRICS {
            let mut family = Family::new(&mut page, metric.name, metric.help);
            for (topic, of) in topics.iter() {
                family.sample(&[("topic", topic)], (metric.read)(of));
            }
        }
        page
    }
}
