//! Ends a login when its SCRAM user is deleted.
//!
//! A login with a SCRAM password or a delegation token depends on the user's *account*, which a change of the password
//! keeps (see [`ClusterState::scram_account`]). Other logins are not watched, and cost nothing.

use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_broker_core::cluster::Cluster;
use chronik_metadata::cluster::ClusterState;
use chronik_runtime::wait::Wait;
use chronik_security::Principal;
use chronik_types::Name;

/// Watches the account of one login.
pub(crate) struct AccountWatch {
    user: Name,
    /// `None` while the owner of a delegation token has no SCRAM credential.
    account: Option<i64>,
    /// Completes at the next change of a credential. `None` until the first check.
    changed: Option<Arc<Wait>>,
}

impl AccountWatch {
    /// Returns the watch for a login, if the deletion of a SCRAM user can end it.
    pub(crate) fn of(principal: &Principal) -> Option<AccountWatch> {
        let depends = principal.account.is_some() || (principal.by_token && &*principal.kind == "User");
        depends.then(|| AccountWatch {
            user: principal.name.clone(),
            account: principal.account,
            changed: None,
        })
    }

    /// Is ready once the user is deleted.
    pub(crate) fn poll_deleted(&mut self, cluster: &Cluster, cx: &Context<'_>) -> Poll<()> {
        while self.changed.as_ref().is_none_or(|changed| changed.poll(cx).is_ready()) {
            let changed = cluster.images.scram_changes.next();
            if self.is_deleted(&cluster.image().state) {
                return Poll::Ready(());
            }
            self.changed = Some(changed);
        }
        Poll::Pending
    }

    fn is_deleted(&mut self, state: &ClusterState) -> bool {
        self.account = self.account.or_else(|| state.scram_account(&self.user));
        self.account.is_some_and(|account| !state.has_scram_account(&self.user, account))
    }
}
