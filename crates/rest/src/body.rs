//! The part of a request's body that is in memory, within the limits for one request and for all together.

use std::sync::Arc;

use chronik_registry::Code;
use chronik_registry::api::BODY_BYTES_MAX;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Service;
use crate::reply::Reply;

/// A buffer up to this size does not count against the limit for all connections.
const SMALL_BYTES: usize = 32 << 10;

pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    all: Arc<Semaphore>,
    share: Option<OwnedSemaphorePermit>,
}

pub(crate) fn too_large() -> Reply {
    Code::BodyTooLarge.with("The body is larger than 4 MiB.").into()
}

impl Buffer {
    pub(crate) fn new(service: &Service) -> Buffer {
        Buffer { bytes: Vec::new(), all: Arc::clone(&service.body_bytes), share: None }
    }

    /// Appends the next piece of `body`. Returns false at its end. Cancelling it loses nothing.
    pub(crate) async fn read(&mut self, body: &mut Incoming) -> Result<bool, Reply> {
        let Some(frame) = body.frame().await else { return Ok(false) };
        let frame = frame.map_err(|error| Reply::error(400, format!("The body is incomplete: {error}.")))?;
        let piece = frame.into_data().unwrap_or_default();
        if self.bytes.len() + piece.len() > BODY_BYTES_MAX {
            return Err(too_large());
        }
        self.bytes.extend_from_slice(&piece);
        self.account().map(|()| true)
    }

    /// Removes the first `len` bytes, and frees their memory.
    pub(crate) fn discard(&mut self, len: usize) -> Result<(), Reply> {
        self.bytes = self.bytes[len..].to_vec();
        self.account()
    }

    /// Memory counts once it is in use, so that merely announcing large bodies holds up nobody.
    fn account(&mut self) -> Result<(), Reply> {
        self.share = None;
        if self.bytes.len() > SMALL_BYTES {
            let busy = |_| Reply::error(50301, "The node is reading too many large bodies. Try again.");
            self.share =
                Some(Arc::clone(&self.all).try_acquire_many_owned(self.bytes.len() as u32).map_err(busy)?);
        }
        Ok(())
    }
}
