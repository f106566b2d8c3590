//! Reports records that reach the source after a cut-over. They are not copied.

use std::time::Duration;

use chronik_client::offsets::{LATEST, Lookup};
use chronik_config::{MirrorState, MirroredTopic};
use chronik_types::Name;
use chronik_types::lock::Mutex;

use super::machine::{Offsets, first_behind};
use super::offsets;
use crate::error::Error;
use crate::mirror::{Mirror, View};

/// For how long after the cut-over the source is watched.
const PERIOD_MS: i64 = 24 * 3_600_000;
const INTERVAL: Duration = Duration::from_secs(5);

/// Watches the source of moved topics for new records. `final_ends` has the source's log ends at the cut-over. If
/// another broker made the cut-over, the ends at this broker's first check are used.
pub(super) async fn run(mirror: &Mirror, final_ends: &Mutex<Offsets>) {
    loop {
        let now = mirror.env().now();
        let is_watched =
            |of: &MirroredTopic| of.state == MirrorState::Moved && now.0 - of.since.0 < PERIOD_MS;
        let watched = |view: &View| -> Vec<Name> {
            view.topics.iter().filter(|(_, of)| is_watched(of)).map(|(name, _)| name.clone()).collect()
        };
        if watched(&mirror.view()).is_empty() {
            mirror.report("writes", None);
        }
        let topics = mirror.until(|view| Some(watched(view)).filter(|topics| !topics.is_empty())).await;
        // Ignore errors: the source may have been shut down, or have lost some of the partitions.
        if let Ok(ends) = offsets::list_each(&mirror.source, &topics, Lookup::at(LATEST)).await
            && let Ok(false) = stop_failed_back(mirror, &topics).await
        {
            let ends: Offsets = ends.into_iter().flatten().collect();
            let mut known = ends.clone();
            known.extend(final_ends.lock().clone());
            let known = offsets::skip_markers(&mirror.source, known, &ends).await;
            let problem = first_behind(&known, &ends).map(|partition| {
                format!(
                    "{partition} has grown at the source since the cut-over, from offset {} to {}. Those records are \
                     not here: move the producer",
                    known[partition], ends[partition]
                )
            });
            final_ends.lock().extend(known);
            mirror.report("writes", problem);
        }
        mirror.env().sleep(INTERVAL).await;
    }
}

/// Stops the topics that the source now mirrors from here, and returns whether there were any. Only such a failback
/// raises the source's leader epoch above the epoch of the cut-over.
async fn stop_failed_back(mirror: &Mirror, topics: &[Name]) -> Result<bool, Error> {
    let metadata = mirror.source.metadata(Some(topics)).await?;
    let view = mirror.view();
    let failed_back = metadata.topics.into_iter().filter_map(|topic| {
        let name = topic.name?;
        let own = view.topics.get(&name)?.first_own_epoch;
        topic.partitions.iter().any(|one| one.leader_epoch > own).then_some(name)
    });
    let failed_back: Vec<Name> = failed_back.collect();
    if !failed_back.is_empty() {
        mirror.set_state_and_wait(&failed_back, MirrorState::Stopped).await?;
    }
    Ok(!failed_back.is_empty())
}
