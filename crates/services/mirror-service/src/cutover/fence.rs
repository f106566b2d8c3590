//! The fence: settings under which the source's topics accept transaction markers, but no records.

use chronik_client::Error as ClientError;
use chronik_client::offsets::{LATEST, Lookup};
use chronik_config::{AlterOp, Source as ConfigSource};
use chronik_metadata::cluster::ResourceKind;
use chronik_metadata::mirror::{FENCE_COMPRESSION, MARKER_BYTES};
use chronik_types::{ErrorCode, Name, SortedMap, SortedSet};
use chronik_wire::messages::describe_configs_response::DescribeConfigsResult;
use chronik_wire::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_request,
    incremental_alter_configs_request,
};
use futures_util::future::try_join_all;

use super::machine::POLL_INTERVAL;
use super::offsets;
use crate::error::Error;
use crate::mirror::Mirror;
use crate::source::{Source, TIMEOUT, by_name};
use crate::survey::{self, COMPRESSION_TYPE, MAX_MESSAGE_BYTES};

/// A key and its value; `None` removes the topic's override.
type Setting = (&'static str, Option<String>);
/// A topic's `max.message.bytes` and `compression.type`, in this order.
type Settings = [Setting; 2];

/// Returns the settings of a fenced topic. They include a compression type, so that a small record cannot stay under
/// the size limit.
fn fenced(_topic: &Name) -> Settings {
    [
        (MAX_MESSAGE_BYTES, Some(MARKER_BYTES.to_string())),
        (COMPRESSION_TYPE, Some(FENCE_COMPRESSION.to_owned())),
    ]
}

pub(super) async fn validate(source: &Source, topics: &[Name]) -> Result<(), Error> {
    configure(source, topics, fenced, true).await
}

pub(super) async fn set(mirror: &Mirror, topics: &[Name]) -> Result<(), Error> {
    apply(mirror, topics, fenced).await
}

/// Restores the original settings of the source's topics. A setting whose original is unknown reverts to the default.
pub(super) async fn lift(mirror: &Mirror, topics: &[Name]) -> Result<(), Error> {
    let mirrored = mirror.view().topics;
    let original = |topic: &Name| {
        let of = mirrored.get(topic);
        [
            (MAX_MESSAGE_BYTES, of.and_then(|of| of.source_max_message_bytes).map(|limit| limit.to_string())),
            (COMPRESSION_TYPE, of.and_then(|of| of.source_compression_type.as_deref()).map(str::to_owned)),
        ]
    };
    apply(mirror, topics, original).await
}

/// Alters the source's settings, and waits until every leader there reports the new `max.message.bytes`. It does not
/// wait for a topic whose override is removed.
async fn apply(mirror: &Mirror, topics: &[Name], settings: impl Fn(&Name) -> Settings) -> Result<(), Error> {
    let source = &mirror.source;
    configure(source, topics, &settings, false).await?;
    let partitions = offsets::list(source, topics, Lookup::at(LATEST)).await?.into_keys();
    let leaders: SortedSet<_> =
        partitions.filter_map(|at| Some(source.leader(&by_name(&at)).ok()?.broker.id)).collect();
    let is_set = |topic: &DescribeConfigsResult| {
        let [(_, Some(wanted)), _] = settings(&topic.resource_name) else { return true };
        topic
            .configs
            .iter()
            .all(|entry| &*entry.name != MAX_MESSAGE_BYTES || entry.value.as_deref() == Some(&wanted))
    };
    let request = || survey::describe_request(ResourceKind::Topic, topics, Some(&[MAX_MESSAGE_BYTES.into()]));
    let await_leader = |leader| async move {
        let Some(channel) = source.brokers().channel_to(leader) else { return Ok(()) };
        while !channel.request(i16::MAX, TIMEOUT, request()).await?.results.iter().all(is_set) {
            mirror.env().sleep(POLL_INTERVAL).await;
        }
        Ok::<(), Error>(())
    };
    try_join_all(leaders.into_iter().map(await_leader)).await.map(drop)
}

async fn configure(
    source: &Source,
    topics: &[Name],
    settings: impl Fn(&Name) -> Settings,
    validate_only: bool,
) -> Result<(), Error> {
    let outcome = match alter(source, topics, |topic| settings(topic).into(), validate_only).await {
        // A hosted service may forbid changing the codec. The limit alone lets a record of up to ten bytes pass.
        Err(error) if matches!(error.code(), ErrorCode::InvalidConfig | ErrorCode::PolicyViolation) => {
            alter(source, topics, |topic| settings(topic)[..1].into(), validate_only).await
        }
        outcome => outcome,
    };
    outcome.map_err(|error| match error.code() {
        ErrorCode::TopicAuthorizationFailed => Error::FenceDenied,
        _ => error.into(),
    })
}

async fn alter(
    source: &Source,
    topics: &[Name],
    settings: impl Fn(&Name) -> Vec<Setting>,
    validate_only: bool,
) -> Result<(), ClientError> {
    let resource_type = ResourceKind::Topic.code();
    source.metadata(Some(&[])).await?;
    let channel = source.brokers().any().await?;
    let set = |(key, value): Setting| incremental_alter_configs_request::AlterableConfig {
        name: key.into(),
        config_operation: if value.is_some() { AlterOp::Set } else { AlterOp::Delete } as i8,
        value: value.map(Into::into),
    };
    let resources = topics.iter().map(|topic| incremental_alter_configs_request::AlterConfigsResource {
        resource_type,
        resource_name: topic.clone(),
        configs: settings(topic).into_iter().map(set).collect(),
    });
    let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only };
    match channel.request(i16::MAX, TIMEOUT, request).await {
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => {}
        response => {
            return response?
                .responses
                .iter()
                .try_for_each(|one| ClientError::check(one.error_code, one.error_message.as_ref()));
        }
    }
    // Before Kafka 2.3, a topic's settings can only be replaced as a whole.
    let mut resources = Vec::new();
    for (topic, entries) in survey::describe(source, topics, None).await? {
        let own = entries?.into_iter().filter(|one| one.config_source == ConfigSource::Topic as i8);
        let mut all: SortedMap<_, _> = own.map(|one| (one.name, one.value)).collect();
        all.extend(settings(&topic).into_iter().map(|(key, value)| (key.into(), value.map(Into::into))));
        all.retain(|_, value| value.is_some());
        let configs = all
            .into_iter()
            .map(|(name, value)| alter_configs_request::AlterableConfig { name, value })
            .collect();
        resources.push(alter_configs_request::AlterConfigsResource {
            resource_type,
            resource_name: topic,
            configs,
        });
    }
    let response =
        channel.request(i16::MAX, TIMEOUT, AlterConfigsRequest { resources, validate_only }).await?;
    response
        .responses
        .iter()
        .try_for_each(|one| ClientError::check(one.error_code, one.error_message.as_ref()))
}
