//! Writes an object to a cloud: with one request if it fits into a part, and otherwise in parts of equal size.
//!
//! A multipart upload that is dropped unfinished is aborted, so the store does not keep its parts. If the process is
//! killed, the parts stay until a lifecycle rule of the bucket removes them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use chronik_runtime::store::{Pending, StoreError, Upload};
use chronik_types::SortedMap;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, PutMultipartOptions, PutOptions, PutPayload};
use tokio::task::JoinSet;

use super::clients::Client;
use super::shared::{LOG_TARGET, Shared, path};
use super::threads::joined;

/// The maximum bytes in flight per upload. One part is always allowed, even if it is larger.
const SENDING_BYTES_MAX: usize = 16 << 20;
const SENDING_PARTS_MAX: usize = 4;

pub(super) struct CloudUpload {
    shared: Arc<Shared>,
    key: String,
    unsent: VecDeque<Bytes>,
    unsent_bytes: usize,
    /// The multipart upload, from its creation until it is complete.
    id: Option<MultipartId>,
    sending: JoinSet<Result<(usize, PartId), StoreError>>,
    sent: SortedMap<usize, PartId>,
    /// How many parts have been begun.
    parts: usize,
}

impl CloudUpload {
    pub(super) fn new(shared: &Arc<Shared>, key: &str) -> CloudUpload {
        CloudUpload {
            shared: Arc::clone(shared),
            key: key.to_owned(),
            unsent: VecDeque::new(),
            unsent_bytes: 0,
            id: None,
            sending: JoinSet::new(),
            sent: SortedMap::new(),
            parts: 0,
        }
    }

    /// Returns a request about this object with a body of `bytes`. It must run on the store's threads.
    fn request<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        bytes: usize,
        send: impl FnOnce(Arc<dyn Client>, Path) -> F + Send + 'static,
    ) -> Pending<'static, T> {
        let shared = Arc::clone(&self.shared);
        let key = self.key.clone();
        Box::pin(async move {
            let request = send(shared.client(), path(&key)?);
            shared.timed(bytes as u64, request).await.map_err(|failure| shared.error("write", &key, &failure))
        })
    }

    /// Removes up to one part from the unsent bytes.
    fn take_part(&mut self) -> PutPayload {
        let mut pieces = Vec::new();
        let mut wanted = self.shared.part_bytes;
        while wanted > 0
            && let Some(mut piece) = self.unsent.pop_front()
        {
            if piece.len() > wanted {
                self.unsent.push_front(piece.split_off(wanted));
            }
            wanted -= piece.len();
            self.unsent_bytes -= piece.len();
            pieces.push(piece);
        }
        pieces.into_iter().collect()
    }

    /// Waits until at most `count` parts are being sent.
    async fn wait_for_parts(&mut self, count: usize) -> Result<(), StoreError> {
        while self.sending.len() > count
            && let Some(outcome) = self.sending.join_next().await
        {
            self.sent.extend([joined(outcome)?]);
        }
        Ok(())
    }

    /// Begins to send the next part, once there is room for it.
    async fn send_part(&mut self) -> Result<(), StoreError> {
        let id = match self.id.clone() {
            Some(id) => id,
            None => {
                let options = PutMultipartOptions::from(self.shared.attributes.clone());
                let create = self.request(0, |client, path| async move {
                    client.create_multipart_opts(&path, options).await
                });
                let id = self.shared.threads.run(create).await?;
                self.id.insert(id).clone()
            }
        };
        self.wait_for_parts((SENDING_BYTES_MAX / self.shared.part_bytes).clamp(1, SENDING_PARTS_MAX) - 1)
            .await?;
        let index = self.parts;
        let part = self.take_part();
        self.parts += 1;
        let send = self.request(part.content_length(), move |client, path| async move {
            Ok((index, client.put_part(&path, &id, index, part).await?))
        });
        self.sending.spawn_on(send, self.shared.threads.handle());
        Ok(())
    }
}

impl Upload for CloudUpload {
    fn write(&mut self, bytes: Bytes) -> Pending<'_, ()> {
        Box::pin(async move {
            self.unsent_bytes += bytes.len();
            self.unsent.extend(Some(bytes).filter(|bytes| !bytes.is_empty()));
            // The last part is left to `finish`, and so is never empty.
            while self.unsent_bytes > self.shared.part_bytes {
                self.send_part().await?;
            }
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            if self.id.is_none() && self.unsent_bytes <= self.shared.part_bytes {
                let whole = self.take_part();
                let options = PutOptions::from(self.shared.attributes.clone());
                let put = self.request(whole.content_length(), |client, path| async move {
                    client.put_opts(&path, whole, options).await.map(drop)
                });
                return self.shared.threads.run(put).await;
            }
            while self.unsent_bytes > 0 {
                self.send_part().await?;
            }
            self.wait_for_parts(0).await?;
            let id = match &self.id {
                Some(id) if self.sent.len() == self.parts => id.clone(),
                _ => {
                    return Err(StoreError::Unavailable(format!(
                        "write {}: a part was not written",
                        self.key
                    )));
                }
            };
            let parts: Vec<PartId> = std::mem::take(&mut self.sent).into_values().collect();
            // Use the timeout of a part upload, because the store needs time to join the parts.
            let complete = self.request(self.shared.part_bytes, |client, path| async move {
                client.complete_multipart(&path, &id, parts).await
            });
            self.shared.threads.run(complete).await?;
            self.id = None;
            Ok(())
        })
    }
}

impl Drop for CloudUpload {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task has a time limit, and ends with the store's threads"
    )]
    fn drop(&mut self) {
        let Some(id) = self.id.take() else { return };
        let mut sending = std::mem::take(&mut self.sending);
        let abort = self.request(0, |client, path| async move { client.abort_multipart(&path, &id).await });
        self.shared.threads.handle().spawn(async move {
            sending.shutdown().await;
            if let Err(error) = abort.await {
                tracing::warn!(target: LOG_TARGET, %error, "the parts of an abandoned upload may stay until a lifecycle rule removes them");
            }
        });
    }
}
