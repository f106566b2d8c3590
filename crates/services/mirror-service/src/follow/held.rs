//! Ends the transaction that a producer left open at the source when it moved to this cluster before the cut-over.
//!
//! The producer is held here until the cut-over, and the cut-over waits for its transaction, so both would wait for the
//! transaction's timeout. All records of that transaction were written at the source, so the producer's EndTxn is
//! simply passed on. Any other request shows that the transaction is incomplete. It is then aborted as on a timeout:
//! with a higher producer epoch, which this cluster learns when it imports the transactional id.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::Error;
use chronik_config::MirrorState;
use chronik_coordinator::Producer;
use chronik_coordinator::transaction::Status;
use chronik_types::{ErrorCode, Millis, Name};

use super::remote::{self, Ending, KeyType};
use super::{LOOKUPS_MAX, is_moving};
use crate::Mirrors;
use crate::mirror::Mirror;

/// The least time between two attempts to abort a held producer's transaction.
const INTERRUPTION_INTERVAL: Duration = Duration::from_secs(1);

impl Mirrors {
    /// Like [`Mirrors::admit_producer`], for EndTxn. Returns the producer's next id and epoch if the source has ended
    /// the transaction, and `None` if the coordinator here must end it.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` if neither the source nor the coordinator here can end the transaction yet.
    pub async fn admit_ending(
        &self,
        id: &Name,
        producer: Producer,
        commit: bool,
        raises_epoch: bool,
    ) -> Result<Option<Producer>, ErrorCode> {
        if !self.holds_producer(id, producer, &[]).await? {
            return Ok(None);
        }
        let wait = ErrorCode::CoordinatorLoadInProgress;
        let mirror = self.awaiting_cutover().ok_or(wait)?;
        let end = async {
            mirror.probe_source().await?;
            let broker = remote::coordinator(&mirror.source, KeyType::Transaction, id).await?;
            remote::end_transaction(&broker, id, producer, Ending { commit, raises_epoch }).await
        };
        Box::pin(end).await.map(Some).map_err(|_| wait)
    }

    /// Has the source abort the open transaction of a producer that waits here for the cut-over. Returns immediately.
    pub fn interrupt_producer(&self, id: &Name, producer: Producer) {
        let Some(mirror) = self.awaiting_cutover() else { return };
        {
            let interrupted = &mut mirror.followed.lock().interrupted;
            if interrupted.len() >= LOOKUPS_MAX || !interrupted.insert(id.clone()) {
                return;
            }
        }
        let id = id.clone();
        Arc::clone(&mirror.tasks).spawn(async move {
            if let Err(error) = mirror.interrupt(&id, producer).await {
                tracing::debug!(mirror = %mirror.name, %id, %error, "a transaction cannot be aborted at the source");
            }
            mirror.env().sleep(INTERRUPTION_INTERVAL).await;
            mirror.followed.lock().interrupted.remove(&id);
        });
    }

    /// Returns the mirror that awaits a cut-over. Returns `None` if another mirror is copying too, since a producer's
    /// requests do not say which source it comes from.
    fn awaiting_cutover(&self) -> Option<Arc<Mirror>> {
        let mut copying = self.in_use();
        copying.retain(|mirror| mirror.view().has(MirrorState::is_read_only));
        copying.pop().filter(|mirror| copying.is_empty() && mirror.view().has(is_moving))
    }
}

impl Mirror {
    async fn interrupt(&self, id: &Name, producer: Producer) -> Result<(), Error> {
        self.probe_source().await?;
        let broker = remote::coordinator(&self.source, KeyType::Transaction, id).await?;
        let found = remote::transactions(&broker, std::slice::from_ref(id), Millis::NONE).await?;
        match found.iter().find(|one| one.producer == producer && one.status == Status::Ongoing) {
            Some(open) => remote::abort_transaction(&broker, id, producer, open.timeout_ms).await,
            None => Ok(()),
        }
    }
}
