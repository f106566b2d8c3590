//! A broker's part of `chronik mirror verify`: it compares one kind of state at a time, and changes nothing.
//!
//! It checks that a client of the source would find the same state here. State that the source does not reveal is
//! reported as not checked.

pub(crate) mod batches;
mod cluster;
mod groups;
mod logs;
mod tables;
mod topics;

use chronik_calls::mirror::{Comparison, Impact, UNLISTED, Verdict};
use chronik_config::StateKind;
use chronik_types::Name;

use crate::error::Error;
use crate::mirror::{Mirror, View};

/// An arbitrary topic or group name, used to test whether the mirror's login may describe all topics or all groups.
const PROBE: &str = "chronik-verify";

struct Verifier<'a> {
    mirror: &'a Mirror,
    view: View,
    /// Names or patterns. `None` is the whole cluster.
    topics: Option<Vec<String>>,
    found: Comparison,
}

/// Compares one kind of state. Fails only if the source cannot be reached at all; other errors are reported as "not
/// checked".
pub(crate) async fn compare(
    mirror: &Mirror,
    kind: StateKind,
    topics: Option<Vec<String>>,
    is_cutover: bool,
) -> Result<Comparison, Error> {
    mirror.source.metadata(Some(&[])).await?;
    let mut verifier = Verifier { mirror, view: mirror.view(), topics, found: Comparison::default() };
    let outcome = match kind {
        StateKind::Topic => verifier.topics().await,
        StateKind::Records => verifier.logs(is_cutover).await,
        StateKind::TopicSetting => verifier.topic_settings().await,
        StateKind::Group => verifier.groups().await,
        StateKind::GroupSetting => verifier.group_settings().await,
        StateKind::Schema => verifier.schemas().await,
        StateKind::Table => verifier.tables().await,
        StateKind::TransactionalId => verifier.transactions().await,
        StateKind::Acl => verifier.acls().await,
        StateKind::User => verifier.users().await,
        StateKind::Token => verifier.tokens().await,
        StateKind::Quota => verifier.quotas().await,
        StateKind::ClientMetrics => verifier.client_metrics().await,
        StateKind::BrokerSetting => verifier.broker_settings().await,
    };
    if let Err(error) = outcome {
        // Report this under `*`, not `UNLISTED`: an operator who excludes the unlisted items must still see that the
        // listed ones were not compared.
        verifier.found.add(Verdict::NotChecked, "*", "", error);
    }
    Ok(verifier.found)
}

impl Verifier<'_> {
    /// Returns the mirror's topics that are listed in `self.topics`, or all of them for the whole cluster.
    fn own_topics(&self) -> Vec<Name> {
        let Some(named) = &self.topics else { return self.view.topics.keys().cloned().collect() };
        named.iter().filter_map(|name| Some(self.view.topics.get_key_value(&**name)?.0.clone())).collect()
    }

    /// Reports something that no source reveals as "not checked", without making the verification fail.
    fn cannot_know(&mut self, text: &str) {
        self.found.add(Verdict::NotChecked, UNLISTED, "", text).impact = Impact::Nothing;
    }
}
