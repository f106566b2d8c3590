//! Authorization. A subject has the ACLs of its topic ([`name::topic_of`]), and a context those of the cluster.
//!
//! Whoever may read a schema may also read the schemas that it refers to, because it is of no use without
//! them. In return, a new schema may refer only to what its author may read.

use chronik_types::SortedSet;

use super::call::{Call, describe};
use crate::error::{Code, Error};
use crate::model::name;
use crate::state::{RegistryState, Version};

/// The most referring versions that are searched for one that the caller may read.
const REFERRERS_MAX: usize = 10_000;

/// What a caller wants to do. Each right has the name of the Kafka operation that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// Read schemas and settings.
    Describe,
    /// Register schemas.
    Write,
    Delete,
    /// Change configs, modes and associations.
    AlterConfigs,
}

/// The ACLs of the caller. If `topic` is `None`, the right is checked on the cluster.
pub trait Access {
    /// Returns whether the caller has the right, without logging a denial. Used to filter listings.
    fn may(&self, right: Right, topic: Option<&str>) -> bool;

    /// Returns whether the caller has the right, and logs and audits a denial as for a Kafka request.
    fn authorize(&self, right: Right, topic: Option<&str>) -> bool {
        self.may(right, topic)
    }
}

/// Allows everything.
pub struct Everything;

impl Access for Everything {
    fn may(&self, _: Right, _: Option<&str>) -> bool {
        true
    }
}

/// Returns whether the caller may describe the version's subject, or the subject of any version that refers to this
/// one, directly or indirectly.
pub fn may_read(state: &RegistryState, access: &dyn Access, version: &Version) -> bool {
    may_read_while(state, access, version, || true)
}

/// Like [`may_read`], but gives up and returns false once `goes_on` returns false.
fn may_read_while(
    state: &RegistryState,
    access: &dyn Access,
    version: &Version,
    goes_on: impl Fn() -> bool,
) -> bool {
    let mut open = Vec::new();
    let mut seen = SortedSet::new();
    let mut next = Some(version);
    while let Some(version) = next
        && goes_on()
    {
        if access.may(Right::Describe, Some(name::topic_of(&version.subject))) {
            return true;
        }
        for referrer in state.referrers(version).take(REFERRERS_MAX - seen.len()).take_while(|_| goes_on()) {
            if seen.insert((&referrer.subject, referrer.number)) {
                open.push(&**referrer);
            }
        }
        next = open.pop();
    }
    false
}

impl Call<'_> {
    pub(super) fn may_describe(&self, subject: &str) -> bool {
        self.caller.access.may(Right::Describe, Some(name::topic_of(subject)))
    }

    pub(super) fn may_read(&self, version: &Version) -> bool {
        may_read_while(&self.state, self.caller.access, version, || self.check_time().is_ok())
    }

    /// Requires a right on a subject or a context.
    pub(super) fn require(&self, right: Right, scope: &str) -> Result<(), Error> {
        let topic = (!name::plain(scope).is_empty()).then(|| name::topic_of(scope));
        // Every client may learn the defaults that apply to its subjects.
        if topic.is_none() && right == Right::Describe {
            return Ok(());
        }
        self.require_on(right, topic, &describe(scope))
    }

    /// Requires a right on a topic or the cluster. `what` describes the request's target in the error message.
    pub(super) fn require_on(&self, right: Right, topic: Option<&str>, what: &str) -> Result<(), Error> {
        if self.caller.access.authorize(right, topic) {
            if right != Right::Describe {
                self.rights_used.borrow_mut().insert((right, topic.map(str::to_owned)));
            }
            return Ok(());
        }
        let resource = topic.map_or_else(|| "the cluster".to_owned(), |topic| format!("the topic '{topic}'"));
        Err(Code::Forbidden
            .with(format!("{what}: this request needs the operation {right:?} on {resource}.")))
    }
}
