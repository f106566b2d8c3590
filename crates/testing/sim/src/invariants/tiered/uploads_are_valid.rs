//! When an upload finishes, the segment's objects exist, it holds only committed offsets, and its leader epochs and its
//! largest timestamp match the log (KIP-405).

use chronik_tier::RemoteSegment;

use super::{Cleanup, Known};
use crate::invariants::Violation;

/// The suffixes of the objects that every segment has, in Aiven's layout and in the `LocalTieredStorage` layout.
const SUFFIXES: [&[&str]; 2] =
    [&[".log", ".indexes", ".rsm-manifest"], &[".log", ".index", ".timeindex", ".snapshot"]];

pub(super) fn check(known: &Known, segment: &RemoteSegment) -> Result<(), Violation> {
    let wrong = |what: String| Err(Violation::new("uploads are valid", format!("{what}: {segment:?}")));
    if known.is_gone(segment.partition.topic_id) {
        return Ok(());
    }
    let id = segment.id.to_string();
    let mut keys = known.store.objects.keys();
    keys.retain(|key| key.contains(&id));
    if !SUFFIXES.iter().any(|all| all.iter().all(|suffix| keys.iter().any(|key| key.ends_with(suffix)))) {
        return wrong(format!("it has only the objects {keys:?}"));
    }
    let log = &known.logs[&(segment.partition.topic_id, segment.partition.index)];
    if segment.end > log.end {
        return wrong(format!("only {} is committed", log.end));
    }
    for header in log.headers(segment.start.max(log.floor), segment.end) {
        let offset = header.last_offset();
        let epoch = header.leader_epoch();
        if segment
            .epochs
            .iter()
            .rfind(|(_, first)| *first <= offset)
            .is_none_or(|(listed, _)| *listed != epoch)
        {
            return wrong(format!("offset {offset} has the epoch {epoch}"));
        }
        if header.max_timestamp() > segment.max_timestamp && log.cleanup != Cleanup::Compact {
            return wrong(format!("offset {offset} has the timestamp {:?}", header.max_timestamp()));
        }
    }
    Ok(())
}
