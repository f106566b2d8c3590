//! Finds segments without the catalog. An object's key identifies its segment; the manifest or indexes give the rest.
//!
//! A listing includes unfinished uploads and uploads from deposed leaders, so the caller must choose the segments that
//! form one consistent history of leader epochs.

use bytes::Buf;
use chronik_config::LayoutKind;
use chronik_records::batch::Entry;
use chronik_runtime::store::Object;
use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, SortedMap};
use serde_json::Value;

use super::names::{self, IndexKind, LOG, MANIFEST};
use super::{Bucket, Error, OWN_FOLDER};
use crate::{PartitionId, RemoteSegment, SegmentId, SegmentState};

/// The objects under a prefix, except those in [`OWN_FOLDER`].
#[derive(Debug)]
pub struct Listing {
    /// In the order of partition, start and id.
    pub segments: Vec<Listed>,
    /// The objects whose keys are not those of a segment.
    pub foreign: Vec<Object>,
}

/// A segment of which at least one object exists.
#[derive(Clone, Debug)]
pub struct Listed {
    pub partition: PartitionId,
    pub start: Offset,
    pub id: SegmentId,
    pub objects: Vec<Object>,
    /// Whether no required object is missing.
    pub is_complete: bool,
}

impl Listed {
    /// The object with the segment's batches.
    fn log(&self) -> Option<&Object> {
        self.objects.iter().find(|object| object.key.ends_with(LOG))
    }
}

/// A segment as its own objects describe it.
#[derive(Clone, Debug)]
pub struct Described {
    /// The segment, in the state `CopyFinished`, and with neither an origin nor custom metadata.
    pub segment: RemoteSegment,
    /// Chronik's own member of the manifest, which the uploader passed as `extra`.
    pub extra: Option<Value>,
}

impl Bucket {
    /// Lists everything under the prefix or, if `topic` is given, only the segments of topics with that name.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn list(&self, topic: Option<&str>) -> Result<Listing, Error> {
        let prefix = &**self.prefix();
        let kind = self.options.layout.kind;
        let wanted = topic.map_or_else(|| prefix.to_owned(), |topic| format!("{prefix}{topic}-"));
        let mut segments = SortedMap::<_, Vec<Object>>::new();
        let mut foreign = Vec::new();
        for object in self.requests.list(&wanted).await? {
            let Some(name) = object.key.strip_prefix(prefix) else { continue };
            match names::parse(kind, name) {
                Some(segment) if topic.is_none_or(|topic| *topic == *segment.0.topic) => {
                    segments.entry(segment).or_default().push(object);
                }
                None if topic.is_none() && !name.starts_with(OWN_FOLDER) => foreign.push(object),
                _ => {}
            }
        }
        let listed = |((partition, start, id), objects): (_, Vec<Object>)| {
            let is_listed = |suffix: &str| objects.iter().any(|object| object.key.ends_with(suffix));
            let is_optional = |suffix: &str| suffix == IndexKind::Transaction.suffix();
            let is_complete =
                names::suffixes(kind).iter().all(|suffix| is_listed(suffix) || is_optional(suffix));
            Listed { partition, start, id, objects, is_complete }
        };
        Ok(Listing { segments: segments.into_iter().map(listed).collect(), foreign })
    }

    /// Describes a segment, from the store and not from the cache.
    ///
    /// # Errors
    /// The store fails, or the objects that describe the segment are missing or damaged.
    pub async fn describe(&self, listed: &Listed) -> Result<Described, Error> {
        let kind = self.options.layout.kind;
        let stem =
            format!("{}{}", self.prefix(), names::name(kind, &listed.partition, listed.start, listed.id));
        if kind == LayoutKind::LocalTieredStorage {
            return Ok(Described { segment: self.describe_files(listed, &stem).await?, extra: None });
        }
        let manifest = self.read_manifest(&stem).await?;
        let segment = manifest
            .segment(&listed.partition, listed.start, listed.id)
            .map_err(|why| Error::damaged(&format!("{stem}{MANIFEST}"), why))?;
        Ok(Described { segment, extra: manifest.extra().cloned() })
    }

    /// Describes a segment of `LocalTieredStorage` from its indexes and its last batches. The broker is unknown.
    async fn describe_files(&self, listed: &Listed, stem: &str) -> Result<RemoteSegment, Error> {
        let log = listed.log().ok_or_else(|| Error::Missing(format!("{stem}{LOG}")))?;
        let size_bytes =
            u32::try_from(log.size_bytes).map_err(|_| Error::damaged(&log.key, "it is too large"))?;
        let open = self.open_files(stem, log.size_bytes);
        let indexes = open.indexes().await?;
        // An offset index entry ends with a position, and a time index entry begins with a timestamp.
        let position = indexes.offset.last_chunk().map_or(0, |&last| u32::from_be_bytes(last));
        let mut max_timestamp =
            Millis(indexes.timestamp.last_chunk::<12>().map_or(-1, |last| (&last[..]).get_i64()));
        let mut batches = open.batches(position.into());
        while let Some(bytes) = batches.next().await? {
            let entry = Entry::parse(&bytes).expect("the cursor has parsed it");
            max_timestamp = max_timestamp.max(entry.describe().view().max_timestamp());
        }
        let start = listed.start;
        let end = batches.next_offset().max(Offset(listed.start.0.saturating_add(1)));
        let malformed =
            || Error::damaged(&format!("{stem}{}", IndexKind::LeaderEpoch.suffix()), "it is malformed");
        let history = indexes.epochs().ok_or_else(malformed)?;
        let first =
            history.iter().rfind(|(_, from)| *from <= start).map_or(LeaderEpoch(-1), |&(epoch, _)| epoch);
        let later = history.into_iter().filter(|&(_, from)| start < from && from < end);
        Ok(RemoteSegment {
            partition: listed.partition.clone(),
            id: listed.id,
            start,
            end,
            broker: NodeId(-1),
            max_timestamp,
            event_time: log.modified,
            epochs: std::iter::once((first, start)).chain(later).collect(),
            size_bytes,
            custom: None,
            has_no_aborted: indexes.transaction.is_none_or(|index| index.is_empty()),
            state: SegmentState::CopyFinished,
            origin: None,
        })
    }
}
