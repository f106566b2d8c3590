//! The reasons for moves, with the figures that justify them.

use std::fmt;
use std::sync::Arc;

use chronik_types::{NodeId, size_text};

/// A quantity that the planner spreads evenly over the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    Replicas,
    Leaders,
    /// The bytes per second that a broker appends, as leader or follower.
    Written,
    /// The bytes per second that a broker sends to consumers and followers.
    Sent,
}

/// A broker's value of a [`Measure`] now, and after the whole plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figures {
    pub broker: NodeId,
    pub before: u64,
    pub after: u64,
}

/// Why a partition moves. It is displayed as a clause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    Drained {
        broker: NodeId,
    },
    GivenUp {
        broker: NodeId,
        in_sync: usize,
        replicas: usize,
    },
    /// The broker runs, but cannot use its replica.
    Offline {
        broker: NodeId,
    },
    ReplicationFactor {
        before: usize,
        after: usize,
    },
    /// The move spreads the partition over more racks.
    Racks {
        before: usize,
        after: usize,
    },
    FillingDisk {
        broker: NodeId,
        used_percent: u8,
        bytes: u64,
    },
    LeaderRack {
        rack: Arc<str>,
    },
    /// The partition writes `rate` bytes per second to a saturated device.
    BusyDevice {
        broker: NodeId,
        busy_percent: u8,
        rate: u64,
    },
    /// The move shifts `amount` from one broker to another.
    Uneven {
        measure: Measure,
        amount: u64,
        from: Figures,
        to: Figures,
    },
    /// The move evens out the partition's own topic. The figures count only that topic.
    UnevenTopic {
        measure: Measure,
        from: Figures,
        to: Figures,
    },
}

impl Reason {
    /// If the move is for load balancing, returns the broker that it takes load from, and that load in bytes per
    /// second.
    pub fn shifted_load(&self) -> Option<(NodeId, u64)> {
        match *self {
            Reason::BusyDevice { broker, rate, .. } => Some((broker, rate)),
            Reason::Uneven { measure: Measure::Written | Measure::Sent, amount, from, .. } => {
                Some((from.broker, amount))
            }
            _ => None,
        }
    }

    /// Whether the move is needed regardless of load and counts.
    pub fn is_repair(&self) -> bool {
        !matches!(self, Reason::BusyDevice { .. } | Reason::Uneven { .. } | Reason::UnevenTopic { .. })
    }
}

impl Measure {
    /// Formats a value: `12`, `1.5 MiB/s`.
    pub fn text(self, value: u64) -> String {
        match self {
            Measure::Replicas | Measure::Leaders => value.to_string(),
            Measure::Written | Measure::Sent => format!("{}/s", size_text(value)),
        }
    }

    fn compare(self, f: &mut fmt::Formatter<'_>, from: &Figures, to: &Figures, whose: &str) -> fmt::Result {
        let (verb, noun) = match self {
            Measure::Replicas => ("has", format!(" of {whose} replicas")),
            Measure::Leaders => ("leads", format!(" of {whose} partitions")),
            Measure::Written => ("writes", String::new()),
            Measure::Sent => ("sends", String::new()),
        };
        write!(f, "broker {} {verb} {}{noun}", from.broker, self.text(from.before))?;
        write!(f, " and broker {} {verb} {}", to.broker, self.text(to.before))?;
        write!(f, " (planned: {} and {})", self.text(from.after), self.text(to.after))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Drained { broker } => write!(f, "broker {broker} is being drained"),
            Reason::GivenUp { broker, in_sync, replicas } => {
                write!(
                    f,
                    "broker {broker} is still down, which leaves {in_sync} of {replicas} replicas in sync"
                )
            }
            Reason::Offline { broker } => write!(f, "the replica on broker {broker} stays offline"),
            Reason::ReplicationFactor { before, after } => {
                write!(f, "the replication factor changes from {before} to {after}")
            }
            Reason::Racks { before, after } => {
                write!(f, "the replicas can be in {after} racks instead of {before}")
            }
            Reason::FillingDisk { broker, used_percent, bytes } => {
                write!(
                    f,
                    "the disk of broker {broker} is {used_percent}% full, and this frees {}",
                    size_text(*bytes)
                )
            }
            Reason::LeaderRack { rack } => write!(f, "the topic prefers rack {rack} for its leaders"),
            Reason::BusyDevice { broker, busy_percent, rate } => {
                let rate = Measure::Written.text(*rate);
                write!(f, "the disk of broker {broker} is {busy_percent}% busy; this shifts {rate}")
            }
            Reason::Uneven { measure: measure @ (Measure::Written | Measure::Sent), amount, from, to } => {
                measure.compare(f, from, to, "")?;
                // In an exchange, one of the two steps goes from the less busy broker to the busier one.
                let is_return = from.after >= from.before || to.after <= to.before;
                write!(
                    f,
                    "; this shifts {}{}",
                    measure.text(*amount),
                    if is_return { " to make up for other moves" } else { "" }
                )
            }
            Reason::Uneven { measure, from, to, .. } => measure.compare(f, from, to, "the"),
            Reason::UnevenTopic { measure, from, to } => measure.compare(f, from, to, "the topic's"),
        }
    }
}
