//! A node validates changes to its own configuration before the controller stores them (Kafka's
//! `ConfigAdminManager.preprocess`), because only that node can see its config file, key stores and ports.
//!
//! A resource that fails validation gets its error here; the rest of the request goes on to the controller. A
//! cluster-wide change is validated by the node that receives it. A change to another broker's listeners, TLS or SASL
//! is rejected, unless that broker is fenced and the request came through a controller listener. Disabling a topic's
//! tiered storage is checked here too ([`chronik_tier_service::switch_off`]).
//!
//! After a change of broker settings, the response waits for at most [`EFFECT_TIMEOUT`] until this node has applied the
//! change, and until the brokers that the request names have reported their cordoned log directories to the controller,
//! which they do in their heartbeats.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::controller::outcome;
use chronik_broker_core::replicas::Replicas;
use chronik_config::{
    AlterOp, Altered, ConfigError, Finding, Layers, Resource, Scope, Severity, ValidationTrigger, alter,
    check_change, check_supported, find,
};
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::{ClusterState, CommandError, ConfigResource, ResourceKind};
use chronik_runtime::wait::until;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name, NodeId, SortedMap};
use chronik_wire::client::{decode_response, encode_request};
use chronik_wire::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_response,
    incremental_alter_configs_response,
};
use chronik_wire::{Listener, Request, Response};

use crate::context::RequestContext;
use crate::forward;
use crate::reply::{Reply, Started, parked};

type Overrides = SortedMap<String, String>;

const CORDONS: &str = "cordoned.log.dirs";
/// The longest that an answer waits for its change to take effect.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The requested change to one resource.
struct Change {
    kind: i8,
    name: Name,
    /// The key, operation code and value of each operation.
    operations: Vec<(Name, i8, Option<Name>)>,
    /// Whether keys missing from the request are deleted (legacy AlterConfigs).
    replaces: bool,
}

const TIERING: &str = "remote.storage.enable";
const TIERING_CONSENT: &str = "remote.log.delete.on.disable";

impl Change {
    /// Whether the change would switch tiering off, if its resource is a tiered topic.
    fn ends_tiering(&self) -> bool {
        let keeps = |(_, operation, value): &(Name, i8, Option<Name>)| {
            *operation == AlterOp::Set as i8
                && value.as_ref().is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };
        let named = self.operations.iter().find(|(key, ..)| &**key == TIERING);
        self.kind == ResourceKind::Topic.code() && named.map_or(self.replaces, |named| !keeps(named))
    }
}

/// Whether the request alters the configuration of a node or of all brokers, or may switch a topic's tiering off.
pub(crate) fn needs_node_validation(request: &Request) -> bool {
    let code = ResourceKind::Broker.code();
    match request {
        Request::AlterConfigs(all) => all.resources.iter().any(|one| {
            one.resource_type == code || one.configs.iter().any(|key| &*key.name == TIERING_CONSENT)
        }),
        Request::IncrementalAlterConfigs(all) => all
            .resources
            .iter()
            .any(|one| one.resource_type == code || one.configs.iter().any(|key| &*key.name == TIERING)),
        _ => false,
    }
}

