//! The rules for the settings of tiered topics, as in Kafka's `LogConfig.validateTopicLogConfigValues`.
//!
//! As in Kafka, the controller's own file says whether the cluster has tiered storage.

use super::{invalid, is_enabled};
use crate::synonyms::effective;
use crate::{ConfigError, Layers, Lookup, NoOverrides, Scope, Value};

const ENABLE: &str = "remote.storage.enable";
/// The keys of total retention, local retention and the copy lag, by size and by time.
const LIMITS: [[&str; 3]; 2] = [
    ["retention.bytes", "local.retention.bytes", "remote.copy.lag.bytes"],
    ["retention.ms", "local.retention.ms", "remote.copy.lag.ms"],
];
/// The local retention that means the total one.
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

/// Returns the rules that a topic with these overrides violates. Whether it may also be compacted depends on the
/// cluster, so the controller decides that.
pub(crate) fn violations(overrides: &dyn Lookup, layers: &Layers<'_>) -> Vec<ConfigError> {
    let (topic, mut found) = (Topic(overrides, layers), Vec::new());
    if !topic.flag(ENABLE) {
        return found;
    }
    if !is_enabled(layers.file) {
        found.push(ConfigError::Conflict(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log \
             storage. Set chronik.tier.url on all nodes, including the controllers."
                .to_owned(),
        ));
    }
    for [total_key, local_key, lag_key] in LIMITS {
        let [total, local, lag] = [total_key, local_key, lag_key].map(|name| topic.number(name));
        found.extend(check_local_retention((total_key, total), (local_key, local)).err());
        let kept = if local == FOLLOWS_TOTAL { total } else { local };
        if (0..lag).contains(&kept) {
            let reason = format!("Value must not exceed {local_key} (effective value: {kept})");
            found.push(invalid(lag_key, &lag.to_string(), reason));
        }
        if topic.flag("remote.log.copy.disable") && kept != total {
            found.push(ConfigError::Conflict(format!(
                "When `remote.log.copy.disable` is set to true, the `{local_key}` and `{total_key}` must be set to \
                 the identical value because there will be no more logs copied to the remote storage."
            )));
        }
    }
    found
}

/// Checks that tiering is switched off only together with the consent to delete the remote segments.
pub(crate) fn check_switch_off(
    before: &dyn Lookup,
    after: &dyn Lookup,
    layers: &Layers<'_>,
) -> Result<(), ConfigError> {
    let after = Topic(after, layers);
    if Topic(before, layers).flag(ENABLE)
        && !after.flag(ENABLE)
        && !after.flag("remote.log.delete.on.disable")
    {
        return Err(ConfigError::Conflict(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote \
             data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If \
             you want to disable remote storage and delete all remote data, please set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`."
                .to_owned(),
        ));
    }
    Ok(())
}

/// Checks the broker's defaults for local retention, if it has tiered storage.
pub(crate) fn check_defaults(layers: &Layers<'_>) -> Result<(), ConfigError> {
    let topic = Topic(&NoOverrides, layers);
    LIMITS.into_iter().filter(|_| is_enabled(layers.file)).try_for_each(|[total, local, _]| {
        let (total_key, local_key) = (format!("log.{total}"), format!("log.{local}"));
        check_local_retention((&total_key, topic.number(total)), (&local_key, topic.number(local)))
    })
}

fn check_local_retention(
    (total_key, total): (&str, i64),
    (local_key, local): (&str, i64),
) -> Result<(), ConfigError> {
    let reason = match local {
        _ if total < 0 => return Ok(()),
        -1 => format!("Value must not be -1 as {total_key} value is set as {total}."),
        _ if local > total => format!("Value must not be more than {total_key} property value: {total}"),
        _ => return Ok(()),
    };
    Err(invalid(local_key, &local.to_string(), reason))
}
