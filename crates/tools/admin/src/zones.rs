//! The traffic between a cluster's zones: what the brokers have recently counted, projected to a month.

use std::cmp::Reverse;

use chronik_calls::DescribeZoneTraffic;
use chronik_calls::zone::{self, Report};
pub use chronik_calls::zone::{Flow, Path, Zone};
use chronik_types::NodeId;
use chronik_types::{SortedMap, SortedSet};

use crate::Client;
use crate::facts::Facts;

const MONTH_MS: u128 = 30 * 24 * 3600 * 1000;
/// A shorter window counts as this long, so that a broker's first seconds are not taken for its usual load.
const WINDOW_MS_MIN: u64 = 60_000;

/// The traffic between zones, summed over the brokers. All bytes are per month.
#[derive(Default)]
pub struct Traffic {
    /// The racks that have brokers.
    pub racks: SortedSet<String>,
    /// The racks in `chronik.client.racks`.
    pub mapped_racks: SortedSet<String>,
    /// The brokers that have no rack-aware replica selector.
    pub without_selector: Vec<NodeId>,
    /// The brokers that are down, run Kafka or have no rack.
    pub uncounted: Vec<NodeId>,
    bytes: SortedMap<(Path, Zone), u64>,
    clients: SortedMap<(zone::Client, Path, Zone), u64>,
}

/// Returns the racks of a cluster's brokers.
pub fn racks(facts: &Facts) -> SortedSet<String> {
    facts.brokers.values().filter_map(|broker| broker.rack.clone()).collect()
}

impl Traffic {
    /// Fetches and sums the traffic of all brokers. Returns `None` if no broker with a rack answers.
    pub fn ask(client: &mut Client, facts: &Facts) -> Option<Traffic> {
        let mut traffic = Traffic { racks: racks(facts), ..Traffic::default() };
        for (id, broker) in &facts.brokers {
            if broker.rack.is_some()
                && facts.dirs.get(id).is_some_and(Result::is_ok)
                && let Ok(report) =
                    client.ask(Some(*id), "the traffic between zones", &DescribeZoneTraffic {})
            {
                traffic.add(*id, report);
            } else {
                traffic.uncounted.push(*id);
            }
        }
        (traffic.uncounted.len() < facts.brokers.len()).then_some(traffic)
    }

    pub(crate) fn add(&mut self, broker: NodeId, report: Report) {
        let window_ms = u128::from(report.window_ms.max(WINDOW_MS_MIN));
        let add = |sum: &mut u64, flow: Flow| {
            *sum = u64::try_from(u128::from(*sum) + u128::from(flow.bytes) * MONTH_MS / window_ms)
                .unwrap_or(u64::MAX);
        };
        for flow in report.flows {
            add(self.bytes.entry((flow.path, flow.zone)).or_default(), flow);
        }
        for (client, flow) in report.clients {
            add(self.clients.entry((client, flow.path, flow.zone)).or_default(), flow);
        }
        self.mapped_racks.extend(report.mapped_racks);
        if !report.is_rack_aware {
            self.without_selector.push(broker);
        }
    }

    pub fn bytes(&self, path: Path, zone: Zone) -> u64 {
        self.bytes.get(&(path, zone)).copied().unwrap_or(0)
    }

    /// Returns the busiest clients in other or unknown zones, in descending order.
    pub fn clients(&self) -> Vec<(&zone::Client, Flow)> {
        let all = self.clients.iter();
        let mut all: Vec<_> =
            all.map(|(&(ref client, path, zone), &bytes)| (client, Flow { path, zone, bytes })).collect();
        all.sort_by_key(|(_, flow)| Reverse(flow.bytes));
        all
    }
}

/// Formats bytes in GiB, the unit of the clouds' prices.
pub fn gib(bytes: u64) -> String {
    let gib = bytes as f64 / f64::from(1 << 30);
    if bytes > 0 && gib < 10.0 { format!("{gib:.1} GiB") } else { format!("{gib:.0} GiB") }
}