/// Handles AlterConfigs or IncrementalAlterConfigs, whose messages have the same fields but different types.
macro_rules! validate_and_pass_on {
    ($context:ident, $request:ident, $api:ident, $type:ty, $answers:ident, $replaces:expr, $operation:expr) => {
        parked(async move {
            let changes = $request.resources.iter().map(|one| Change {
                kind: one.resource_type,
                name: one.resource_name.clone(),
                operations: one
                    .configs
                    .iter()
                    .map(|key| (key.name.clone(), $operation(key), key.value.clone()))
                    .collect(),
                replaces: $replaces,
            });
            let mut verdicts = validate_all(&$context, changes.collect()).await.into_iter();
            let mut refused = Vec::new();
            for (at, one) in std::mem::take(&mut $request.resources).into_iter().enumerate() {
                let verdict = verdicts.next().expect("there is a verdict for each resource");
                if verdict.is_ok() {
                    $request.resources.push(one);
                    continue;
                }
                let (code, message) = outcome(&verdict);
                let answer = $answers::AlterConfigsResourceResponse {
                    error_code: code,
                    error_message: message,
                    resource_type: one.resource_type,
                    resource_name: one.resource_name,
                };
                refused.push((at, answer));
            }
            let is_stored = !$request.validate_only;
            let header = $context.header.clone();
            let replicas = Arc::clone($context.replicas());
            let before = replicas.cluster.image();
            let started = if $request.resources.is_empty() {
                Started::from(Response::$api(Default::default()))
            } else if $context.client.peer.listener == Listener::Controller {
                $context.start(Request::$api($request))
            } else {
                match encode_request(header.version, header.correlation_id, &header.client_id, &$request) {
                    Ok(frame) => forward::start($context, frame.slice(4..)),
                    Err(error) => return Reply::Close(error.to_string()),
                }
            };
            let mut response = match started.end().await {
                Reply::Response(Response::$api(response)) => response,
                Reply::Raw(frame) => match decode_response::<$type>(header.version, frame) {
                    Ok((_, response)) => response,
                    Err(error) => {
                        return Reply::Close(format!("the controller's answer cannot be read: {error}"));
                    }
                },
                other => return other,
            };
            let changed = response.responses.iter().filter(|one| {
                is_stored && one.error_code.is_none() && one.resource_type == ResourceKind::Broker.code()
            });
            let changed: Vec<Name> = changed.map(|one| one.resource_name.clone()).collect();
            if !changed.is_empty() {
                let effect = await_effect(&replicas, &before.state, &changed);
                replicas.cluster.env.timeout(EFFECT_TIMEOUT, effect).await;
            }
            let mut decided = std::mem::take(&mut response.responses).into_iter();
            for (at, answer) in refused {
                response.responses.extend(decided.by_ref().take(at.saturating_sub(response.responses.len())));
                response.responses.push(answer);
            }
            response.responses.extend(decided);
            Reply::from(response)
        })
    };
}

/// Starts a request that came directly from a client, and for which [`needs_node_validation`] holds.
pub(crate) fn start(context: RequestContext, request: Request) -> Started {
    use chronik_wire::messages::incremental_alter_configs_request::AlterableConfig;
    match request {
        Request::AlterConfigs(mut request) => validate_and_pass_on!(
            context,
            request,
            AlterConfigs,
            AlterConfigsRequest,
            alter_configs_response,
            true,
            |_| AlterOp::Set as i8
        ),
        Request::IncrementalAlterConfigs(mut request) => validate_and_pass_on!(
            context,
            request,
            IncrementalAlterConfigs,
            IncrementalAlterConfigsRequest,
            incremental_alter_configs_response,
            false,
            |key: &AlterableConfig| key.config_operation
        ),
        other => context.start(other),
    }
}

/// Waits until a committed change of these brokers' settings is in effect.
async fn await_effect(replicas: &Replicas, before: &ClusterState, brokers: &[Name]) {
    let cluster = &replicas.cluster;
    // The controller's response can arrive before this node has applied the records of the change.
    let image = cluster.current_image().await.unwrap_or_else(|_| cluster.image());
    cluster.images.reached(image.end).await;
    let is_reported = || {
        let image = cluster.image();
        let mut ids = brokers.iter().filter_map(|name| name.parse().ok().map(NodeId));
        let reported = ids.all(|id| {
            if id == cluster.node_id() {
                replicas.unreported_cordons(&image).is_none()
            } else {
                has_reported_cordons(before, &image.state, id)
            }
        });
        reported.then_some(())
    };
    until(|| cluster.images.next(), is_reported).await;
}

