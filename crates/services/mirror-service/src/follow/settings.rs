//! Copies the settings of the groups that this broker coordinates, until a group is used here.

use std::time::Duration;

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_calls::FollowGroupSettings;
use chronik_client::Error as ClientError;
use chronik_config::stored::{CopiedSettings, Stored};
use chronik_config::{Grant, MirrorState, NoOverrides, Scope, Source as ConfigSource, describe_group, find};
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_runtime::wait::run_until;
use chronik_types::{ErrorCode, Name, SortedMap, SortedSet};

use super::{follows_group, remote};
use crate::error::{Error, is_retriable};
use crate::mirror::{Mirror, View};
use crate::source::Source;
use crate::survey::describe_resources;

const AREA: &str = "group-settings";
const INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of groups in one request to the controller.
const CHANGED_MAX: usize = 100;
/// These settings decide when a share group gives up on a record, so they are copied even if the group only inherits
/// them from the source's brokers.
const INHERITED: [&str; 2] = ["share.delivery.count.limit", "share.record.lock.duration.ms"];

type Settings = SortedMap<String, String>;

/// The source's groups that may have settings.
#[derive(Default)]
pub(crate) struct Candidates {
    pub(crate) all: SortedSet<Name>,
    pub(crate) shares: SortedSet<Name>,
    /// The error from ListConfigResources. If set, `all` misses the groups that exist only as settings.
    pub(crate) unlisted: Option<ClientError>,
}

impl Candidates {
    pub(crate) async fn list(source: &Source) -> Result<Candidates, ClientError> {
        let listed = remote::all_groups(source).await?;
        let shares = listed.iter().filter(|one| &*one.protocol_type == "share");
        let shares: SortedSet<Name> = shares.map(|one| one.group_id.clone()).collect();
        let (mut all, unlisted) = match remote::configured(source, ResourceKind::Group).await {
            Ok(names) => (names, None),
            Err(error) if is_retriable(&error) => return Err(error),
            Err(error) => {
                // No setting applies to a classic group.
                let is_classic = |kind: &str| kind.is_empty() || kind.eq_ignore_ascii_case("classic");
                let others = listed.into_iter().filter(|one| !is_classic(&one.group_type));
                (others.map(|one| one.group_id).collect(), Some(error))
            }
        };
        all.extend(shares.iter().cloned());
        Ok(Candidates { all, shares, unlisted })
    }

    /// Returns the settings that each group needs on this cluster to behave as it does at the source.
    pub(crate) async fn read(
        &self,
        mirror: &Mirror,
    ) -> Result<SortedMap<Name, Result<Settings, ErrorCode>>, ClientError> {
        let names: Vec<Name> = self.all.iter().cloned().collect();
        let mut described = describe_resources(&mirror.source, ResourceKind::Group, &names, None).await?;
        let defaults = mirror.cluster().with_layers(&mirror.view().image, |layers| {
            describe_group(&NoOverrides, layers, Some(&INHERITED))
        });
        let settings = names.into_iter().map(|name| {
            let entries = described.remove(&name).unwrap_or(Err(ErrorCode::UnknownServerError));
            let settings = entries.map(|entries| {
                let needed = entries.into_iter().filter(|entry| {
                    let default = defaults.iter().find(|one| *one.name == *entry.name);
                    let differs = default.is_some_and(|one| one.value.as_deref() != entry.value.as_deref());
                    entry.config_source == ConfigSource::Group as i8 || differs && self.shares.contains(&name)
                });
                needed.filter_map(|entry| Some((entry.name.to_string(), entry.value?.to_string()))).collect()
            });
            (name, settings)
        });
        Ok(settings.collect())
    }
}

/// Whether group settings are to be copied. They are not after a cut-over, since the source may then be cleared out.
fn has_work(view: &View) -> bool {
    !view.config.groups.is_empty() && view.has(MirrorState::is_read_only)
}

pub(super) async fn run(mirror: &Mirror) {
    loop {
        if !has_work(&mirror.view()) {
            mirror.report(AREA, None);
        }
        let view = mirror.until(|view| has_work(view).then(|| view.clone())).await;
        mirror.report(AREA, copy_all(mirror, &view).await.err().map(|error| error.to_string()));
        run_until(mirror.env().sleep(INTERVAL), mirror.until(|now| now.differs_from(&view).then_some(())))
            .await;
    }
}

async fn copy_all(mirror: &Mirror, view: &View) -> Result<(), Error> {
    let mut groups = Candidates::list(&mirror.source).await?;
    let configured = view.image.state.configs_of(ResourceKind::Group);
    let copied =
        configured.filter(|(_, own)| CopiedSettings::of(*own).is_some_and(|one| *one.mirror == *mirror.name));
    groups.all.extend(copied.map(|(name, _)| name.clone()));
    groups.all.retain(|name| follows_group(&view.config, name));
    if !groups.all.is_empty() {
        let ready = mirror.coordinators.topics.ensure(CoordinatorTopic::GROUPS).await;
        ready.map_err(|code| Error::at_coordinator("groups cannot be looked up", code))?;
    }
    groups.all.retain(|name| {
        let shard = mirror.coordinators.group_shard(name).ok();
        shard.and_then(|shard| shard.inspect(|groups| groups.is_unused(name))) == Some(true)
    });
    copy(mirror, &groups).await
}

/// Copies a share group's settings for the last time, before its first member gets records here. An error that is not
/// retriable is ignored, and left for `chronik mirror verify` to show.
pub(super) async fn copy_last(mirror: &Mirror, group: &Name) -> Result<(), Error> {
    if !has_work(&mirror.view()) {
        return Ok(());
    }
    let all = SortedSet::from([group.clone()]);
    match copy(mirror, &Candidates { shares: all.clone(), all, unlisted: None }).await {
        Err(error) if error.is_retriable() => Err(error),
        _ => Ok(()),
    }
}

async fn copy(mirror: &Mirror, groups: &Candidates) -> Result<(), Error> {
    let mut problems = Vec::new();
    let mut due = Vec::new();
    for (name, settings) in groups.read(mirror).await? {
        match settings {
            Ok(mut settings) => {
                settings.retain(|key, _| find(Scope::Group, key).is_some() && !Grant::is_key(key));
                let resource = ConfigResource::new(ResourceKind::Group, name.clone());
                let own = mirror.cluster().image().state.config(&resource).cloned().unwrap_or_default();
                if !CopiedSettings::due(&mirror.name, &own, &settings).is_empty() {
                    due.push((name.to_string(), settings));
                }
            }
            Err(code) => {
                problems.push(Error::at_source(&format!("the settings of group {name}"), &code.into()));
            }
        }
    }
    for part in due.chunks(CHANGED_MAX) {
        let call =
            FollowGroupSettings { mirror: mirror.name.to_string(), groups: part.iter().cloned().collect() };
        problems.extend(Error::check_accepted(&mirror.change(call).await?).err());
    }
    Error::first_of(problems)
}
