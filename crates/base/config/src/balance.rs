//! The settings of balancing (docs/design/balancing.md).

use std::time::Duration;

use super::setting::{Reader, key, settings};
use super::{Layers, Lookup, matches_pattern};

/// The topic setting for the preferred rack of the topic's leaders.
pub const LEADER_RACK: &str = "chronik.leader.rack";

/// Returns the rack that a topic's overrides prefer for its leaders.
pub fn leader_rack_in(overrides: &dyn Lookup) -> Option<&str> {
    overrides.get(LEADER_RACK).map(str::trim).filter(|rack| !rack.is_empty())
}

/// The values of `chronik.balance`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalanceMode {
    /// Brokers do not report their load.
    Off,
    /// Brokers report their load, which is used to place new partitions and to plan reassignments on request.
    Advise,
    /// The active controller also moves leaderships and replicas.
    Auto,
}

impl BalanceMode {
    pub fn name(self) -> &'static str {
        match self {
            BalanceMode::Off => "off",
            BalanceMode::Advise => "advise",
            BalanceMode::Auto => "auto",
        }
    }
}

settings! { Reader, Broker;
    /// Whether and when the cluster is balanced.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BalanceConfig(read) {
        pub mode: BalanceMode = match &*read.get::<String>(key!("chronik.balance")) {
            "off" => BalanceMode::Off,
            "auto" => BalanceMode::Auto,
            _ => BalanceMode::Advise,
        },
        /// Name patterns of the topics that balancing never moves.
        pub excluded_topics: Vec<String> = "chronik.balance.exclude",
        /// How long a broker must be down before its replicas are recreated on other brokers.
        pub heal_delay: Duration = Duration::from_millis(read.get(key!("chronik.balance.heal.delay.ms"))),
        /// Traffic is balanced only if some broker writes or sends at least this many bytes per second.
        pub rate_min: u64 = "chronik.balance.min.bytes.per.second",
        /// The time over which load is measured.
        pub window: Duration = Duration::from_millis(read.get(key!("chronik.balance.window.ms"))),
    }
}

impl BalanceConfig {
    /// How many times per window each broker reports its load.
    pub const REPORTS_PER_WINDOW: u32 = 10;

    pub fn resolve(layers: &Layers<'_>) -> BalanceConfig {
        BalanceConfig::read(&Reader::of_broker(layers))
    }

    /// Whether `key` is a balancing setting. These settings are cluster-wide and cannot be set for one broker.
    pub fn owns(key: &str) -> bool {
        key.starts_with("chronik.balance")
    }

    pub fn excludes(&self, topic: &str) -> bool {
        self.excluded_topics.iter().any(|pattern| matches_pattern(pattern, topic))
    }

    pub fn report_interval(&self) -> Duration {
        self.window / Self::REPORTS_PER_WINDOW
    }
}