/// Whether another broker has reported the cordoned directories listed in its dynamic setting. A fenced or unknown
/// broker counts as having done so.
///
/// The setting has paths and the report has directory ids, and only that broker can match the two. So a new setting
/// counts as reported once the report has changed. If the new setting only spells the same directories differently,
/// the report never changes and the caller times out.
fn has_reported_cordons(before: &ClusterState, now: &ClusterState, id: NodeId) -> bool {
    let Some(broker) = now.broker(id).filter(|broker| !broker.fenced) else { return true };
    let [former, setting] = [before, now].map(|state| {
        state.config(&ConfigResource::broker(id)).and_then(|keys| keys.get(CORDONS)).map(|value| value.trim())
    });
    let reported = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
    let was_reported =
        before.broker(id).and_then(|broker| broker.cordoned_log_dirs.as_deref()).unwrap_or_default();
    match setting {
        Some("") => reported.is_empty(),
        _ => former == setting || was_reported != reported,
    }
}

async fn validate_all(context: &RequestContext, changes: Vec<Change>) -> Vec<Result<(), CommandError>> {
    // Topics that the client may not alter, or names twice, need no error here: the controller refuses them.
    let ending = changes.iter().enumerate().filter(|(_, change)| {
        change.ends_tiering() && context.may(Operation::AlterConfigs, ResourceType::Topic, &change.name)
    });
    let ending: SortedMap<Name, usize> = ending.map(|(at, change)| (change.name.clone(), at)).collect();
    let mut verdicts = validate_nodes(context, changes).await;
    for (topic, at) in ending {
        verdicts[at] = chronik_tier_service::switch_off::check(context.replicas(), &topic).await;
    }
    verdicts
}

async fn validate_nodes(context: &RequestContext, changes: Vec<Change>) -> Vec<Result<(), CommandError>> {
    let is_node = |change: &Change| change.kind == ResourceKind::Broker.code();
    if !changes.iter().any(is_node) {
        return vec![Ok(()); changes.len()];
    }
    // Authorize before opening any file: validation errors would reveal which files exist.
    if !context.may(Operation::AlterConfigs, ResourceType::Cluster, CLUSTER_NAME) {
        let refusal = context.authorize_cluster(Operation::AlterConfigs).err();
        let refusal = refusal.unwrap_or(ErrorCode::ClusterAuthorizationFailed);
        let verdict = |change| if is_node(change) { Err(CommandError::code(refusal)) } else { Ok(()) };
        return changes.iter().map(verdict).collect();
    }
    let cluster = Arc::clone(context.cluster());
    let listener = context.client.peer.listener;
    let work = move || {
        let mut times: SortedMap<&str, usize> = SortedMap::new();
        for change in changes.iter().filter(|change| is_node(change)) {
            *times.entry(&change.name).or_default() += 1;
        }
        // A resource that is named twice is not validated, because the controller refuses it anyway.
        let is_due = |change: &Change| is_node(change) && times[&*change.name] == 1;
        changes
            .iter()
            .map(|change| if is_due(change) { validate(&cluster, listener, change) } else { Ok(()) })
            .collect()
    };
    context.compute(move |_| work()).await
}

