//! The objects that tell a cluster's store from any other that answers at its address.
//!
//! A store has the identity `ID` if the object `.chronik/stores/ID` exists. Clusters that share a prefix each have
//! their own, so no write is conditional. Before there is an identity, each broker leaves a *probe*,
//! `.chronik/probes/<id of the metadata topic>/<broker>`, and those that it finds show who shares its store.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use chronik_types::{NodeId, TopicId, uuid_to_text};
use uuid::Uuid;

use super::{Bucket, Error, OWN_FOLDER};
use crate::RemoteSegment;

/// The identity of a cluster's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreId(pub Uuid);

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&uuid_to_text(self.0))
    }
}

impl StoreId {
    /// Returns the key of its object, without the prefix.
    pub fn object_name(self) -> String {
        format!("{OWN_FOLDER}stores/{self}")
    }
}

fn probes(metadata_topic: TopicId) -> String {
    format!("{OWN_FOLDER}probes/{metadata_topic}/")
}

fn exists<T>(read: Result<T, Error>) -> Result<bool, Error> {
    match read {
        Err(Error::Missing(_)) => Ok(false),
        read => read.map(|_| true),
    }
}

impl Bucket {
    /// Whether the store has this identity.
    pub async fn has_identity(&self, id: StoreId) -> Result<bool, Error> {
        exists(self.get_object(&id.object_name()).await)
    }

    /// Gives the store an identity. The object's content is only for people who come across it.
    pub async fn add_identity(&self, id: StoreId, cluster_id: &str) -> Result<(), Error> {
        let text = format!(
            "The brokers of the cluster {cluster_id} use this store only while this object exists.\n"
        );
        self.put_object(&id.object_name(), text.into()).await
    }

    /// Whether the store has the object with a segment's batches.
    pub async fn has_segment(&self, segment: &RemoteSegment) -> Result<bool, Error> {
        exists(self.requests.get(&self.keys(segment)[0], Some(0..1)).await)
    }

    /// Writes a broker's probe. That also shows whether the store takes writes at all.
    pub async fn put_probe(&self, metadata_topic: TopicId, broker: NodeId) -> Result<(), Error> {
        self.put_object(&format!("{}{broker}", probes(metadata_topic)), Bytes::from_static(b"\n")).await
    }

    /// Returns the brokers whose probes the store has.
    pub async fn list_probes(&self, metadata_topic: TopicId) -> Result<BTreeSet<NodeId>, Error> {
        let folder = probes(metadata_topic);
        let objects = self.list_objects(&folder).await?;
        Ok(objects
            .iter()
            .filter_map(|object| object.key.strip_prefix(&folder)?.parse().ok())
            .map(NodeId)
            .collect())
    }
}
