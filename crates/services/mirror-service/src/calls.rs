//! Answers the calls about mirrors, except those that the controller decides.

use std::fmt::Display;
use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_calls::{
    CheckMirror, CompareMirrorRecords, CompareMirrorState, DescribeMirrors, FinishMirrorCutover,
    ListSourceTopics, Refusal, RewindMirrorOffsets,
};
use chronik_config::MirrorState;
use chronik_types::ErrorCode;

use crate::check::check;
use crate::mirror::Mirror;
use crate::schemas::note_clashes;
use crate::source::explain;
use crate::status::names;
use crate::survey::{note_empty, survey};
use crate::{Mirrors, follow, verify};

pub(crate) fn add_handlers(service: &Arc<Mirrors>, handlers: &mut Handlers) {
    handlers.add(service, |mirrors, _, DescribeMirrors { mirror, topics }| async move {
        let mut all = mirrors.all();
        all.retain(|one| mirror.as_deref().is_none_or(|name| *one.name == *name));
        Ok(all.iter().map(|one| one.status(topics.as_deref())).collect())
    });
    handlers.add(service, |mirrors, _, ListSourceTopics { mirror, topics }| async move {
        let mirror = find(&mirrors, &mirror)?;
        let config = mirror.view().config;
        let found = survey(&mirror.source, None, |name| config.selects(&topics, name)).await;
        let mut found = found.map_err(|error| failed(explain(&error)))?;
        note_empty(mirror.cluster(), &mut found).await;
        note_clashes(&mirror, &mut found).await.map_err(failed)?;
        Ok(found)
    });
    handlers.add(service, |mirrors, _, CheckMirror { mirror, settings, topics }| async move {
        check(&mirrors.coordinators.cluster, &mirror, settings, &topics).await.map_err(failed)
    });
    handlers.add(service, |mirrors, _, CompareMirrorState { mirror, kind, topics, is_cutover }| async move {
        let kind = kind.parse().map_err(failed)?;
        verify::compare(&*find(&mirrors, &mirror)?, kind, topics, is_cutover).await.map_err(failed)
    });
    handlers.add(service, |mirrors, _, call: CompareMirrorRecords| async move {
        let mirror = find(&mirrors, &call.mirror)?;
        verify::batches::compare(&mirror, call).await.map_err(failed)
    });
    handlers.add(service, |mirrors, _, FinishMirrorCutover { mirror, topics }| async move {
        follow::finish(&*find(&mirrors, &mirror)?, &names(&topics)).await.map_err(failed)
    });
    handlers.add(service, |mirrors, _, RewindMirrorOffsets { mirror, topics }| async move {
        follow::rewind(&*find(&mirrors, &mirror)?, &names(&topics), MirrorState::Recovering)
            .await
            .map_err(failed)
    });
}

fn find(mirrors: &Mirrors, name: &str) -> Result<Arc<Mirror>, Refusal> {
    mirrors.named(name).map_err(failed)
}

/// Wraps an error in a refusal. The source cluster's error code is not passed on, since the caller would mistake it
/// for an error of this cluster.
fn failed(error: impl Display) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, error.to_string())
}