fn validate(cluster: &Cluster, listener: Listener, change: &Change) -> Result<(), CommandError> {
    let image = cluster.image();
    let name = &*change.name;
    let stored = image.state.config(&ConfigResource::new(ResourceKind::Broker, name));
    let before: Overrides =
        stored.into_iter().flatten().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let resource = if name.is_empty() { Resource::AllBrokers } else { Resource::Broker };
    // Setting a key to its current value still counts, because that is how Kafka is told to reload a key store.
    let concerns_listeners = change.operations.iter().any(|(key, ..)| is_listener_key(key))
        || (change.replaces && before.keys().any(|key| is_listener_key(key)));
    if change.operations.iter().any(|(key, ..)| &**key == CORDONS) {
        check_cordons(cluster, &before, &apply(resource, &before, change).map_err(refused)?)?;
    }
    if resource == Resource::Broker && name != cluster.node_id().to_string() {
        let broker = name.parse().ok().and_then(|id| image.state.broker(NodeId(id)));
        // A fenced broker may be altered through a controller listener, so that settings that keep it from starting can
        // be removed.
        if concerns_listeners && broker.is_some_and(|broker| listener == Listener::Broker || !broker.fenced) {
            let own = cluster.node_id();
            return Err(invalid(format!(
                "This is broker {own}, and only a broker itself can validate its listeners, key stores and logins. \
             Send the request to broker {name}"
            )));
        }
        return Ok(());
    }
    let after = apply(resource, &before, change).map_err(refused)?;
    cluster.with_layers(&image, |now| {
        let next = match resource {
            Resource::AllBrokers => Layers { cluster: &after, ..*now },
            _ => Layers { broker: &after, ..*now },
        };
        let mut findings = (cluster.validate)(&next, ValidationTrigger::Requested);
        findings.retain(|finding| finding.severity >= Severity::Risk);
        if !findings.is_empty() {
            // Existing problems must not block unrelated changes, such as setting a throttle.
            let known = (cluster.validate)(now, ValidationTrigger::Requested);
            findings.retain(|finding| concerns_listeners && finding.is_fault() || !known.contains(finding));
        }
        let Some(Finding { message, .. }) = findings.into_iter().max_by_key(|finding| finding.severity)
        else {
            return Ok(());
        };
        // Prefer the controller's per-key errors, which have Kafka's codes.
        let pairs = || after.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        check_change(resource, &before, pairs(), now).map_err(refused)?;
        check_supported(resource, pairs().filter(|(key, _)| !before.contains_key(*key))).map_err(refused)?;
        Err(invalid(message))
    })
}

/// Refuses to cordon more log directories if that cannot be validated or would have no effect. Removing a cordon is
/// always allowed, even for a broker that is down.
fn check_cordons(cluster: &Cluster, before: &Overrides, after: &Overrides) -> Result<(), CommandError> {
    fn entries(overrides: &Overrides) -> Vec<&str> {
        let value = overrides.get(CORDONS).map_or("", String::as_str);
        value.split(',').map(str::trim).filter(|entry| !entry.is_empty()).collect()
    }
    let before = entries(before);
    let reason = if before == ["*"] || entries(after).iter().all(|entry| before.contains(entry)) {
        return Ok(());
    } else if !cluster.image().state.metadata_version().has_cordoned_directories() {
        "Cordons need metadata.version 4.3 or later: raise it with `chronik cluster features --upgrade`."
    } else if !cluster.options.is_broker {
        "A controller can only lift cordons, since it does not know a broker's log.dirs. Send the request to the broker."
    } else {
        return Ok(());
    };
    Err(CommandError::new(ErrorCode::InvalidConfig, reason))
}

/// Returns the overrides as they would be after the change.
fn apply(resource: Resource, before: &Overrides, change: &Change) -> Result<Overrides, ConfigError> {
    let mut after = if change.replaces { Overrides::new() } else { before.clone() };
    for (key, operation, operand) in &change.operations {
        // Skip unknown operations, and null values in a legacy AlterConfigs: the controller decides about both.
        let Some(operation) = AlterOp::from_code(*operation) else { continue };
        if change.replaces && operand.is_none() {
            continue;
        }
        match alter(resource, key, operation, operand.as_deref(), after.get(&**key).map(String::as_str))? {
            Altered::Same => None,
            Altered::Set(value) => after.insert(key.to_string(), value),
            Altered::Remove => after.remove(&**key),
        };
    }
    Ok(after)
}

fn is_listener_key(name: &str) -> bool {
    find(Scope::Broker, name)
        .is_some_and(|key| ["listener", "sasl.", "ssl."].iter().any(|start| key.name.starts_with(start)))
}

fn invalid(message: String) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, message)
}

fn refused(error: ConfigError) -> CommandError {
    CommandError::new(error.code(), error.to_string())
}
