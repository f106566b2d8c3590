//! The rules for the settings of tiered topics, as in Kafka's `LogConfig.validateTopicLogConfigValues`.
//!
//! As in Kafka, the controller's own file says whether the cluster has tiered storage.

use super::{invalid, is_enabled};
use crate::synonyms::effective;
use crate::{ConfigError, Layers, Lookup, NoOverrides, Scope, Value};

const ENABLE: &str = "remote.storage.enable";
const CONSENT: &str = "remote.log.delete.on.disable";
/// The keys of total retention, local retention and the copy lag, by size and by time.
const LIMITS: [[&str; 3]; 2] = [
    ["retention.bytes", "local.retention.bytes", "remote.copy.lag.bytes"],
    ["retention.ms", "local.retention.ms", "remote.copy.lag.ms"],
];
/// The value of `local.retention.*` that means "the same as the total retention".
pub(crate) const FOLLOWS_TOTAL: i64 = -2;

struct Topic<'a>(&'a dyn Lookup, &'a Layers<'a>);

impl Topic<'_> {
    fn value(&self, name: &str) -> Value {
        effective(Scope::Topic, name, self.0, self.1).expect("every key read here has a default")
    }

    fn flag(&self, name: &str) -> bool {
        self.value(name) == Value::Boolean(true)
    }

    fn number(&self, name: &str) -> i64 {
        self.value(name).as_integer().expect("the key is a number")
    }
}

/// Returns the rules that a topic with these overrides violates. Whether a tiered topic may also be compacted depends
/// on the cluster, so the controller checks that separately.
pub(crate) fn violations(overrides: &dyn Lookup, layers: &Layers<'_>) -> Vec<ConfigError> {
    let topic = Topic(overrides, layers);
    let mut found = Vec::new();
    if !topic.flag(ENABLE) {
        return found;
    }
    if !is_enabled(layers.file) {
        found.push(ConfigError::Conflict(
            "the cluster has no object store; set chronik.tier.url on all nodes, including the controllers"
                .to_owned(),
        ));
    }
    for [total_key, local_key, lag_key] in LIMITS {
        let [total, local, lag] = [total_key, local_key, lag_key].map(|name| topic.number(name));
        found.extend(check_local_retention(total_key, total, local_key, local).err());
        let kept = if local == FOLLOWS_TOTAL { total } else { local };
        if (0..lag).contains(&kept) {
            let reason = format!("the upload lag must not exceed the local retention, {local_key}={kept}");
            found.push(invalid(lag_key, &lag.to_string(), reason));
        }
        if topic.flag("remote.log.copy.disable") && kept != total {
            found.push(ConfigError::Conflict(format!(
                "remote.log.copy.disable stops uploads, so {local_key} must equal {total_key}"
            )));
        }
    }
    found
}

/// Checks that tiering is switched off only together with `remote.log.delete.on.disable=true`. If the change just
/// removes `remote.storage.enable`, a `true` left over from an earlier change is not enough.
pub(crate) fn check_switch_off(
    before: &dyn Lookup,
    after: &dyn Lookup,
    layers: &Layers<'_>,
) -> Result<(), ConfigError> {
    let after = Topic(after, layers);
    let before = Topic(before, layers);
    let is_confirmed = after.flag(CONSENT) && (after.0.get(ENABLE).is_some() || !before.flag(CONSENT));
    if before.flag(ENABLE) && !after.flag(ENABLE) && !is_confirmed {
        return Err(ConfigError::Conflict(
            "switching remote.storage.enable off deletes what was uploaded; set it to false and confirm with \
             remote.log.delete.on.disable=true, or only stop uploads with remote.log.copy.disable=true"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Checks the broker's defaults for local retention, if it has tiered storage.
pub(crate) fn check_defaults(layers: &Layers<'_>) -> Result<(), ConfigError> {
    if !is_enabled(layers.file) {
        return Ok(());
    }
    let topic = Topic(&NoOverrides, layers);
    LIMITS.into_iter().try_for_each(|[total, local, _]| {
        let total_key = format!("log.{total}");
        let local_key = format!("log.{local}");
        check_local_retention(&total_key, topic.number(total), &local_key, topic.number(local))
    })
}

fn check_local_retention(
    total_key: &str,
    total: i64,
    local_key: &str,
    local: i64,
) -> Result<(), ConfigError> {
    let reason = match local {
        _ if total < 0 => return Ok(()),
        -1 => format!("-1 keeps records for ever, but {total_key} is {total}"),
        _ if local > total => format!("it is above {total_key}={total}"),
        _ => return Ok(()),
    };
    Err(invalid(local_key, &local.to_string(), reason))
}
