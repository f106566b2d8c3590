//! Checks the rights of a setting's *owner*. Some settings, such as a schedule's target or a dead-letter topic, make
//! the brokers read or write topics on behalf of the user who set them.
//!
//! A service checks before each piece of work, so a change of the ACLs takes effect with the next piece. A setting has
//! no owner if it was made without an authorizer, by Kafka's controller or by a mirror. Nothing is checked then.

use chronik_config::stored::Stored;
use chronik_config::{Grant, GrantKind};
use chronik_metadata::cluster::{ConfigResource, ResourceKind};
use chronik_security::Principal;
use chronik_security::acl::{self, Action, Requester};
use chronik_types::Name;
use chronik_types::acl::{Operation, ResourceType};

use crate::cluster::Cluster;

/// Why work on behalf of a setting's owner is not authorized.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrantError {
    #[error(
        "{owner}, who set {setting}, lacks {operation:?} on {topic}; allow that, or set it again as a user who has it"
    )]
    Denied { owner: Name, setting: &'static str, operation: Operation, topic: Name },
    #[error("the owner of {setting} is stored in a newer release's format; set it again")]
    UnknownFormat { setting: &'static str },
}

impl Cluster {
    /// Authorizes an operation on `topic` for the owner of a setting. `resource` is the topic or group that has it.
    ///
    /// # Errors
    /// The owner lacks the right, or is stored in an unknown format.
    pub fn authorize_owner(
        &self,
        kind: GrantKind,
        resource: &str,
        operation: Operation,
        topic: &str,
    ) -> Result<(), GrantError> {
        let Some(rules) = &self.options.authorizer else { return Ok(()) };
        let image = self.image();
        let of = if kind == GrantKind::DeadLetters { ResourceKind::Group } else { ResourceKind::Topic };
        let settings = image.state.config(&ConfigResource::new(of, resource));
        let Some(stored) = settings.and_then(|settings| settings.get(kind.key())) else { return Ok(()) };
        let setting = kind.setting();
        let grant = Grant::decode(stored).ok_or(GrantError::UnknownFormat { setting })?;
        // Authorize the work like a delegation token, with the groups of the owner's newest OAUTHBEARER token.
        let principal = Principal { by_token: true, ..Principal::parse(&grant.principal) };
        let owner = Requester { principal: &principal, address: grant.address };
        let action = Action { operation, resource: ResourceType::Topic, name: topic };
        let verdict = acl::authorize(rules, &image.state, owner, action);
        let has_deny_acl = matches!(verdict.because, acl::Reason::Entry(_));
        if verdict.is_allowed || operation == Operation::Read && !grant.needs_read && !has_deny_acl {
            return Ok(());
        }
        Err(GrantError::Denied { owner: grant.principal.into(), setting, operation, topic: topic.into() })
    }
}
