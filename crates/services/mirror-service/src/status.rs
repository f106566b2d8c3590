//! The status and metrics that a broker reports for its mirrors.

use std::fmt::Display;
use std::sync::Arc;

use chronik_calls::mirror::{PartitionStatus, Status};
use chronik_runtime::metrics::{Family, Page};
use chronik_types::Name;

use crate::mirror::Mirror;

impl Mirror {
    /// Describes the mirror's work on this broker, for these topics or for all.
    pub(crate) fn status(&self, topics: Option<&[String]>) -> Status {
        let view = self.view();
        let now = self.env().now();
        let names = topics.map_or_else(|| view.topics.keys().cloned().collect(), names);
        let wanted = names.iter().filter(|name| {
            view.topics.get(*name).is_some_and(|of| of.state.is_read_only() || topics.is_some())
        });
        let mut partitions = Vec::new();
        for topic in wanted.filter_map(|name| view.image.state.topic_named(name)) {
            let led = topic.partitions.iter().filter(|(_, one)| one.leader == self.cluster().node_id());
            for partition in
                led.filter_map(|(index, _)| self.coordinators.replicas.partitions.get(topic.id, *index))
            {
                let holds = partition.settings().topic.mirrored.as_ref().is_some_and(|of| of.state.holds());
                let is_drained =
                    holds && self.forwarded.lock().is_drained((topic.id, partition.name.partition));
                let Ok(offsets) = partition.offsets() else { continue };
                let mut status = self.copies.lock().status(&partition, offsets.high_watermark, now);
                if let Some(end) = partition.end_of_copy() {
                    status.end = end.0;
                    status.is_compared = true;
                }
                if chronik_types::planted!(UnderstateLag) && status.is_verified && status.lag_ms.is_some() {
                    status.lag_ms = Some(0);
                }
                partitions.push(PartitionStatus { is_drained, ..status });
            }
        }
        let forwards =
            |topic: &str| view.topics.get(topic).is_some_and(|of| of.state.forwards() || of.state.holds());
        let unmoved =
            self.forwarded.lock().producers.unmoved(now).filter(|one| forwards(&one.topic)).collect();
        Status {
            mirror: self.name.to_string(),
            problems: self.problems(),
            partitions,
            unmoved,
            groups: if topics.is_none() {
                self.followed.lock().groups(self.env().elapsed())
            } else {
                Vec::new()
            },
        }
    }
}

/// Whether a partition has done its part of a recovery. It must have an answer from the source, because a leader that
/// has not yet learned of a failback also reports `is_compared`.
pub(crate) fn has_recovered(status: &PartitionStatus) -> bool {
    let has_asked_source = status.source_end.is_some() || status.failure.is_some();
    chronik_types::mark!(LeaderUnawareOfFailback, status.is_compared && !has_asked_source);
    status.is_compared && (has_asked_source || chronik_types::planted!(EndFailbackEarly))
}

pub(crate) fn names(topics: &[String]) -> Vec<Name> {
    topics.iter().map(|name| Name::from(&**name)).collect()
}

/// Returns the mirrors' part of the metrics page.
pub(crate) fn page(mirrors: &[Arc<Mirror>]) -> Page {
    type OfTopic = fn(&[PartitionStatus]) -> Option<f64>;
    const BY_TOPIC: [(&str, &str, OfTopic); 3] = [
        (
            "chronik_mirror_lag_seconds",
            "Seconds of records that a failover would lose, in the mirrored partitions that this broker leads",
            |all| all.iter().filter_map(|one| one.lag_ms).max().map(|ms| ms as f64 / 1000.0),
        ),
        (
            "chronik_mirror_lag_offsets",
            "Offsets by which the mirrored partitions that this broker leads are behind the source",
            |all| Some(all.iter().filter_map(|one| Some((one.source_end? - one.end).max(0) as f64)).sum()),
        ),
        (
            "chronik_mirror_partitions_failed",
            "Mirrored partitions that this broker leads and that are no longer copied",
            |all| Some(all.iter().filter(|one| one.failure.is_some()).count() as f64),
        ),
    ];
    let mut page = Page::default();
    if mirrors.is_empty() {
        return page;
    }
    let all: Vec<_> = mirrors.iter().map(|mirror| (mirror, mirror.view(), mirror.status(None))).collect();
    for (name, help, read) in BY_TOPIC {
        let mut family = Family::new(&mut page, name, help);
        for (mirror, view, status) in &all {
            for same in status.partitions.chunk_by(|a, b| a.topic == b.topic) {
                let topic = &same[0].topic;
                let Some((of, value)) = view.topics.get(&**topic).zip(read(same)) else { continue };
                family.sample(&[("mirror", &mirror.name), ("topic", topic), ("state", &of.state)], value);
            }
        }
    }
    let mut by_mirror = |name, help, read: &dyn Fn(&Mirror, &Status) -> u64| {
        let mut family = Family::new(&mut page, name, help);
        for (mirror, _, status) in &all {
            family.sample(&[("mirror", &mirror.name as &dyn Display)], read(mirror, status));
        }
    };
    by_mirror("chronik_mirror_copied_bytes_total", "Bytes copied from the source", &|mirror, _| {
        mirror.copied_bytes.get()
    });
    by_mirror("chronik_mirror_forwarded_bytes_total", "Bytes forwarded to the source", &|mirror, _| {
        mirror.forwarded_bytes.get()
    });
    by_mirror(
        "chronik_mirror_connections",
        "Connections that fetch records from the source",
        &|mirror, _| mirror.copies.lock().connection_count() as u64,
    );
    by_mirror(
        "chronik_mirror_unmoved_producers",
        "Producers that still write to the source of a forwarding topic",
        &|_, status| status.unmoved.len() as u64,
    );
    page
}
