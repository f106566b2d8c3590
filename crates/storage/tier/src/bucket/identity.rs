//! The objects that identify a cluster's object store, so that a broker notices a wrong bucket, prefix or mount.
//!
//! A store has the identity `ID` if the object `.chronik/stores/ID` exists. Clusters that share a prefix each have
//! their own identity, so conditional writes are not needed. Before there is an identity, each broker writes a *probe*,
//! `.chronik/probes/<id of the metadata topic>/<broker>`. The probes that a broker can list show which other brokers
//! share its store.

use bytes::Bytes;
use chronik_types::{NodeId, SortedSet, TopicId};

use super::{Bucket, Error, OWN_FOLDER};
use crate::RemoteSegment;
use crate::records::StoreId;

/// Returns the key of the object that gives a store this identity, without the prefix.
pub fn identity_object(id: StoreId) -> String {
    format!("{OWN_FOLDER}stores/{id}")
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
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn has_identity(&self, id: StoreId) -> Result<bool, Error> {
        exists(self.get_object(&identity_object(id)).await)
    }

    /// Gives the store an identity. The object's content is only for people who come across it.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn add_identity(&self, id: StoreId, cluster_id: &str) -> Result<(), Error> {
        let text = format!(
            "The brokers of the cluster {cluster_id} use this store only while this object exists.\n"
        );
        self.put_object(&identity_object(id), text.into()).await
    }

    /// Whether the store has the object with a segment's batches.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn has_segment(&self, segment: &RemoteSegment) -> Result<bool, Error> {
        exists(self.requests.get(&self.keys(segment)[0], Some(0..1)).await)
    }

    /// Writes a broker's probe. That also shows whether the store takes writes at all.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn put_probe(&self, metadata_topic: TopicId, broker: NodeId) -> Result<(), Error> {
        self.put_object(&format!("{}{broker}", probes(metadata_topic)), Bytes::from_static(b"\n")).await
    }

    /// Returns the brokers whose probes the store has.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the request.
    pub async fn list_probes(&self, metadata_topic: TopicId) -> Result<SortedSet<NodeId>, Error> {
        let folder = probes(metadata_topic);
        let objects = self.list_objects(&folder).await?;
        Ok(objects
            .iter()
            .filter_map(|object| object.key.strip_prefix(&folder)?.parse().ok())
            .map(NodeId)
            .collect())
    }
}
