//! How a lag is shown wherever groups appear: the number, its trend, and the rate of consumption.

use chronik_admin::admin::group::{Total, Totals};
use maud::{Markup, html};

use crate::parts::{count, counted, unknown};
use crate::trends::{Trend, rate};
use crate::visit::Visit;

/// A group's lag in one topic, or in all of them.
pub(crate) struct Lag {
    pub group: String,
    /// The topics that `total` covers: those that the visitor may describe.
    pub topics: Vec<String>,
    pub total: Total,
}

impl Lag {
    /// Adds up a group's topics.
    pub(crate) fn of_group(group: &str, totals: &Totals) -> Lag {
        let mut total = Total::default();
        for one in totals.values() {
            total.add(*one);
        }
        Lag { group: group.to_owned(), topics: totals.keys().cloned().collect(), total }
    }

    /// Returns one lag for each of a group's topics.
    pub(crate) fn by_topic(group: &str, totals: &Totals) -> Vec<Lag> {
        let of = |(topic, total): (&String, &Total)| Lag {
            group: group.to_owned(),
            topics: vec![topic.clone()],
            total: *total,
        };
        totals.iter().map(of).collect()
    }

    /// Returns the first topic, which is the only one in a lag by topic.
    pub(crate) fn topic(&self) -> &str {
        self.topics.first().map_or("", String::as_str)
    }

    /// Adds this lag to its history, and returns that. Sums over different partitions have different histories.
    pub(crate) fn trend(&self, visit: &Visit) -> Option<Trend> {
        let name = ("lag", &self.group, &self.topics, self.total.partitions, self.total.unknown);
        Some(visit.console.trends.add(name, self.total.known_lag()?, self.total.position))
    }

    pub(crate) fn number(&self) -> Markup {
        html! { @match self.total.known_lag() {
            None => { span.quiet { (unknown()) } }
            Some(lag) if self.total.unknown > 0 => {
                span title={ "The lag of " (counted(self.total.unknown, "partition")) " is unknown" } { "≥ " (count(lag)) }
            }
            Some(lag) => { (count(lag)) }
        } }
    }

    /// Renders the cells of the columns Lag, Trend and Consumed.
    pub(crate) fn cells(&self, visit: &Visit) -> Markup {
        let trend = self.trend(visit);
        html! {
            td.number.lag { (self.number()) }
            td.line { @if let Some(trend) = &trend { (trend.line()) } }
            td.number { (rate(trend.as_ref())) }
        }
    }
}
