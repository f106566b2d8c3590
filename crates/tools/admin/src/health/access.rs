//! Reports the logins and ACLs that may allow more than the operator intends.

use chronik_calls::DescribeAccessRisks;
use chronik_types::SortedSet;

use super::{Finding, answering};
use crate::Client;
use crate::facts::Facts;

/// Returns each broker's warnings, without repetitions.
pub fn access_risks(client: &mut Client, facts: &Facts) -> Vec<Finding> {
    let of_broker = |id| client.ask(Some(id), "the logins", &DescribeAccessRisks {}).unwrap_or_default();
    let risks: SortedSet<_> = answering(facts).into_iter().flat_map(of_broker).collect();
    risks.into_iter().map(|(text, remedy)| Finding::warning("rights", text, remedy)).collect()
}
