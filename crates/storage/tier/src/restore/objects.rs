//! The objects that hold the saved state: `.chronik/saved/<cluster>/<broker>-<sequence>.json.zst`.
//!
//! No object is overwritten, so a write that lands late replaces nothing. A broker writes a new object, then deletes
//! the older objects whose content the new one includes.

use chronik_types::{NodeId, SortedMap};

use super::Saved;
use crate::bucket::{Bucket, Error, OWN_FOLDER};

const FOLDER: &str = "saved/";
pub(super) const SUFFIX: &str = ".json.zst";
/// How often [`load`] begins again because a broker has replaced its object.
pub(super) const ATTEMPTS_MAX: usize = 5;

/// The name of an object with saved state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedObject {
    /// `<cluster id>.<id of __remote_log_metadata>`. The second part distinguishes a cluster from a replacement that
    /// was formatted with the same cluster id.
    pub cluster: String,
    pub broker: NodeId,
    /// Higher than the number of each object that the cluster had saved, under any catalog, when the broker began to
    /// save under this one. So the numbers order the catalogs, whatever the clocks say.
    pub sequence: u64,
}

impl SavedObject {
    /// Returns the key without the bucket's prefix.
    pub fn name(&self) -> String {
        format!("{OWN_FOLDER}{FOLDER}{}/{}-{:020}{SUFFIX}", self.cluster, self.broker, self.sequence)
    }

    fn parse(name: &str) -> Option<SavedObject> {
        let (cluster, file) = name.strip_prefix(OWN_FOLDER)?.strip_prefix(FOLDER)?.rsplit_once('/')?;
        let (broker, sequence) = file.strip_suffix(SUFFIX)?.split_once('-')?;
        let broker = NodeId(broker.parse().ok()?);
        let sequence = sequence.parse().ok()?;
        Some(SavedObject { cluster: cluster.to_owned(), broker, sequence })
    }

    /// # Errors
    /// The store fails, or the object is missing or damaged.
    pub async fn read(&self, bucket: &Bucket) -> Result<Saved, Error> {
        let key = self.name();
        let bytes = bucket.get_object(&self.name()).await?;
        let sequence = self.sequence;
        let decode = move || Ok(Saved { sequence, ..Saved::decode(&key, &bytes)? });
        bucket.workers().run(chronik_runtime::env::Urgency::Maintenance, decode).await
    }
}

/// Lists the objects of all clusters under the bucket's prefix.
///
/// # Errors
/// The store fails.
pub async fn list_saved(bucket: &Bucket) -> Result<Vec<SavedObject>, Error> {
    let objects = bucket.list_objects(&format!("{OWN_FOLDER}{FOLDER}")).await?;
    Ok(objects.iter().filter_map(|object| SavedObject::parse(&object.key)).collect())
}

/// Returns what each cluster under the bucket's prefix has saved, by [`SavedObject::cluster`].
///
/// # Errors
/// The store fails, or an object is damaged. Skipping a damaged object could bring back deleted records.
pub async fn load(bucket: &Bucket) -> Result<SortedMap<String, Saved>, Error> {
    let mut clusters: SortedMap<String, Saved> = SortedMap::new();
    let mut merged = Vec::new();
    let mut attempts = 0;
    loop {
        let mut missing = None;
        for object in list_saved(bucket).await? {
            if merged.contains(&object) {
                continue;
            }
            match object.read(bucket).await {
                Ok(saved) => clusters.entry(object.cluster.clone()).or_default().merge(saved),
                Err(error @ Error::Missing(_)) => {
                    missing = Some(error);
                    continue;
                }
                Err(error) => return Err(error),
            }
            merged.push(object);
        }
        attempts += 1;
        match missing {
            None => return Ok(clusters),
            Some(error) if attempts == ATTEMPTS_MAX => return Err(error),
            Some(_) => {}
        }
    }
}
