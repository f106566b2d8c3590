//! Bounds on sums over the topics that a rule selects: `total.partitions` and `total.retention.bytes`.
//!
//! Only a change that raises a sum is checked. So topics that already exceed a new rule can still be managed and
//! reduced. A sum is computed when a request first needs it, and is then updated with that request's changes.

use chronik_types::SortedMap;

use super::{Rule, TopicPolicy};
use crate::setting::{Reader, key};
use crate::{Layers, Lookup};

/// What a topic adds to the totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    pub partitions: u64,
    /// The replicas of all partitions together, once their reassignments are complete.
    pub replicas: u64,
    /// `retention.bytes`; `None` is without limit.
    pub retention_bytes: Option<u64>,
}

/// A per-request cache of each rule's sums.
#[derive(Debug, Default)]
pub struct Totals {
    /// The sums that have been computed so far, by the index of their rule.
    sums: SortedMap<usize, Sum>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Total {
    Partitions(u64),
    Bytes(u64),
}

/// The sum of several footprints. `i128` is wide enough for 2^64 replicas of the largest size.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    partitions: i128,
    bytes: i128,
    /// The number of replicas without a `retention.bytes` limit.
    unlimited: i128,
}

impl Footprint {
    /// Returns the footprint with `retention_bytes` set to the effective value under these overrides.
    #[must_use]
    pub fn with_settings(self, overrides: &dyn Lookup, layers: &Layers<'_>) -> Footprint {
        Footprint {
            retention_bytes: Reader { overrides, layers }.get(key!(Topic, "retention.bytes")),
            ..self
        }
    }
}

impl Sum {
    fn plus(self, sign: i128, topic: Footprint) -> Sum {
        let replicas = sign * i128::from(topic.replicas);
        Sum {
            partitions: self.partitions + sign * i128::from(topic.partitions),
            bytes: self.bytes + replicas * i128::from(topic.retention_bytes.unwrap_or(0)),
            unlimited: self.unlimited + if topic.retention_bytes.is_none() { replicas } else { 0 },
        }
    }

    fn replaced(self, [before, after]: [Footprint; 2]) -> Sum {
        self.plus(-1, before).plus(1, after)
    }
}

impl Total {
    /// Parses a condition on a total. Returns `None` if `text` does not begin with `total.`.
    pub(super) fn parse(text: &str) -> Result<Option<Total>, String> {
        let Some(rest) = text.strip_prefix("total.") else { return Ok(None) };
        let number =
            |text: &str| text.parse().map_err(|_| format!("`{text}` is no whole number of 0 or more"));
        match rest.split_once("<=") {
            Some(("partitions", most)) => Ok(Some(Total::Partitions(number(most)?))),
            Some(("retention.bytes", most)) => Ok(Some(Total::Bytes(number(most)?))),
            _ => Err(format!(
                "{text} is no total; write total.partitions<=NUMBER or total.retention.bytes<=NUMBER"
            )),
        }
    }

    fn is_raised_by(self, change: Sum) -> bool {
        match self {
            Total::Partitions(_) => change.partitions > 0,
            Total::Bytes(_) => (change.unlimited, change.bytes) > (0, 0),
        }
    }

    /// Returns the error text if `sum` exceeds the bound. `topic` is the new footprint of the changed topic.
    fn excess(self, sum: Sum, topic: Footprint) -> Option<String> {
        match self {
            Total::Partitions(most) => (sum.partitions > most.into()).then(|| {
                format!("total.partitions<={most}: its topics would have {} partitions", sum.partitions)
            }),
            Total::Bytes(most) => {
                let found = match sum.unlimited {
                    0 if sum.bytes <= most.into() => return None,
                    0 => format!("the replicas of its topics could keep {} bytes", sum.bytes),
                    _ if topic.retention_bytes.is_none() => {
                        "give the topic a retention.bytes other than -1".to_owned()
                    }
                    _ => {
                        "another of its topics has retention.bytes=-1, so give that a limit first".to_owned()
                    }
                };
                Some(format!("total.retention.bytes<={most}: {found}"))
            }
        }
    }
}

impl Rule {
    /// Returns the bound on `total.retention.bytes`.
    pub(super) fn total_bytes(&self) -> Option<u64> {
        self.totals
            .iter()
            .filter_map(|total| if let Total::Bytes(most) = total { Some(*most) } else { None })
            .min()
    }
}

impl TopicPolicy {
    /// Whether a topic counts towards any total.
    pub fn has_totals_on(&self, topic: &str) -> bool {
        self.rules.iter().any(|rule| !rule.totals.is_empty() && rule.selects(topic))
    }

    /// Returns a predicate on topic names: true if a rule selects the topic, and the `kept` topics (deleted, but kept
    /// for undelete) have used up that rule's `total.retention.bytes`. Kept topics without a size limit are not
    /// counted, because they predate the rule. `kept` is iterated only if some rule has a `total.retention.bytes`.
    pub fn used_up_by(&self, kept: impl Iterator<Item = (String, Footprint)>) -> impl Fn(&str) -> bool {
        let mut sums: Vec<_> =
            self.rules.iter().filter_map(|rule| Some((rule, rule.total_bytes()?, Sum::default()))).collect();
        if !sums.is_empty() {
            for (name, footprint) in kept {
                for (.., sum) in sums.iter_mut().filter(|(rule, ..)| rule.selects(&name)) {
                    *sum = sum.plus(1, footprint);
                }
            }
        }
        move |topic| sums.iter().any(|(rule, most, sum)| sum.bytes >= (*most).into() && rule.selects(topic))
    }
}

impl Totals {
    /// Checks a change of a topic's footprint (before and after) that `principal` requests. Given a filter on topic
    /// names, `footprints` returns the current footprints of the matching topics. It is called at most once per rule.
    ///
    /// # Errors
    /// The change raises a sum beyond a rule's bound. The message describes the first violation.
    pub fn check(
        &mut self,
        policy: &TopicPolicy,
        (topic, principal): (&str, Option<&str>),
        change: [Footprint; 2],
        footprints: impl Fn(&dyn Fn(&str) -> bool) -> Vec<Footprint>,
    ) -> Result<(), String> {
        let difference = Sum::default().replaced(change);
        for (at, rule) in policy.rules.iter().enumerate().filter(|(_, rule)| rule.holds_for(topic, principal))
        {
            for total in rule.totals.iter().filter(|total| total.is_raised_by(difference)) {
                let sum = self.sums.entry(at).or_insert_with(|| {
                    let all = footprints(&|name| rule.selects(name));
                    all.into_iter().fold(Sum::default(), |sum, one| sum.plus(1, one))
                });
                if let Some(excess) = total.excess(sum.replaced(change), change[1]) {
                    return Err(format!(
                        "Topic {topic} would break the rule `{}`, which requires {excess}.",
                        rule.name
                    ));
                }
            }
        }
        Ok(())
    }

    /// Updates the computed sums with an accepted change.
    pub fn apply(&mut self, policy: &TopicPolicy, topic: &str, change: [Footprint; 2]) {
        for (_, sum) in self.sums.iter_mut().filter(|(at, _)| policy.rules[**at].selects(topic)) {
            *sum = sum.replaced(change);
        }
    }
}
