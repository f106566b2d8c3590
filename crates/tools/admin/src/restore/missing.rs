//! Says what the lost cluster had and a restore does not bring back, and what follows from that.

use chronik_config::MirrorConfig;
use chronik_tier::restore::Unsaved;

use super::Warnings;
use crate::text::{counted, named};

pub(super) fn warn(unsaved: &Unsaved, warnings: &mut Warnings) {
    let counts = [
        (unsaved.acls, "ACL", "clients have only the rights that this cluster gives them"),
        (
            unsaved.scram_credentials,
            "SCRAM credential",
            "their users cannot log in until they are created again",
        ),
        (unsaved.delegation_tokens, "delegation token", "their owners need new ones"),
        (unsaved.quotas, "quota", "clients are limited only by those of this cluster"),
        (
            unsaved.client_metrics_subscriptions,
            "client metrics subscription",
            "clients push no metrics for them",
        ),
    ];
    for (count, what, consequence) in counts.into_iter().filter(|(count, ..)| *count > 0) {
        warnings.add(format!("not restored: {}; {consequence}", counted(count, what)));
    }
    let mut mirrors: Vec<String> = unsaved
        .broker_settings
        .iter()
        .filter_map(|key| Some(MirrorConfig::split(key)?.0.to_owned()))
        .collect();
    mirrors.dedup();
    if !mirrors.is_empty() {
        warnings
            .add(format!("not restored: mirrors ({}); their topics become ordinary ones", named(&mirrors)));
    }
    let keys: Vec<String> =
        unsaved.broker_settings.iter().filter(|key| !MirrorConfig::owns(key)).cloned().collect();
    if !keys.is_empty() {
        let keys = named(&keys);
        warnings.add(format!(
            "not restored: the brokers' dynamic settings ({keys}); this cluster's own values apply"
        ));
    }
    if unsaved.has_transactional_ids {
        warnings.add(
            "not restored: transactional ids; restart the transactional producers that are still running",
        );
    }
}
