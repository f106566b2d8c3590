//! Fuzzes the payload of PushTelemetry. Decoding allocates in proportion to the input, what is forwarded decodes to the
//! same metrics, and the metrics page gets only distinct series under the clients' prefix.

use std::time::Duration;

use chronik_telemetry::otlp::Payload;
use chronik_telemetry::{Origin, Page, Selection};
use chronik_types::{NodeId, SortedSet};

/// How the lines begin that are no pushed series.
const OTHER_LINES: [&str; 4] = ["# HELP ", "# TYPE ", "# EOF", "chronik_client_"];

pub(crate) fn run(bytes: &[u8]) {
    let mut decoded = None;
    let memory = allocation_counter::measure(|| decoded = Payload::decode(bytes, |_| true).ok());
    assert!(memory.bytes_max <= 1024 + 32 * bytes.len() as u64, "{memory:?}");
    let Some(payload) = decoded else { return };
    let origin = Origin {
        instance_id: Default::default(),
        client_id: "fuzz".into(),
        software: None,
        address: [127, 0, 0, 1].into(),
        port: 1,
        principal: "User:ANONYMOUS".to_owned(),
    };
    let forwarded = payload.encode(&origin, "cluster", NodeId(1));
    assert_eq!(Payload::decode(&forwarded, |_| true).expect("we encode valid OTLP").metrics, payload.metrics);

    let mut page = Page::new(20);
    page.push(&origin, &Selection::of([], &origin), &payload, Duration::ZERO);
    let text = page.render(Duration::ZERO).into_text();
    let mut seen = SortedSet::new();
    for line in text.lines().filter(|line| !OTHER_LINES.iter().any(|start| line.starts_with(start))) {
        let (series, value) = line.rsplit_once(' ').expect("a line has a value");
        assert!(series.starts_with("kafka_client_") && seen.insert(series), "{line}");
        assert!(value.parse().is_ok_and(f64::is_finite), "{line}");
    }
    assert_eq!(seen.len(), page.series());
}
